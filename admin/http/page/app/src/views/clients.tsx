import { useState } from 'preact/hooks'
import { call, path } from '../api'
import { bytes, count, rate } from '../format'
import { type Column, List } from '../list'
import { usePoll } from '../poll'
import { go, to } from '../route'
import { Ago } from '../time'
import { Arguments, Badge, Card, Dialog, Field, Name, Notice, Tile, tell, useFields, Wait } from '../ui'
import { NodeLink, ShortNode } from './node'
import { Sessions } from './sessions'

interface Connection {
  name: string
  user_provided_name?: string
  user: string
  auth_backend?: string
  vhost: string
  node: string
  state: string
  ssl: boolean
  protocol: string
  held_by?: string
  container_id?: string
  channels: number
  connected_at: number
  peer_host: string
  recv_oct_details: { rate: number }
  send_oct_details: { rate: number }
  client_properties: Record<string, unknown>
  timeout: number
}

interface Channel {
  name: string
  number: number
  user: string
  vhost: string
  node: string
  consumer_count: number
  prefetch_count: number
  messages_unacknowledged: number
  messages_unconfirmed: number
  connection_details: { name: string }
  message_stats?: Record<string, { rate: number }>
}

const states: Record<string, [kind: 'good' | 'warn' | 'bad', text: string]> = {
  running: ['good', 'running'],
  flow: ['warn', 'in flow control: it publishes faster than queues accept or a quota allows'],
  blocked: ['bad', 'blocked by a resource alarm, a quota or a full queue'],
}

const State = ({ of }: { of: string }) => <Badge kind={states[of]?.[0] ?? 'warn'}>{of}</Badge>

const connections: Column<Connection>[] = [
  { title: 'Name', field: 'name', more: ['user_provided_name'], show: c => <a href={to(['connections', c.name])}><Name>{c.user_provided_name || c.name}</Name></a> },
  { title: 'Peer host', field: 'peer_host', show: c => c.peer_host },
  { title: 'User name', field: 'user', show: c => <Name>{c.user}</Name> },
  { title: 'Virtual host', field: 'vhost', show: c => <Name>{c.vhost}</Name> },
  { title: 'State', field: 'state', show: c => <State of={c.state} /> },
  { title: 'Channels', field: 'channels', number: true, show: c => count(c.channels) },
  { title: 'From client', field: 'recv_oct_details.rate', number: true, show: c => bytes(c.recv_oct_details.rate) + '/s' },
  { title: 'To client', field: 'send_oct_details.rate', number: true, show: c => bytes(c.send_oct_details.rate) + '/s' },
  { title: 'Protocol', field: 'protocol', show: c => c.protocol },
  { title: 'Connected', field: 'connected_at', extra: true, show: c => <Ago at={c.connected_at} /> },
  { title: 'Node', field: 'node', show: c => <ShortNode name={c.node} /> },
  { title: 'SSL / TLS', field: 'ssl', extra: true, show: c => (c.ssl ? 'yes' : 'no') },
]

const channels: Column<Channel>[] = [
  { title: 'Channel', field: 'name', more: ['connection_details.name'], show: c => <a href={to(['connections', c.connection_details.name])}><Name>{c.name}</Name></a> },
  { title: 'User name', field: 'user', show: c => <Name>{c.user}</Name> },
  { title: 'Virtual host', field: 'vhost', show: c => <Name>{c.vhost}</Name> },
  { title: 'Consumers', field: 'consumer_count', number: true, extra: true, show: c => count(c.consumer_count) },
  { title: 'Prefetch', field: 'prefetch_count', number: true, show: c => c.prefetch_count || 'unlimited' },
  { title: 'Unacked', field: 'messages_unacknowledged', number: true, show: c => count(c.messages_unacknowledged) },
  { title: 'Publish', field: 'message_stats.publish_details.rate', number: true, show: c => rate(c.message_stats?.publish_details?.rate) },
  { title: 'Unroutable (drop)', field: 'message_stats.drop_unroutable_details.rate', number: true, show: c => rate(c.message_stats?.drop_unroutable_details?.rate) },
  { title: 'Unroutable (return)', field: 'message_stats.return_unroutable_details.rate', number: true, extra: true, show: c => rate(c.message_stats?.return_unroutable_details?.rate) },
  { title: 'Deliver / get', field: 'message_stats.deliver_get_details.rate', number: true, show: c => rate(c.message_stats?.deliver_get_details?.rate) },
  { title: 'Unconfirmed', field: 'messages_unconfirmed', number: true, extra: true, show: c => count(c.messages_unconfirmed) },
  { title: 'Node', field: 'node', show: c => <ShortNode name={c.node} /> },
]

