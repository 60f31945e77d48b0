import { useEffect, useState } from 'preact/hooks'
import { call, path, query } from '../api'
import { count, exact, plural } from '../format'
import type { Polled } from '../poll'
import { Dialog, Field, Name, Select, Table, tell, useFields, Wait } from '../ui'
import type { Found, Message } from '../message'

/** batch is how many messages one request redrives. */
const batch = 200

/** previewed is how many messages the preview reads, the most that a peek returns. */
const previewed = 1000

/** shownTargets is how many rows the preview has. */
const shownTargets = 10

/** Target is where messages will be published, and why they were dead-lettered. */
interface Target {
  exchange: string
  key: string
  queue: string
  reason: string
}

/** targetOf follows the node's rule: the chosen exchange, that of the oldest death, or else the queue of the latest failure. */
function targetOf(m: Message, queue: string, original: boolean, exchange?: string): Target | undefined {
  const deaths = m.properties.headers?.['x-death']
  const rank = (d?: Target) => (d?.queue === queue ? 2 : d?.reason === 'expired' ? 1 : 0)
  const death = !Array.isArray(deaths) ? undefined : original ? deaths.at(-1) : [...deaths].sort((a, b) => rank(a) - rank(b))[0]
  const text = (v: unknown) => (typeof v === 'string' ? v : '') // publishers can set any header
  const cause = { queue: text(death?.queue), reason: text(death?.reason) }
  if (exchange !== undefined) return { exchange, key: m.routing_key, ...cause }
  if (original ? death !== undefined : cause.queue) return { exchange: text(death?.exchange), key: text(death?.['routing-keys']?.[0] ?? m.routing_key), ...cause }
}

function Preview({ targets, direct }: { targets: Target[]; direct: boolean }) {
  const groups = new Map<string, Target & { n: number }>()
  for (const t of targets) {
    const id = JSON.stringify(t)
    groups.set(id, { ...t, n: (groups.get(id)?.n ?? 0) + 1 })
  }
  return (
    <>
      <Table rows={[...groups.values()].sort((a, b) => b.n - a.n).slice(0, shownTargets)} columns={[
        [direct ? 'Exchange' : 'To exchange', t => <Name>{t.exchange}</Name>],
        ['Routing key', t => <Name none="–">{t.key}</Name>],
        [direct ? 'Back to queue' : 'From queue', t => <Name none="–">{t.queue}</Name>],
        ['Reason', t => <Name none="–">{t.reason}</Name>],
        ['Messages', t => count(t.n), true],
      ]} />
      {groups.size > shownTargets && <p>and {count(groups.size - shownTargets)} more</p>}
    </>
  )
}

/** Redrive previews by peeking, because a dry run keeps messages from consumers while it lasts. */
export function Redrive({ vhost, queue, ready, close }: { vhost: string; queue: string; ready: number; close: () => void }) {
  const route = path`brokerd/queues/${vhost}/${queue}/`
  const { values: v, bind } = useFields({ where: 'queue', exchange: '', limit: '' })
  const [total] = useState(ready)
  const [sent, setSent] = useState(0)
  const [found, setFound] = useState<Polled<Found>>({})
  const [closed] = useState(() => new AbortController())
  useEffect(() => {
    call<Found>('GET', route + 'messages' + query({ count: previewed, bytes: 1 })).then(data => setFound({ data }), error => setFound({ error }))
    return () => closed.abort()
  }, [])
  const exchange = v.where === 'exchange' ? v.exchange : undefined
  const { messages = [], end = true } = found.data ?? {}
  const targets = messages.flatMap(m => targetOf(m, queue, v.where === 'origin', exchange) ?? [])
  // The count is fixed beforehand, so messages that are dead-lettered again cannot keep it going.
  const wanted = Math.min(Number(v.limit) || Infinity, targets.length + (end ? 0 : Math.max(total - messages.length, 0)))
  const send = async () => {
    let all = sent
    while (all < wanted && !closed.signal.aborted) {
      const asked = Math.min(batch, wanted - all)
      const r = await call<{ sent: number; reason: string }>('POST', route + 'redrive', { count: asked, exchange, original_exchange: v.where === 'origin' })
      setSent((all += r.sent))
      if (r.sent === asked) continue
      if (r.reason) throw new Error(`The remaining messages stay in the queue. The last one: ${r.reason}.`)
      break
    }
    tell(`${plural(all, 'message')} redriven.`)
  }
  return (
    <Dialog title="Redrive dead letters" label={`Redrive ${wanted > targets.length ? 'up to ' : ''}${plural(wanted, 'message')}`} disabled={wanted < 1} close={close} send={send}>
      <p>Each message is published again, and removed from this queue once that is confirmed. {v.where === 'queue' ? 'No other queue' : 'Every queue with a matching binding'} gets a copy.</p>
      <Select label="Destination" options={[['queue', 'The queue that it came from'], ['origin', 'Original exchange and routing key'], ['exchange', 'Another exchange']]} {...bind('where')} />
      {exchange !== undefined && <Field label="Exchange" {...bind('exchange')} />}
      <Field label="Number of messages" type="number" min={1} placeholder="all" {...bind('limit')} />
      <Wait of={found}>
        {() => (
          <>
            <p><strong>{exact(targets.length)} of {!end && 'the first '}{plural(messages.length, 'ready message')} can be redriven.</strong> {targets.length < messages.length && 'Those without an x-death header stay.'}</p>
            {targets.length > 0 && <Preview targets={targets.slice(0, wanted)} direct={v.where === 'queue'} />}
          </>
        )}
      </Wait>
      {sent > 0 && <p aria-live="polite">{plural(sent, 'message')} so far</p>}
    </Dialog>
  )
}
