import { useState } from 'preact/hooks'
import { call, path } from '../api'
import { bytes, count, elapsed, rate } from '../format'
import { type Column, List } from '../list'
import { go, to } from '../route'
import { useSession } from '../session'
import { Badge, Check, Dialog, Field, Name, readJSON, RowLink, Select, tell, useFields } from '../ui'
import type { Details } from '../chart'
import { type Flow, severity, whyLabel, whyText } from '../why'
import { KeyForm } from './keyform'
import { type Loss, useRecentLosses } from './losses'
import { AtRabbitMQ, MigrationBanner, useMigration } from './migrating'
import type { Migration } from './migration'
import { ShortNode } from './node'
import { type Owned, ownerColumn } from './owner'
import { Traits } from './traits'

export interface Queue extends Owned {
  name: string
  vhost: string
  type: string
  state: string
  paused?: boolean
  durable: boolean
  auto_delete: boolean
  exclusive: boolean
  arguments?: Record<string, unknown>
  node: string
  /** of a quorum queue: the nodes that have a copy, and those of them that answer */
  members?: string[]
  online?: string[]
  policy?: string
  /** These are there only while the node of the queue answers. */
  consumers?: number
  consumer_capacity?: number
  oldest_message_ms?: number
  wait_ms?: number
  memory?: number
  message_bytes?: number
  messages?: number
  messages_ready?: number
  messages_unacknowledged?: number
  messages_ready_details?: Details
  messages_unacknowledged_details?: Details
  message_stats?: Record<string, Details>
}

/** flow shows a rate of a queue. The node leaves out what it has never counted. */
export const flow = (q: Queue, of: string) => rate(q.state === 'down' ? null : q.message_stats?.[of + '_details']?.rate)

/** capacity shows for how much of the time the consumers had room for the next message. */
export const capacity = (q: Queue) => (q.consumers ? Math.round(100 * (q.consumer_capacity ?? 0)) + '%' : '–')

/** QueueState says "running" only of a queue that has no diagnosis and has lost nothing lately. */
export function QueueState({ of: q, losses }: { of: Flow; losses: Loss[] }) {
  const label = whyLabel(q)
  const lost = losses.filter(l => l.kind === 'queue' && l.vhost === q.vhost && l.name === q.name).reduce((sum, l) => sum + l.messages, 0)
  return (
    <>
      {(label || !lost) && <Badge kind={label ? severity(q) : 'good'} title={whyText(q)}>{label || 'running'}</Badge>}
      {lost > 0 && <Badge kind="bad" title="in the last ten minutes"><a href={to(['losses'], { vhost: q.vhost, queue: q.name })}>lost {count(lost)}</a></Badge>}
    </>
  )
}

const columnsWith = (losses: Loss[], migration?: Migration): Column<Queue & { diagnosis?: Flow }>[] => [
  { title: 'Name', field: 'name', show: q => <RowLink href={to(['queues', q.vhost, q.name])} name={q.name} /> },
  { title: 'Virtual host', field: 'vhost', show: q => <Name>{q.vhost}</Name> },
  { title: 'Type', field: 'type', minor: true, show: q => q.type },
  { title: 'State', field: 'state', more: ['diagnosis'], show: q => (q.diagnosis ? <QueueState of={q.diagnosis} losses={losses} /> : q.state) },
  { title: 'Node', field: 'node', minor: true, show: q => <ShortNode name={q.node} /> },
  { title: 'Features', field: 'arguments', minor: true, more: ['effective_policy_definition', 'policy', 'operator_policy'], fixed: true, show: q => <Traits of={q} /> },
  { title: 'Ready', field: 'messages_ready', number: true, show: q => <>{count(q.messages_ready)}<AtRabbitMQ of={migration} queue={q} /></> },
  { title: 'Unacked', field: 'messages_unacknowledged', number: true, show: q => count(q.messages_unacknowledged) },
  { title: 'Total', field: 'messages', number: true, extra: true, show: q => count(q.messages) },
  { title: 'Incoming', field: 'message_stats.publish_details.rate', number: true, show: q => flow(q, 'publish') },
  { title: 'Deliver / get', field: 'message_stats.deliver_get_details.rate', minor: true, number: true, show: q => flow(q, 'deliver_get') },
  { title: 'Ack', field: 'message_stats.ack_details.rate', number: true, show: q => flow(q, 'ack') },
  { title: 'Consumers', field: 'consumers', number: true, show: q => count(q.consumers) },
  { title: 'Consumer capacity', field: 'consumer_capacity', more: ['consumers'], number: true, extra: true, show: capacity },
  { title: 'Oldest message', field: 'oldest_message_ms', number: true, extra: true, show: q => elapsed(q.oldest_message_ms) },
  { title: 'Waiting time', field: 'wait_ms', number: true, extra: true, show: q => elapsed(q.wait_ms) },
  { title: 'Policy', field: 'policy', extra: true, show: q => <Name none="–">{q.policy}</Name> },
  { title: 'Memory', field: 'memory', number: true, extra: true, show: q => bytes(q.memory) },
  { title: 'Message bytes', field: 'message_bytes', number: true, extra: true, show: q => bytes(q.message_bytes) },
  ownerColumn,
]