/** The channels of one connection are all on its node. */
const ownChannels = channels.filter(c => !c.extra && c.field !== 'node')

export const ConnectionsView = ({ vhost }: { vhost: string }) => (
  <>
    <h1>Connections</h1>
    <List dense name="connections" path={vhost ? path`vhosts/${vhost}/connections` : 'connections'} columns={connections} rowKey={c => c.name} empty="No connections." />
  </>
)

export const ChannelsView = ({ vhost }: { vhost: string }) => (
  <>
    <h1>Channels</h1>
    <List dense name="channels" path={vhost ? path`vhosts/${vhost}/channels` : 'channels'} columns={channels} rowKey={c => c.name} empty="No channels." />
  </>
)

export function ConnectionView({ name }: { name: string }) {
  const connection = usePoll<Connection>(path`connections/${name}`)
  const open = usePoll<Channel[]>(path`connections/${name}/channels`)
  const [closing, close] = useState(false)
  return (
    <>
      <p class="crumbs"><a href="#/connections">Connections</a></p>
      <h1><Name>{connection.data?.user_provided_name || name}</Name></h1>
      {connection.data && <div class="actions"><button type="button" class="danger" onClick={() => close(true)}>Force close</button></div>}
      <Wait of={connection}>
        {c => (
          <>
            {c.state !== 'running' && <Notice kind="warn">This connection is {states[c.state]?.[1] ?? c.state}.</Notice>}
            <div class="tiles">
              <Tile label="From client">{bytes(c.recv_oct_details.rate)}/s</Tile>
              <Tile label="To client">{bytes(c.send_oct_details.rate)}/s</Tile>
              <Tile label="Connected"><Ago at={c.connected_at} /></Tile>
            </div>
            <Card title="Details">
              <dl class="facts">
                <div><dt>Name</dt><dd><Name>{c.name}</Name></dd></div>
                <div><dt>User name</dt><dd><Name>{c.user}</Name>{c.auth_backend && ` (${c.auth_backend})`}</dd></div>
                <div><dt>Virtual host</dt><dd><Name>{c.vhost}</Name></dd></div>
                <div><dt>Node</dt><dd><NodeLink name={c.node} /></dd></div>
                <div><dt>Protocol</dt><dd>{c.protocol}</dd></div>
                {c.held_by && <div><dt>Held back</dt><dd><Name>{c.held_by}</Name></dd></div>}
                {c.container_id && <div><dt>Container ID</dt><dd><Name>{c.container_id}</Name></dd></div>}
                <div><dt>SSL / TLS</dt><dd>{c.ssl ? 'yes' : 'no'}</dd></div>
                <div><dt>Heartbeat</dt><dd>{c.timeout ? c.timeout + ' s' : 'none'}</dd></div>
                <div><dt>Client properties</dt><dd><Arguments of={c.client_properties} /></dd></div>
              </dl>
            </Card>
            {c.protocol === 'AMQP 1-0' && <Sessions of={name} />}
          </>
        )}
      </Wait>
      <Card title="Channels">
        <Wait of={open}>
          {all => all.length === 0 ? <p class="empty">No channels.</p> : (
            <table>
              <thead><tr>{ownChannels.map(c => <th key={c.field} class={c.number ? 'number' : ''}>{c.title}</th>)}</tr></thead>
              <tbody>
                {all.slice(0, 100).map(row => (
                  <tr key={row.name}>{ownChannels.map((c, i) => <td key={c.field} class={c.number ? 'number' : ''} data-label={c.title}>{i ? c.show(row) : row.number}</td>)}</tr>
                ))}
              </tbody>
            </table>
          )}
        </Wait>
      </Card>
      {closing && <Close name={name} close={() => close(false)} />}
    </>
  )
}

function Close({ name, close }: { name: string; close: () => void }) {
  const { values: v, bind } = useFields({ reason: '' })
  return (
    <Dialog title="Close this connection?" label="Force close" danger close={close} send={async () => {
      await call('DELETE', path`connections/${name}`, undefined, undefined, v.reason ? { 'X-Reason': v.reason } : {})
      tell('Connection closed.')
      go('#/connections')
    }}>
      <p>Its unacked messages will be requeued. Most clients reconnect.</p>
      <Field label="Reason" placeholder="Closed via management plugin" pattern="[ -~]*" {...bind('reason')} />
    </Dialog>
  )
}
