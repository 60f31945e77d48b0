import { useState } from 'preact/hooks'
import { call, notFound, path, query } from '../api'
import { Chart, Charts, useRange } from '../chart'
import { bytes, count, elapsed, exact, plural, rate } from '../format'
import { valueText } from '../keys'
import { usePoll } from '../poll'
import { go, to } from '../route'
import { useSession } from '../session'
import { Arguments, Badge, Card, Check, Dialog, Features, Field, Name, Notice, Select, Table, Tile, tell, useFields, Wait } from '../ui'
import { Changes, type Flow, Growth, remedyText, severity, whyText } from '../why'
import { Alter, type Former, FormerArguments } from './alter'
import { type Access, Bind, Bindings } from './bindings'
import { culpritOf, type Departure, DepartureLine, Departures, remedyFor } from './departures'
import { DryRun } from './effects'
import { type Consumer, Groups } from './groups'
import { MoveMessages } from './links'
import { Books, LossBanner, type QueueBooks, useRecentLosses } from './losses'
import { Delayed, PauseButton } from './mend'
import { Messages, Publish } from './messages'
import { MigrationBanner, useMigration } from './migrating'
import { type Cluster, NodeLink } from './node'
import { OwnerFact } from './owner'
import { capacity, flow, keysOfType, type Queue, QueueState } from './queues'
import { Redrive } from './redrive'
import { Positions, type StreamDetails, StreamTiles, Trim } from './streams'
import { Traits } from './traits'
import { Gone, Kept, keptFor, remove } from './undo'

export interface Setting {
  key: string
  value: unknown
  origin: string
  policy: string
  ignored: string
}

type Summary = Flow & {
  changes?: string[]
  departures?: Departure[]
  former?: Former
  books?: QueueBooks
  settings: Setting[]
  defaults?: Setting[]
  access: Access
  stream?: StreamDetails
  moving_to?: string | null
  messages_copied?: number
}

/** messagesOf says how many messages a queue has, if that is known. */
const messagesOf = (q: Queue) => (q.messages === undefined ? 'messages' : plural(q.messages, 'message'))

type Question = 'publish' | 'purge' | 'trim' | 'move' | 'convert' | 'alter' | 'redrive' | 'shovel' | 'delete' | 'bind' | ''