export function QueuesView({ vhost }: { vhost: string }) {
  const { may } = useSession()
  const [declaring, declare] = useState(false)
  const migration = useMigration()
  const columns = columnsWith(useRecentLosses({ vhost }), migration)
  return (
    <>
      <h1>Queues</h1>
      <MigrationBanner of={migration} />
      <List dense name="queues" path={vhost ? path`queues/${vhost}` : 'queues'} columns={vhost ? columns.filter(c => c.field !== 'vhost') : columns}
        rowKey={q => q.vhost + '\0' + q.name} sort="messages_ready" empty="No queues."
        actions={may('configure').length > 0 && <button type="button" class="primary" onClick={() => declare(true)}>Add a new queue</button>} />
      {declaring && <DeclareQueue vhost={vhost} close={() => declare(false)} />}
    </>
  )
}

/** the arguments that the form offers */
const classicKeys = ['max-length', 'overflow', 'message-ttl', 'expires', 'dead-letter-exchange', 'dead-letter-routing-key', 'group-by', 'ack-lease']
const quorumKeys = [...classicKeys, 'delivery-limit', 'quorum-initial-group-size']
const streamKeys = ['max-age', 'max-length-bytes', 'initial-cluster-size']

const types: [string, string][] = [
  ['', 'Default for virtual host'],
  ['classic', 'Classic (on one node)'],
  ['quorum', 'Quorum (replicated)'],
  ['stream', 'Stream (replicated log)'],
]

/** keysOfType returns the arguments that forms offer for a type of queue, without their "x-". */
export const keysOfType = (type: string) => (type === 'stream' ? streamKeys : type === 'quorum' ? quorumKeys : classicKeys)

export function DeclareQueue({ vhost, type = '', close }: { vhost: string; type?: string; close: () => void }) {
  const { may } = useSession()
  const vhosts = may('configure')
  const { values: v, bind, set } = useFields({ vhost: vhosts.includes(vhost) ? vhost : vhosts[0], name: '', type, durable: true, autoDelete: false, arguments: '' })
  const stream = v.type === 'stream'
  const replicated = stream || v.type === 'quorum'
  const noun = stream ? 'stream' : 'queue'
  return (
    <Dialog title={'Add a new ' + noun} label={'Add ' + noun} close={close} send={async () => {
      await call('PUT', path`queues/${v.vhost}/${v.name}`, {
        durable: replicated || v.durable, auto_delete: !replicated && v.autoDelete,
        arguments: { ...readJSON(v.arguments, 'Arguments'), ...(v.type && { 'x-queue-type': v.type }) },
      })
      tell(stream ? 'Stream added.' : 'Queue added.')
      go(to([noun + 's', v.vhost, v.name]))
    }}>
      {vhosts.length > 1 && <Select label="Virtual host" options={vhosts} {...bind('vhost')} />}
      <Field label="Name" required autofocus {...bind('name')} />
      <Select label="Type" options={types} {...bind('type')} />
      {!replicated && <Check label="Durable" {...bind('durable')} />}
      {!replicated && <Check label="Auto delete" {...bind('autoDelete')} />}
      <KeyForm label="Arguments" prefix="x-" json={v.arguments} change={json => set({ ...v, arguments: json })} offers={(_, name) => keysOfType(v.type).includes(name)} />
    </Dialog>
  )
}
