import { useState } from 'preact/hooks'
import { call, notFound, path } from '../api'
import { count, exact, rate } from '../format'
import { Chart, Charts, type Details, useRange } from '../chart'
import { type Column, List } from '../list'
import { usePoll } from '../poll'
import { go, to } from '../route'
import { useSession } from '../session'
import { Arguments, Badge, Card, Check, Dialog, explain, Features, Field, Name, Notice, readJSON, Select, TextArea, Tile, tell, useFields, Wait } from '../ui'
import { Alter, type Former, FormerArguments } from './alter'
import { type Access, Bind, Bindings } from './bindings'
import { LossBanner, useRecentLosses } from './losses'
import { Delayed } from './mend'
import { Publish } from './messages'
import { type Owned, ownerColumn, OwnerFact } from './owner'
import { type Setting, Settings } from './queue'
import { Gone, Kept, remove } from './undo'

interface Exchange extends Owned {
  name: string
  vhost: string
  type: string
  durable: boolean
  auto_delete: boolean
  internal: boolean
  policy?: string
  arguments: Record<string, unknown>
  messages_delayed?: number
  message_stats?: Record<string, Details>
}

const link = (x: Exchange) => <a href={to(['exchanges', x.vhost, x.name || 'amq.default'])}><Name>{x.name}</Name></a>

const columns: Column<Exchange>[] = [
  { title: 'Name', field: 'name', show: link },
  { title: 'Virtual host', field: 'vhost', show: x => <Name>{x.vhost}</Name> },
  { title: 'Type', field: 'type', show: x => x.type },
  { title: 'Message rate in', field: 'message_stats.publish_in_details.rate', number: true, show: x => rate(x.message_stats?.publish_in_details?.rate ?? null) },
  { title: 'Message rate out', field: 'message_stats.publish_out_details.rate', number: true, show: x => rate(x.message_stats?.publish_out_details?.rate ?? null) },
  { title: 'Delayed', field: 'messages_delayed', number: true, show: x => count(x.messages_delayed) },
  { title: 'Policy', field: 'policy', extra: true, show: x => <Name none="–">{x.policy}</Name> },
  { title: 'Features', field: 'durable', more: ['auto_delete', 'internal'], extra: true, show: x => <Features of={x} /> },
  ownerColumn,
]

export function ExchangesView({ vhost }: { vhost: string }) {
  const { may } = useSession()
  const [declaring, declare] = useState(false)
  return (
    <>
      <h1>Exchanges</h1>
      <List dense name="exchanges" path={vhost ? path`exchanges/${vhost}` : 'exchanges'} columns={vhost ? columns.filter(c => c.field !== 'vhost') : columns}
        rowKey={x => x.vhost + '\0' + x.name} empty="No exchanges."
        actions={may('configure').length > 0 && <button type="button" class="primary" onClick={() => declare(true)}>Add a new exchange</button>} />
      {declaring && <DeclareExchange vhost={vhost} close={() => declare(false)} />}
    </>
  )
}

function DeclareExchange({ vhost, close }: { vhost: string; close: () => void }) {
  const { may, exchange_types } = useSession()
  const vhosts = may('configure')
  const { values: v, bind } = useFields({ vhost: vhosts.includes(vhost) ? vhost : vhosts[0], name: '', type: 'direct', durable: true, internal: false, autoDelete: false, alternate: '', arguments: '' })
  return (
    <Dialog title="Add a new exchange" label="Add exchange" close={close} send={async () => {
      await call('PUT', path`exchanges/${v.vhost}/${v.name}`, {
        type: v.type, durable: v.durable, internal: v.internal, auto_delete: v.autoDelete,
        arguments: { ...readJSON(v.arguments, 'Arguments'), ...(v.alternate && { 'alternate-exchange': v.alternate }) },
      })
      tell('Exchange added.')
      go(to(['exchanges', v.vhost, v.name]))
    }}>
      {vhosts.length > 1 && <Select label="Virtual host" options={vhosts} {...bind('vhost')} />}
      <Field label="Name" required autofocus {...bind('name')} />
      <Select label="Type" options={exchange_types.map(t => t.name)} {...bind('type')} />
      <Check label="Durable" {...bind('durable')} />
      <Check label="Auto delete" {...bind('autoDelete')} />
      <Check label="Internal" {...bind('internal')} />
      <Field label="Alternate exchange" help="Receives the messages that no binding matches." {...bind('alternate')} />
      <TextArea label="Arguments" placeholder="{}" rows={2} {...bind('arguments')} />
    </Dialog>
  )
}