export function QueueView({ vhost, name }: { vhost: string; name: string }) {
  const { administrator, monitor, policymaker } = useSession()
  const { range, choose, history } = useRange()
  const queue = usePoll<Queue & { consumer_details: Consumer[]; paused?: boolean; messages_delayed?: number }>(path`queues/${vhost}/${name}` + history)
  const { data: summary } = usePoll<Summary>(path`brokerd/queues/${vhost}/${name}`)
  const { data: cluster } = usePoll<Cluster>(administrator && monitor ? 'brokerd/cluster' : null, 0)
  const losses = useRecentLosses({ vhost, queue: name })
  const migration = useMigration()
  const [question, ask] = useState<Question>('')
  const down = queue.data?.state === 'down'
  const stream = queue.data?.type === 'stream'
  const culprit = summary && culpritOf(summary, summary.departures)
  const may = summary?.access
  const undo = queue.data?.exclusive || queue.data?.auto_delete ? undefined : keptFor('undo', summary?.settings)
  const close = () => ask('')
  const others = cluster?.nodes.filter(n => n.state === 'running' && n.name !== queue.data?.node) ?? []
  const target = { of: 'queues', vhost, name } as const
  const filled = !!queue.data?.messages_ready
  // The queue's state only disables a button, so that the others keep their places.
  const button = (q: Question, label: string, enabled = true, danger = false) =>
    <button type="button" class={danger ? 'danger' : ''} disabled={!enabled} onClick={() => ask(q)}>{label}</button>
  return (
    <>
      <p class="crumbs">{stream ? <a href="#/streams">Streams</a> : <a href="#/queues">Queues</a>} in virtual host <Name>{vhost}</Name></p>
      <h1><Name>{name}</Name></h1>
      {queue.data && may && (
        <div class="actions">
          {may.write && button('publish', 'Publish message', !down)}
          {may.read && !stream && button('redrive', 'Redrive dead letters', filled)}
          {policymaker && may.read && !stream && button('shovel', 'Move messages', filled)}
          {may.configure && <PauseButton vhost={vhost} queue={name} paused={queue.data.paused} />}
          {may.read && !stream && button('purge', 'Purge', !down, true)}
          {may.configure && stream && button('trim', 'Trim', !down, true)}
          {may.configure && button('delete', 'Delete', true, true)}
          {administrator && queue.data.type === 'classic' && button('move', 'Move', !down && others.length > 0)}
          {administrator && may.configure && queue.data.type === 'classic' && queue.data.durable && !queue.data.exclusive && !queue.data.auto_delete &&
            button('convert', 'Convert to quorum', !down)}
        </div>
      )}
      {summary && !summary.stream && (
        <div class="diagnosis"><Notice kind={severity(summary)}>
          {summary.why !== 'down' && <>Last 30 s: <Growth of={summary} /> · </>}{whyText(summary)} {remedyFor(culprit) ?? remedyText(summary)}
          {culprit && <DepartureLine of={culprit} />}
          <Changes of={summary.changes} />
        </Notice></div>
      )}
      <LossBanner of={losses} />
      <MigrationBanner of={migration} queue={{ vhost, name }} />
      {summary?.moving_to && <Notice>Moving to <Name>{summary.moving_to}</Name>: {plural(summary.messages_copied ?? 0, 'message')} copied.</Notice>}
      {notFound(queue.error) ? <Gone vhost={vhost} kind="queue" name={name} /> : <Wait of={queue}>
        {q => {
          const stats = q.message_stats ?? {}
          const declared = q.arguments?.['x-queue-type'] ?? q.type
          return (
            <>
              {stream ? <StreamTiles of={summary?.stream} /> : <div class="tiles">
                <Tile label="Ready">{count(q.messages_ready)}</Tile>
                <Tile label="Unacked">{count(q.messages_unacknowledged)}</Tile>
                <Tile label="Incoming">{flow(q, 'publish')}</Tile>
                <Tile label="Ack">{flow(q, 'ack')}</Tile>
                <Tile label="Oldest">{elapsed(q.oldest_message_ms)}</Tile>
                <Tile label="Waiting time">{elapsed(q.wait_ms)}</Tile>
                <Tile label="Consumers">{count(q.consumers)}</Tile>
                <Tile label="Body bytes">{bytes(q.message_bytes)}</Tile>
              </div>}
              {summary?.stream && <Positions vhost={vhost} name={name} of={summary.stream} editable={summary.access.read} />}
              <Charts range={range} choose={choose} subject={{ vhost, queue: name }}>
                <Chart title="Message rates" format={n => rate(n)} lines={[
                  { label: 'Publish', color: 'a', growth: true, field: 'publish', details: stats.publish_details },
                  { label: 'Deliver / get', color: 'b', growth: true, field: 'deliver_get', details: stats.deliver_get_details },
                  { label: 'Consumer ack', color: 'c', growth: true, field: 'ack', details: stats.ack_details },
                  { label: 'Redelivered', color: 'e', growth: true, field: 'redeliver', details: stats.redeliver_details },
                ]} />
                <Chart title="Queued messages" format={count} lines={[
                  { label: 'Ready', color: 'd', field: 'messages_ready', details: q.messages_ready_details },
                  { label: 'Unacked', color: 'b', field: 'messages_unacknowledged', details: q.messages_unacknowledged_details },
                ]} />
              </Charts>
              {may?.read && !down && summary?.settings.some(s => s.key === 'group-by' && !s.ignored) &&
                <Groups vhost={vhost} queue={name} consumers={q.consumer_details} />}
              {may?.read && !down && <Messages key={vhost + '\0' + name} vhost={vhost} queue={name} stream={stream} />}
              {may?.read && (undo || keptFor('replay', summary?.settings)) && <Kept vhost={vhost} kind="queue" name={name} />}
              <Consumers of={q.consumer_details} />
              <Departures of={summary?.departures} />
              <Books vhost={vhost} queue={name} data={summary?.books} />
              {may?.read && !!q.messages_delayed && <Delayed of="queues" vhost={vhost} name={name} editable />}
              <Bindings vhost={vhost} queue={name} may={may} actions={may?.write && button('bind', 'Bind')} />
              <FormerArguments target={target} of={summary?.former} editable={may?.configure} />
              <Card title="Details" actions={may?.configure && button('alter', 'Change arguments')}>
                <dl class="facts">
                  <div><dt>State</dt><dd>{summary ? <QueueState of={summary} losses={losses} /> : q.state}</dd></div>
                  {q.members ? <Members of={q} /> : <div><dt>Node</dt><dd><NodeLink name={q.node} /></dd></div>}
                  <div><dt>Type</dt><dd>{q.type}{declared !== q.type && `, declared as ${declared}`}</dd></div>
                  <div><dt>Features</dt><dd><Features of={q} /><Traits of={q} /></dd></div>
                  {!!q.consumers && <div><dt>Consumer capacity</dt><dd>{capacity(q)}</dd></div>}
                  <div><dt>Arguments</dt><dd><Arguments settings of={q.arguments} /></dd></div>
                  <OwnerFact of={q} />
                </dl>
                {summary && <Settings of={[...summary.settings, ...summary.defaults ?? []]} />}
              </Card>
              {question === 'publish' && <Publish vhost={vhost} exchange="" routingKey={name} close={close} />}
              {question === 'bind' && <Bind vhost={vhost} to={name} close={close} />}
              {question === 'purge' && <Purge q={q} undo={undo} close={close} />}
              {question === 'trim' && <Trim vhost={vhost} name={name} close={close} />}
              {question === 'delete' && <DeleteQueue q={q} undo={undo} close={close} />}
              {question === 'move' && <Move q={q} nodes={others.map(n => n.name)} close={close} />}
              {question === 'convert' && <Convert q={q} close={close} />}
              {question === 'alter' && <Alter target={target} present={q.arguments ?? {}} offers={(key, keyName) => !key.argument && keysOfType(q.type).includes(keyName)} close={close} />}
              {question === 'shovel' && <MoveMessages vhost={vhost} queue={name} ready={q.messages_ready ?? 0} close={close} />}
              {question === 'redrive' && <Redrive vhost={vhost} queue={name} ready={q.messages_ready ?? 0} close={close} />}
            </>
          )
        }}
      </Wait>}
    </>
  )
}

