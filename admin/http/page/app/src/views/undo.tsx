import { useEffect, useState } from 'preact/hooks'
import { accepted, call, path } from '../api'
import { ago, duration, exact, plural } from '../format'
import { usePoll } from '../poll'
import { go, to } from '../route'
import { Card, Dialog, explain, Field, Name, Notice, Table, tell, useFields } from '../ui'

type Setting = { key: string; value: unknown; ignored?: string }

/** keptFor returns the age that a queue has for the key undo or replay, unless that is off. */
export const keptFor = (key: string, settings?: Setting[]) =>
  settings?.find(s => s.key === key && !s.ignored && s.value !== 'off')?.value as string | undefined

interface Mistake { vhost: string; queue: string; reason: string; since?: number }

/** restore throws the warnings, so that they stay on the screen. */
async function restore({ vhost, queue, reason, since }: Mistake) {
  const r = await call<{ restored: number; warnings: string[] }>('POST', path`brokerd/undo/${vhost}/${queue}`, { reasons: [reason], since })
  const text = plural(r.restored, 'message') + ' restored.'
  go(to(['queues', vhost, queue]))
  if (r.warnings.length) throw new Error(`${text} But ${r.warnings.join('; ')}.`)
  tell(text)
}

let offer = (_: Mistake) => {}

/** remove purges or deletes a queue by a route, and offers to undo that if the broker can. */
export async function remove(route: string, m: Mistake) {
  const since = (await accepted('DELETE', route)).headers.get('X-Brokerd-Kept-Since')
  if (since) offer({ ...m, since: Number(since) })
  else tell(`Queue ${m.reason}.`)
}

/** UndoOffer stays on every view until it is used or dismissed. */
export function UndoOffer() {
  const [m, set] = useState<Mistake & { busy?: boolean; error?: string }>()
  useEffect(() => { offer = set }, [])
  const undo = (m: Mistake) => {
    set({ ...m, busy: true })
    restore(m).then(() => set(undefined), e => set({ ...m, error: explain(e) }))
  }
  return m ? (
    <div class="told offer" role="status">
      <Notice kind={m.error ? 'warn' : 'info'}>
        {m.error ?? `Queue ${m.reason}.`}{' '}
        <button type="button" disabled={m.busy} onClick={() => undo(m)}>{m.busy ? 'Restoring…' : 'Undo'}</button>{' '}
        <button type="button" onClick={() => set(undefined)}>Dismiss</button>
      </Notice>
    </div>
  ) : null
}

interface Entry { reason: string; messages: number; last?: number; expires?: number }

/** Kept lists what can be brought back to a queue, which may be deleted. */
export function Kept({ vhost, queue }: { vhost: string; queue: string }) {
  const { data } = usePoll<{ kept: Entry[]; gaps: { messages: number; cause: string }[] }>(path`brokerd/undo/${vhost}/${queue}`)
  const [reason, ask] = useState('')
  const { values: v, bind } = useFields({ minutes: '' })
  if (!data || (!data.kept.length && !data.gaps.length && !reason)) return null
  return (
    <Card title="Recoverable messages">
      {data.gaps.map((g, i) => <Notice key={i} kind="warn">{plural(g.messages, 'message')} cannot be brought back: {g.cause}.</Notice>)}
      <Table rows={data.kept} columns={[
        ['Reason', e => e.reason.replace('_', ' ')],
        ['Messages', e => exact(e.messages), true],
        ['Latest', e => (e.last ? ago(e.last) : 'now')],
        ['Oldest is erased in', e => (e.expires ? duration(Math.max(e.expires - Date.now(), 0)) : '–')],
        ['Action', e => <button type="button" onClick={() => ask(e.reason)}>Restore</button>],
      ]} />
      {reason && (
        <Dialog title="Restore these messages?" label="Restore" close={() => ask('')}
          send={() => restore({ vhost, queue, reason, since: v.minutes ? Date.now() - Number(v.minutes) * 60_000 : undefined })}>
          <p>They go to the end of <Name>{queue}</Name>, marked as redelivered.</p>
          <Field label="Only the last minutes" type="number" min="1" placeholder="all" {...bind('minutes')} />
        </Dialog>
      )}
    </Card>
  )
}
