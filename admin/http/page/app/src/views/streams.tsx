import { useEffect, useState } from 'preact/hooks'
import { call, path } from '../api'
import { bytes, count, exact, plural, rate } from '../format'
import { type Column, List } from '../list'
import { usePoll } from '../poll'
import { to } from '../route'
import { useSession } from '../session'
import { Ago } from '../time'
import { Badge, Card, Dialog, explain, Field, Name, Notice, Table, Tile, tell, useFields } from '../ui'
import { ShortNode } from './node'
import { DeclareQueue, type Queue } from './queues'

/** Stats are missing while a stream has no leader. */
interface Stats {
  messages?: number
  first_offset?: number
  next_offset?: number
  first_time?: number | null
  bytes?: number
  max_age?: string | null
  max_bytes?: number
  lag?: number
  publish_rate?: number
}

export interface StreamDetails extends Stats {
  offsets: { name: string; offset: number; lag: number; missed: number; stored: number | null }[]
  readers: { tag: string; group: string | null; next_offset: number; lag: number }[]
  sequences: { name: string; sequence: number }[]
}

interface SuperStream {
  vhost: string
  name: string
  partitions: { stream: string }[]
}

interface Named {
  vhost: string
  name: string
}

const retention = (s: Stats) => (s.max_bytes === undefined ? '–' : [s.max_age, s.max_bytes && bytes(s.max_bytes)].filter(Boolean).join(', ') || 'none')

const positionHelp = 'first, last, next, an offset, a time such as 2026-01-31T12:00:00Z, or an age such as 12h or 7D'

/** mostShown bounds the rows of a table without paging. */
const mostShown = 100

const columns: Column<Queue & Stats>[] = [
  { title: 'Name', field: 'name', more: ['state', 'vhost'], show: s => <><a href={to(['streams', s.vhost, s.name])}><Name>{s.name}</Name></a> {s.state !== 'running' && <Badge kind="bad">{s.state}</Badge>}</> },
  { title: 'Virtual host', field: 'vhost', show: s => <Name>{s.vhost}</Name> },
  { title: 'Messages', field: 'messages', number: true, show: s => count(s.messages) },
  { title: 'Size', field: 'bytes', number: true, show: s => bytes(s.bytes) },
  { title: 'Retention', field: 'max_age', more: ['max_bytes'], fixed: true, show: retention },
  { title: 'Incoming', field: 'publish_rate', number: true, show: s => rate(s.publish_rate ?? null) },
  { title: 'Consumers', field: 'consumers', number: true, show: s => count(s.consumers) },
  { title: 'Highest lag', field: 'lag', number: true, show: s => count(s.lag) },
  { title: 'Leader', field: 'node', show: s => <ShortNode name={s.node} /> },
]

export function StreamsView({ vhost }: { vhost: string }) {
  const { may } = useSession()
  const [declaring, declare] = useState(false)
  const supers = usePoll<SuperStream[]>('brokerd/super-streams').data?.filter(s => !vhost || s.vhost === vhost) ?? []
  return (
    <>
      <h1>Streams</h1>
      <List dense name="streams" path={vhost ? path`brokerd/streams/${vhost}` : 'brokerd/streams'} columns={columns}
        rowKey={s => s.vhost + '\0' + s.name} sort="lag" empty="No streams."
        actions={may('configure').length > 0 && <button type="button" class="primary" onClick={() => declare(true)}>Add a new stream</button>} />
      {supers.length > 0 && (
        <Card title="Super streams">
          <Table rows={supers} columns={[
            ['Name', s => <a href={to(['exchanges', s.vhost, s.name])}><Name>{s.name}</Name></a>],
            ['Virtual host', s => <Name>{s.vhost}</Name>],
            ['Partitions', s => s.partitions.length, true],
          ]} />
        </Card>
      )}
      {declaring && <DeclareQueue vhost={vhost} type="stream" close={() => declare(false)} />}
    </>
  )
}

export function StreamTiles({ of = {} }: { of?: Stats }) {
  return (
    <>
      {retention(of) === 'none' && <Notice kind="warn">This stream has no retention and grows until the disk is full. Set max-age or max-length-bytes by a policy.</Notice>}
      <div class="tiles">
        <Tile label="Messages">{count(of.messages)}</Tile>
        <Tile label="Size">{bytes(of.bytes)}</Tile>
        <Tile label="Oldest">{of.first_time ? <Ago at={of.first_time} /> : '–'}</Tile>
        <Tile label="Retention">{retention(of)}</Tile>
        <Tile label="Incoming">{rate(of.publish_rate ?? null)}</Tile>
        <Tile label="Highest lag">{count(of.lag)}</Tile>
      </div>
    </>
  )
}

const furthestBehind = <T extends { lag: number }>(rows: T[]) => [...rows].sort((a, b) => b.lag - a.lag).slice(0, mostShown)
const more = (rows: unknown[]) => rows.length > mostShown && <p>and {count(rows.length - mostShown)} more</p>