/** Settings lists what is in force, and where it comes from. */
export function Settings({ of }: { of: Setting[] }) {
  if (!of.length) return null
  return (
    <table>
      <thead><tr><th>Effective setting</th><th>Value</th><th>Source</th></tr></thead>
      <tbody>
        {of.map(s => (
          <tr key={s.key}>
            <td data-label="Effective setting">{s.key}</td>
            <td data-label="Value"><bdi class="name">{valueText(s.key, s.value)}</bdi></td>
            <td data-label="Source">{s.origin.replace('_', ' ')} <Name none=" ">{s.policy}</Name> {s.ignored && <Badge kind="warn">has no effect: {s.ignored}</Badge>}</td>
          </tr>
        ))}
      </tbody>
    </table>
  )
}

function Consumers({ of }: { of: Consumer[] }) {
  return (
    <Card title="Consumers">
      {of.length === 0 ? <p class="empty">No consumers.</p> : <div class="wide"><Table rows={of.slice(0, 100)} columns={[
        ['Connection', c => (
          <>
            <a href={to(['connections', c.channel_details.connection_name])}><Name>{c.user_provided_name || c.channel_details.name}</Name></a>
            {c.user_provided_name && <div><small><Name>{c.channel_details.name}</Name></small></div>}
          </>
        )],
        ['User name', c => <Name>{c.channel_details.user}</Name>],
        ['Consumer tag', c => <Name>{c.consumer_tag}</Name>],
        ['Ack required', c => (c.ack_required ? 'yes' : 'no')],
        ['Activity status', c => c.activity_status.replace('_', ' ')],
        ['Prefetch count', c => c.prefetch_count || 'unlimited', true],
        ['Time to ack', c => elapsed(c.ack_time_ms), true],
        ['Oldest unacked', c => elapsed(c.oldest_unacknowledged_ms), true],
        ['Lease', c => (c.ack_lease ? `${c.ack_lease / 1000} s` : 'none') + (c.expired_leases ? `, ${count(c.expired_leases)} expired` : ''), true],
      ]} /></div>}
      {of.length > 100 && <p>and {count(of.length - 100)} more</p>}
    </Card>
  )
}

/** Removal has in undo how long the queue's messages stay recoverable. */
interface Removal { q: Queue; undo?: string; close: () => void }

const placeOf = (q: Queue) => ({ vhost: q.vhost, kind: q.type === 'stream' ? 'stream' : 'queue', name: q.name })

