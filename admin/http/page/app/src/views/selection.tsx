import { useRef, useState } from 'preact/hooks'
import { call, path } from '../api'
import { save } from '../download'
import { plural } from '../format'
import { keyOf, loadedBytes, type Message, peek } from '../message'
import { Dialog, Field, tell, useFields } from '../ui'

/** mostBytes is the most of a payload that a peek can return. */
const mostBytes = 1 << 20

/** exportMessages saves a JSON list. It reads cut payloads again, and marks those that remain incomplete. */
async function exportMessages(vhost: string, queue: string, messages: Message[]) {
  const cut = (m: Message) => loadedBytes(m) < m.payload_bytes
  const all = []
  for (let m of messages) {
    if (cut(m)) {
      const again = await peek(vhost, queue, { from: m.offset, count: 1, bytes: mostBytes }).catch(() => undefined)
      m = again?.messages.find(other => keyOf(other) === keyOf(m)) ?? m
    }
    all.push({ ...m, truncated: cut(m) })
  }
  save(queue + '.json', new Blob([JSON.stringify(all, null, 2)], { type: 'application/json' }))
  return all.filter(m => m.truncated).length
}

/** SelectionActions acts on several messages in their order. It stops at a failure, which leaves the rest selected. */
export function SelectionActions({ vhost, queue, stream, messages, setFate, warn }: {
  vhost: string
  queue: string
  stream?: boolean
  messages: Message[]
  setFate: (m: Message, fate: string) => void
  warn: (text: string) => void
}) {
  const [question, ask] = useState<'move' | 'delete'>()
  const { values: v, bind } = useFields({ queue: '' })
  const closings = useRef(0)
  const close = () => {
    closings.current++
    ask(undefined)
  }
  const each = (act: (route: string) => Promise<string>) => async () => {
    const began = closings.current
    for (const m of messages) if (closings.current === began) setFate(m, await act(path`brokerd/queues/${vhost}/${queue}/messages/${m.ref!}`))
  }
  const these = plural(messages.length, 'message')
  const fixed = !messages.length || messages.some(m => !m.ref)
  const dead = messages.every(m => m.properties.headers?.['x-death'] !== undefined)
  return (
    <>
      <button type="button" disabled={!messages.length} onClick={async () => {
        const cut = await exportMessages(vhost, queue, messages)
        if (cut) warn(`The export lacks the end of ${plural(cut, 'payload')}: larger than 1 MiB, or no longer readable. See "truncated" in the file.`)
        else tell(`${these} exported.`)
      }}>Export selected</button>
      {!stream && <button type="button" disabled={fixed} onClick={() => ask('move')}>Send selected</button>}
      {!stream && <button type="button" class="danger" disabled={fixed} onClick={() => ask('delete')}>Discard selected</button>}
      <span class="quiet">{these} selected</span>
      {question === 'move' && (
        <Dialog title={`Send ${these} to a queue`} label="Send" close={close}
          send={each(route => call<{ queue: string }>('POST', route + '/move', v).then(moved => 'sent to ' + moved.queue))}>
          <p>Each goes to the end of the queue. The original is deleted once that is confirmed.</p>
          <Field label="Target queue" required={!dead} placeholder={dead ? 'the queue that each came from' : ''} {...bind('queue')} />
        </Dialog>
      )}
      {question === 'delete' && (
        <Dialog title={`Discard ${these}?`} label="Discard" danger close={close} send={each(route => call('DELETE', route).then(() => 'discarded'))}>
          <p>They will be deleted, and not dead-lettered.</p>
        </Dialog>
      )}
    </>
  )
}
