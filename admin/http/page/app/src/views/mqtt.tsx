import { useState } from 'preact/hooks'
import { call, path, query } from '../api'
import { bytes, count, duration, plural } from '../format'
import { type Column, List } from '../list'
import { usePoll } from '../poll'
import { to } from '../route'
import { useSession } from '../session'
import { Ago } from '../time'
import { Badge, Card, Dialog, Name, Table, tell, Wait } from '../ui'
import { Device } from './device'

/** connected and messages are missing while the queue has no leader. */
interface MQTTSession {
  client_id: string
  vhost: string
  queue: string
  connected?: boolean
  messages?: number
  expiry_seconds: number
  subscriptions: { filter: string; qos: number }[]
  subscription_count: number
}

interface RetainedPage {
  items: { topic: string; qos: number; preview: string; payload_bytes: number; published: number; expires: number | null }[]
  next: string | null
  stored_messages: number
  stored_bytes: number
  limit_bytes: number
}

const filtersShown = 3

const columns: Column<MQTTSession>[] = [
  { title: 'Client id', field: 'client_id', more: ['queue'], show: s => <a href={to(['queues', s.vhost, s.queue])}><Name>{s.client_id}</Name></a> },
  { title: 'Virtual host', field: 'vhost', show: s => <Name>{s.vhost}</Name> },
  { title: 'State', field: 'connected', show: s => (s.connected === undefined ? <Badge kind="bad">down</Badge> : s.connected ? <Badge kind="good">connected</Badge> : 'offline') },
  { title: 'Messages', field: 'messages', number: true, show: s => count(s.messages) },
  { title: 'Subscriptions', field: 'subscription_count', more: ['subscriptions'], show: s => (
    <div>
      {s.subscriptions?.slice(0, filtersShown).map(f => <div key={f.filter}><Name>{f.filter}</Name> <span class="quiet">QoS&nbsp;{f.qos}</span></div>)}
      {s.subscription_count > filtersShown && `and ${count(s.subscription_count - filtersShown)} more`}
    </div>
  ) },
  { title: 'Expiry', field: 'expiry_seconds', number: true, show: s => (s.expiry_seconds ? duration(1000 * s.expiry_seconds) : 'never') },
]

export function MQTTView({ vhost }: { vhost: string }) {
  const { may, vhosts } = useSession()
  const [deleting, remove] = useState<MQTTSession>()
  const actions: Column<MQTTSession> = {
    title: 'Actions', field: 'queue', fixed: true,
    show: s => may('configure').includes(s.vhost) && <button type="button" onClick={() => remove(s)}>Delete</button>,
  }
  const readable = may('read').filter(v => !vhost || v === vhost)
  return (
    <>
      <h1>MQTT</h1>
      {vhosts.length > 0 && <Device key={vhost} vhosts={vhost ? [vhost] : vhosts.map(v => v.name)} />}
      <Card title="Persistent sessions">
        <List name="MQTT sessions" path={vhost ? path`brokerd/mqtt/sessions/${vhost}` : 'brokerd/mqtt/sessions'} columns={[...columns, actions]}
          always={['client_id', 'vhost']} rowKey={s => s.vhost + '\0' + s.client_id} empty="No persistent sessions." />
      </Card>
      {readable.length > 0 && <Retained key={readable[0]} vhost={readable[0]} editable={may('write').includes(readable[0])} />}
      {deleting && (
        <Dialog title="Delete this session?" label="Delete" danger close={() => remove(undefined)}
          send={() => call('DELETE', path`brokerd/mqtt/sessions/${deleting.vhost}/${deleting.client_id}`).then(() => tell('Session deleted.'))}>
          <p><Name>{deleting.client_id}</Name> loses its subscriptions, its messages and its connection.</p>
        </Dialog>
      )}
    </>
  )
}

function Retained({ vhost, editable }: { vhost: string; editable: boolean }) {
  const [asked, ask] = useState<{ filter: string; from?: string }>({ filter: '' })
  const [deleting, remove] = useState<string>()
  const address = path`brokerd/mqtt/retained/${vhost}`
  const polled = usePoll<RetainedPage>(address + query(asked))
  return (
    <Card title={<>Retained messages in <Name>{vhost}</Name></>}>
      <div class="tools">
        <input type="search" aria-label="Topic filter" placeholder="sensors/+/status" dir="auto" spellcheck={false}
          onInput={e => ask({ filter: e.currentTarget.value })} />
        {editable && asked.filter && <button type="button" onClick={() => remove(asked.filter)}>Delete all that match</button>}
      </div>
      <Wait of={polled}>
        {data => data.items.length === 0 && !asked.from ? <p class="empty">{asked.filter ? 'No topic matches.' : 'No retained messages.'}</p> : (
          <>
            <Table rows={data.items} columns={[
              ['Topic', m => <Name>{m.topic}</Name>],
              ['Payload', m => <Name>{m.preview}</Name>],
              ['Size', m => bytes(m.payload_bytes), true],
              ['QoS', m => m.qos, true],
              ['Published', m => <Ago at={m.published} />],
              ['Expires', m => (m.expires ? 'in ' + duration(Math.max(0, m.expires - Date.now())) : 'never')],
              ['Actions', m => editable && <button type="button" onClick={() => remove(m.topic)}>Delete</button>],
            ]} />
            <nav class="pages" aria-label="Pages of retained messages">
              <span>{plural(data.stored_messages, 'message')} in all, {bytes(data.stored_bytes)} of {bytes(data.limit_bytes)}</span>
              {asked.from && <button type="button" onClick={() => ask({ filter: asked.filter })}>First</button>}
              {data.next && <button type="button" onClick={() => ask({ ...asked, from: data.next! })}>Next</button>}
            </nav>
          </>
        )}
      </Wait>
      {deleting && (
        <Dialog title="Delete retained messages?" label="Delete" danger close={() => remove(undefined)}
          send={() => call<{ messages: number }>('DELETE', address + query({ filter: deleting })).then(r => tell(plural(r.messages, 'message') + ' deleted.'))}>
          <p>New subscribers will get nothing for <Name>{deleting}</Name>. Current subscribers are not told.</p>
        </Dialog>
      )}
    </Card>
  )
}