const foreverLabel = (undo: string) => `Erase forever; otherwise this can be undone for ${undo}`

function Purge({ q, undo, close }: Removal) {
  const { values: v, bind } = useFields({ forever: false })
  return (
    <Dialog title="Purge this queue?" label={'Purge ' + (q.messages_ready === undefined ? 'messages' : plural(q.messages_ready, 'message'))} danger close={close}
      send={() => remove(path`queues/${q.vhost}/${q.name}/contents` + query(v), placeOf(q), 'purged')}>
      <p>All {q.messages_ready !== undefined && exact(q.messages_ready)} messages that are ready in <Name>{q.name}</Name> will be deleted{!undo && ' permanently'}. Unacked messages stay.</p>
      {undo && <DryRun route={path`brokerd/removals/contents/${q.name}/preview` + query({ vhost: q.vhost, forever: v.forever })} />}
      {undo && <Check label={foreverLabel(undo)} {...bind('forever')} />}
    </Dialog>
  )
}

function DeleteQueue({ q, undo, close }: Removal) {
  const { values: v, bind } = useFields({ name: '', forever: false })
  return (
    <Dialog title="Delete this queue?" label="Delete" danger close={close} send={async () => {
      if (q.messages !== 0 && v.name !== q.name) throw new Error('The name does not match.')
      await remove(path`queues/${q.vhost}/${q.name}` + query({ 'if-empty': q.messages === 0, forever: v.forever }), placeOf(q), 'deleted')
      go('#/queues')
    }}>
      <p><Name>{q.name}</Name> will be deleted with its bindings{q.messages !== 0 && <> and <strong>{messagesOf(q)}</strong></>}{!!q.consumers && <>, and {plural(q.consumers, 'consumer')} will be cancelled</>}.</p>
      {undo && <DryRun route={path`brokerd/removals/queue/${q.name}/preview` + query({ vhost: q.vhost, forever: v.forever })} />}
      {q.messages !== 0 && <Field label="Type the name to confirm" {...bind('name')} />}
      {undo && <Check label={foreverLabel(undo)} {...bind('forever')} />}
    </Dialog>
  )
}

function Move({ q, nodes, close }: { q: Queue; nodes: string[]; close: () => void }) {
  const { values: v, bind } = useFields({ node: nodes[0] })
  return (
    <Dialog title="Move this queue" label="Move" close={close}
      send={() => call('POST', path`brokerd/queues/${q.vhost}/${q.name}/move`, { node: v.node }).then(() => tell('Moving the queue.'))}>
      <p>It is on <Name>{q.node}</Name> now. Its {messagesOf(q)} go with it, and clients stay connected.</p>
      <Select label="Target node" options={nodes} {...bind('node')} />
    </Dialog>
  )
}

/** Members shows which nodes have a quorum queue or a stream. */
function Members({ of }: { of: Queue }) {
  const { members = [], online = [] } = of
  const needed = Math.floor(members.length / 2) + 1
  return (
    <div>
      <dt>Members</dt>
      <dd>
        {members.map(m => (
          <div key={m}>
            <NodeLink name={m} /> {m === of.node && <Badge kind="good">leader</Badge>} {!online.includes(m) && <Badge kind="bad">offline</Badge>}
          </div>
        ))}
        {online.length < needed
          ? <Notice kind="bad">No quorum: the queue needs {plural(needed, 'member')} online.</Notice>
          : <small>{members.length === 1 ? 'No other node has a replica.' : online.length === needed ? 'It loses its quorum if one more member fails.' : `It tolerates the loss of ${plural(online.length - needed, 'member')}.`}</small>}
      </dd>
    </div>
  )
}

function Convert({ q, close }: { q: Queue; close: () => void }) {
  return (
    <Dialog title="Convert to quorum queue" label="Convert" close={close}
      send={() => call('POST', path`brokerd/queues/${q.vhost}/${q.name}/convert`, { type: 'quorum' }).then(() => tell('Converting the queue.'))}>
      <p><Name>{q.name}</Name> will be replicated, and stays available while a majority of its members is online. Its {messagesOf(q)} are copied, and clients stay connected.</p>
      <DryRun route={path`brokerd/queues/${q.vhost}/${q.name}/preview-convert`} body={{ type: 'quorum' }} />
    </Dialog>
  )
}