interface Summary {
  in: number | null
  out: number | null
  bindings: number
  settings: Setting[]
  access: Access
  former?: Former
  stores?: { holds: string; members: string[]; online: string[] }[]
}

export function ExchangeView({ vhost, name: shown }: { vhost: string; name: string }) {
  const name = shown === 'amq.default' ? '' : shown
  const { range, choose, history } = useRange()
  const exchange = usePoll<Exchange>(path`exchanges/${vhost}/${name}` + history)
  const { data: summary } = usePoll<Summary>(path`brokerd/exchanges/${vhost}/${name}`)
  const losses = useRecentLosses({ vhost, exchange: name || 'amq.default' })
  const place = { vhost, kind: 'exchange', name }
  const [question, ask] = useState('')
  const may = summary?.access
  const close = () => ask('')
  const target = { of: 'exchanges', vhost, name } as const
  const own = name !== '' && !name.startsWith('amq.')
  return (
    <>
      <p class="crumbs"><a href="#/exchanges">Exchanges</a> in virtual host <Name>{vhost}</Name></p>
      <h1><Name>{name}</Name></h1>
      {exchange.data && (
        <div class="actions">
          {may?.write && !exchange.data.internal && name !== '' && <button type="button" onClick={() => ask('publish')}>Publish message</button>}
          {may?.configure && own && <button type="button" class="danger" onClick={() => ask('delete')}>Delete</button>}
        </div>
      )}
      {notFound(exchange.error) ? <Gone {...place} /> : <Wait of={exchange}>
        {x => (
          <>
            <LossBanner of={losses} />
            <div class="tiles">
              <Tile label="Type">{x.type}</Tile>
              {summary && summary.in !== null && <Tile label="Publish (In)">{rate(summary.in)}</Tile>}
              {summary && summary.out !== null && <Tile label="Publish (Out)">{rate(summary.out)}</Tile>}
              {name !== '' && <Tile label="Bindings">{count(summary?.bindings)}</Tile>}
            </div>
            <Charts range={range} choose={choose} subject={{ vhost, exchange: name || 'amq.default' }}>
              <Chart title="Message rates" format={n => rate(n)} lines={[
                { label: 'Publish (In)', color: 'a', growth: true, field: 'publish', details: x.message_stats?.publish_in_details },
                { label: 'Publish (Out)', color: 'b', growth: true, field: 'route', details: x.message_stats?.publish_out_details },
              ]} />
            </Charts>
            {may?.read && x.type === 'x-delayed-message' && <Delayed of="exchanges" vhost={vhost} name={name} editable={may.configure} />}
            {may?.read && <Kept {...place} />}
            <Explain key={vhost + '\0' + name} vhost={vhost} exchange={name} />
            <Bindings vhost={vhost} exchange={name} may={may} actions={may?.read && name !== '' && <button type="button" onClick={() => ask('bind')}>Bind</button>} />
            <FormerArguments target={target} of={summary?.former} editable={may?.configure} />
            <Card title="Details" actions={may?.configure && own && <button type="button" onClick={() => ask('alter')}>Change arguments</button>}>
              <dl class="facts">
                <div><dt>Features</dt><dd><Features of={x} /></dd></div>
                {summary?.stores?.map(s => (
                  <div key={s.holds}>
                    <dt>Replicas of {s.holds}</dt>
                    <dd>{s.members.map(m => (s.online.includes(m) ? m : `${m} (offline)`)).join(', ')}</dd>
                  </div>
                ))}
                <div><dt>Arguments</dt><dd><Arguments settings of={x.arguments} /></dd></div>
                <OwnerFact of={x} />
              </dl>
              {summary && <Settings of={summary.settings} />}
            </Card>
          </>
        )}
      </Wait>}
      {question === 'publish' && <Publish vhost={vhost} exchange={name} close={close} />}
      {question === 'alter' && <Alter target={target} present={exchange.data?.arguments ?? {}} offers={(_, key) => key === 'alternate-exchange'} close={close} />}
      {question === 'bind' && <Bind vhost={vhost} from={name} close={close} />}
      {question === 'delete' && (
        <Dialog title="Delete this exchange?" label="Delete" danger close={close} send={async () => {
          await remove(path`exchanges/${vhost}/${name}`, place, 'deleted')
          go('#/exchanges')
        }}>
          <p><Name>{name}</Name> will be deleted with its {exact(summary?.bindings)} bindings. Publishing to it then closes the channel.</p>
        </Dialog>
      )}
    </>
  )
}