/** Positions shows where the consumers and named publishers of a stream are. */
export function Positions({ vhost, name, of, editable }: Named & { of: StreamDetails; editable: boolean }) {
  const [resetting, reset] = useState<string>()
  const [forgetting, forget] = useState<string>()
  return (
    <>
      <Card title="Stored offsets" actions={editable && <button type="button" onClick={() => reset('')}>Set an offset</button>}>
        <p class="quiet">The stream begins at offset {exact(of.first_offset)}. The next message gets offset {exact(of.next_offset)}.</p>
        {of.offsets.length === 0 ? <p class="empty">No consumer has stored an offset.</p> : <Table rows={furthestBehind(of.offsets)} columns={[
          ['Consumer', o => <><Name>{o.name}</Name> {o.missed > 0 && <Badge kind="bad">missed {count(o.missed)}</Badge>}</>],
          ['Last processed', o => exact(o.offset), true],
          ['Lag', o => count(o.lag), true],
          ['Stored', o => (o.stored ? <Ago at={o.stored} /> : '–')],
          ['Actions', o => editable && (
            <><button type="button" onClick={() => reset(o.name)}>Reset</button> <button type="button" onClick={() => forget(o.name)}>Forget</button></>
          )],
        ]} />}
        {more(of.offsets)}
      </Card>
      {of.readers.length > 0 && (
        <Card title="Positions of connected consumers">
          <Table rows={furthestBehind(of.readers)} columns={[
            ['Consumer tag', r => <Name>{r.tag}</Name>],
            ['Group', r => <Name none="–">{r.group ?? ''}</Name>],
            ['Next offset', r => exact(r.next_offset), true],
            ['Lag', r => count(r.lag), true],
          ]} />
          {more(of.readers)}
        </Card>
      )}
      {of.sequences.length > 0 && (
        <Card title="Named publishers">
          <Table rows={of.sequences.slice(0, mostShown)} columns={[['Name', p => <Name>{p.name}</Name>], ['Highest publishing id', p => exact(p.sequence), true]]} />
          {more(of.sequences)}
        </Card>
      )}
      {resetting !== undefined && <ResetOffset vhost={vhost} name={name} consumer={resetting} close={() => reset(undefined)} />}
      {forgetting !== undefined && (
        <Dialog title="Forget this offset?" label="Forget" danger close={() => forget(undefined)}
          send={() => call('DELETE', path`brokerd/streams/${vhost}/${name}/offsets/${forgetting}`).then(() => tell('Offset deleted.'))}>
          <p><Name>{forgetting}</Name> will next start where its subscription says.</p>
        </Dialog>
      )}
    </>
  )
}

function ResetOffset({ vhost, name, consumer, close }: Named & { consumer: string; close: () => void }) {
  const { values: v, bind } = useFields({ consumer, to: 'first' })
  return (
    <Dialog title="Set where a consumer resumes" label="Save" close={close} send={async () => {
      const done = await call<Stats>('PUT', path`brokerd/streams/${vhost}/${name}/offsets/${v.consumer}`, { to: v.to })
      tell(`The consumer resumes at offset ${exact(done.next_offset)}.`)
    }}>
      <p>Stop the consumer first, or it will overwrite the offset.</p>
      <Field label="Consumer name" required {...bind('consumer')} />
      <Field label="Resume at" required help={positionHelp} {...bind('to')} />
    </Dialog>
  )
}

/** Trim counts the messages before a position, and then deletes exactly those. */
export function Trim({ vhost, name, close }: Named & { close: () => void }) {
  const { values: v, bind } = useFields({ before: '' })
  const [counted, set] = useState<Stats & { before: string; error?: string }>()
  const url = path`brokerd/streams/${vhost}/${name}/trim`
  useEffect(() => {
    if (!v.before) return
    const end = new AbortController()
    const timer = setTimeout(() => call<Stats>('POST', url, { ...v, dry_run: true }, end.signal)
      .then(found => set({ ...v, ...found }), e => end.signal.aborted || set({ ...v, error: explain(e) })), 300)
    return () => {
      clearTimeout(timer)
      end.abort()
    }
  }, [v.before])
  const plan = counted?.before === v.before ? counted : undefined
  return (
    <Dialog title="Trim this stream" label={'Delete ' + plural(plan?.messages ?? 0, 'message')} danger disabled={!plan?.messages} close={close}
      send={() => call('POST', url, { before: plan?.first_offset }).then(() => tell('Stream trimmed.'))}>
      <p>Older messages of <Name>{name}</Name> will be deleted permanently, whether or not consumers have read them.</p>
      <Field label="Keep from" autofocus help={positionHelp} error={plan?.error} {...bind('before')} />
    </Dialog>
  )
}
