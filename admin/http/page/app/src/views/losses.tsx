import { useState } from 'preact/hooks'
import { call, path, query } from '../api'
import { Chart, Shown } from '../chart'
import { ago, count, exact, plural } from '../format'
import { usePoll } from '../poll'
import { to, useRoute } from '../route'
import { useSession } from '../session'
import { Badge, Card, Check, Dialog, Name, Notice, Select, Table, Wait } from '../ui'

type Loss = Record<'vhost' | 'kind' | 'name' | 'reason' | 'status' | 'cause' | 'nearest_binding', string> &
  Record<'messages' | 'first' | 'last', number> & Record<'clients' | 'routing_keys', string[]>

interface Losses {
  losses: Loss[]
  points: { timestamp: number; unexpected: number; expected: number }[]
  gaps: { node: string; reason: string }[]
  truncated: boolean
  time: number
}

type Subject = { vhost?: string; queue?: string; exchange?: string }

const cause = (l: Loss) => [
  l.cause, l.routing_keys.length && `keys '${l.routing_keys.join("', '")}'`, l.nearest_binding && `nearest binding '${l.nearest_binding}'`,
  l.clients.length && 'by ' + l.clients.join(', '),
].filter(Boolean).join('; ')

/** LossBanner shows the unexpected losses of the last ten minutes. */
export function LossBanner(subject: Subject) {
  const all = usePoll<Losses>('brokerd/losses' + query({ ...subject, age: 600 }), 10000).data?.losses.filter(l => l.status === 'unexpected') ?? []
  return (
    <div class="losses">
      {all.slice(0, 3).map((l, i) => (
        <Notice kind="warn" key={i}>
          <strong>The {l.kind} <bdi>'{l.name}'</bdi> has lost {plural(l.messages, 'message')}</strong> ({l.reason}, {ago(l.last)}): <bdi>{cause(l)}</bdi>.{' '}
          <a href={to(['losses'], subject)}>See what was lost</a>
        </Notice>
      ))}
      {all.length > 3 && <p><a href={to(['losses'], subject)}>{count(all.length - 3)} other places or causes</a></p>}
    </div>
  )
}

export type QueueBooks = { since: number; entered: number; present: number; left: Record<string, number> }

/** Books shows what has entered a queue, and how it has left. */
export function Books({ vhost, queue, data }: { vhost: string; queue: string; data?: QueueBooks }) {
  return data ? (
    <Card title="Books" actions={<a href={to(['losses'], { vhost, queue })}>What was lost</a>}>
      <p>
        Since {new Date(data.since).toLocaleString()}: {exact(data.entered)} entered = {exact(data.present)} present
        {Object.entries(data.left).map(([how, n]) => ` + ${exact(n)} ${how}`)}
      </p>
    </Card>
  ) : null
}

const steps = 60

export function LossesView({ vhost }: { vhost: string }) {
  const { policymaker } = useSession()
  const subject: Subject = { vhost, ...Object.fromEntries(useRoute().query) }
  const [age, setAge] = useState(86400)
  const [marking, mark] = useState<Loss>()
  const step = age / steps
  const pointsOf = (r: Losses) => Array.from({ length: steps + 1 }, (_, i) => (Math.floor(r.time / 1000 / step) - steps + i) * step * 1000)
    .map(timestamp => r.points.find(p => p.timestamp === timestamp) ?? { timestamp, unexpected: 0, expected: 0 })
  return (
    <>
      <h1>Losses {(subject.queue || subject.exchange) && <>of <Name>{subject.queue || subject.exchange}</Name></>}</h1>
      <p class="intro">Shows the messages that reached neither a consumer nor a dead-letter queue.</p>
      <div class="tools">
        <Select label="Time" value={String(age)} onChange={e => setAge(+e.currentTarget.value)} options={[['3600', 'Last hour'], ['86400', 'Last day'], ['604800', 'Last week']]} />
      </div>
      <Wait of={usePoll<Losses>('brokerd/losses' + query({ ...subject, age, step }), 30000)}>
        {r => (
          <>
            {r.gaps.map((g, i) => <Notice kind="warn" key={i}>Losses of <Name none="all nodes">{g.node}</Name> may be missing: {g.reason}.</Notice>)}
            <Shown.Provider value={{ age, points: pointsOf(r) }}>
              <div class="charts">
                <Chart key={age} title={'Messages lost in ' + plural(step / 60, 'minute')} format={count}
                  lines={[{ label: 'Unexpected', color: 'e', field: 'unexpected' }, { label: 'Other', color: 'b', field: 'expected' }]} />
              </div>
            </Shown.Provider>
            <Card title="By place and cause">
              {r.losses.length === 0 ? <p class="empty">Nothing was lost.</p> : (
                <Table rows={r.losses} columns={[
                  ['Place', l => <div style={{ minWidth: '8em' }}><Name>{l.name}</Name><div class="quiet">{l.kind} in <Name>{l.vhost}</Name></div></div>],
                  ['Reason', l => <div><Badge kind={l.status === 'unexpected' ? 'bad' : 'info'}>{l.reason}</Badge><div class="quiet">{l.status}</div></div>],
                  ['Messages', l => exact(l.messages), true],
                  ['Last', l => <span class="number" title={'first ' + ago(l.first)}>{ago(l.last)}</span>],
                  ['Cause', l => <bdi>{cause(l)}</bdi>],
                  ['Action', l => policymaker && l.status === 'unexpected' && <button type="button" class="small" onClick={() => mark(l)}>Accept</button>],
                ]} />
              )}
              {r.truncated && <Notice>There are more. Choose a virtual host or a shorter time.</Notice>}
            </Card>
          </>
        )}
      </Wait>
      {marking && <Intend loss={marking} close={() => mark(undefined)} />}
    </>
  )
}

function Intend({ loss: l, close }: { loss: Loss; close: () => void }) {
  const [lasting, setLasting] = useState(false)
  const send = () => call('PUT', path`parameters/intended-loss/${l.vhost}/${`${l.kind}=${l.name},reason=${l.reason}${lasting ? '' : ',past'}`}`,
    { value: { [l.kind]: l.name, reason: l.reason, until: lasting ? undefined : new Date(l.last + 1).toISOString() } })
  return (
    <Dialog title={<>Accept the loss in <Name>{l.name}</Name></>} label="Mark as intended" send={send} close={close}>
      <p>It stays listed, and gives no warning. Remove the mark under Parameters.</p>
      <Check label={`Also future losses with the reason ${l.reason}`} checked={lasting} onChange={() => setLasting(!lasting)} />
    </Dialog>
  )
}