interface Way {
  queues: string[]
  unroutable: boolean
  steps: {
    exchange: string
    type: string
    depth: number
    note: string
    binding_count: number
    alternate_exchange: string
    alternate_used: boolean
    bindings: { destination: string; destination_type: string; routing_key: string; matched: boolean; reason: string }[]
  }[]
}

/** Explain tells where a message would go. Nothing is published. */
function Explain({ vhost, exchange }: { vhost: string; exchange: string }) {
  const { values: v, bind } = useFields({ key: '', headers: '' })
  const [way, set] = useState<Way>()
  const [error, setError] = useState('')
  const ask = async (e: Event) => {
    e.preventDefault()
    setError('')
    try {
      set(await call<Way>('POST', path`brokerd/explain/${vhost}`, { exchange, routing_key: v.key, headers: readJSON(v.headers, 'Headers') }))
    } catch (e) {
      set(undefined)
      setError(explain(e as Error))
    }
  }
  return (
    <Card title="Test routing">
      <form class="tools" onSubmit={ask}>
        <Field label="Routing key" {...bind('key')} />
        <Field label="Headers" placeholder="{}" {...bind('headers')} />
        <button class="primary">Explain</button>
        <small>Nothing is published.</small>
      </form>
      {error && <Notice kind="bad">{error}</Notice>}
      {way && (
        <div class="way">
          {way.queues.length > 0
            ? <Notice kind="good">Routed to {way.queues.map((q, i) => <span key={q}>{i > 0 && ', '}<a href={to(['queues', vhost, q])}><Name>{q}</Name></a></span>)}</Notice>
            : <Notice kind={way.unroutable ? 'bad' : 'info'}>{way.unroutable ? 'Unroutable: no queue would get it.' : 'It would be delayed.'}</Notice>}
          {way.steps.map((s, i) => (
            <details key={i} open={i === 0}>
              <summary><Name>{s.exchange}</Name> <span class="quiet">{s.type}, {exact(s.binding_count)} bindings</span> {s.alternate_used && <Badge kind="warn">alternate exchange</Badge>}</summary>
              {s.note && <p>{s.note}</p>}
              <ul>
                {[...s.bindings].sort((a, b) => Number(b.matched) - Number(a.matched)).map((b, j) => (
                  <li key={j}><Badge kind={b.matched ? 'good' : 'info'}>{b.matched ? 'match' : 'no match'}</Badge> <Name>{b.destination}</Name> <span class="quiet"><bdi>{b.reason}</bdi></span></li>
                ))}
              </ul>
            </details>
          ))}
        </div>
      )}
    </Card>
  )
}
