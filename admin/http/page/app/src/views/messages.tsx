import type { ComponentChildren } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { call, path } from '../api'
import { bytes, count, plural } from '../format'
import { type Found, hasHeader, keyOf, loadedBytes, type Message, peek } from '../message'
import { useRoute } from '../route'
import { Ago, Time } from '../time'
import { Arguments, Badge, Card, Check, Dialog, explain, Field, Name, Notice, readJSON, Select, TextArea, tell, useFields } from '../ui'
import { MessageActions } from './mend'
import { SelectionActions } from './selection'

/** Messages looks into a queue and leaves it as it is. */
export function Messages({ vhost, queue, stream }: { vhost: string; queue: string; stream?: boolean }) {
  const wanted = useRoute().query.get('message_id') ?? ''
  const { values: v, bind } = useFields({ from: 'head', count: '10', message_id: wanted, header: '', contains: '' })
  const [found, set] = useState<Found & { filter: typeof v }>()
  const [error, setError] = useState('')
  const [marked, mark] = useState<string[]>([])
  const [fates, setFates] = useState<Record<string, string>>({})
  const look = async (before?: typeof found) => {
    setError('')
    const filter = before?.filter ?? v
    try {
      const more = await peek(vhost, queue, { ...filter, from: before?.next ?? filter.from })
      // Behind a load balancer, an older node may answer, which ignores this filter.
      if (filter.header) more.messages = more.messages.filter(m => hasHeader(m, filter.header))
      set({ ...more, filter, ...(before && { messages: [...before.messages, ...more.messages], examined: before.examined + more.examined }) })
      if (!before) {
        mark([])
        setFates({})
      }
    } catch (e) {
      setError(explain(e as Error))
    }
  }
  useEffect(() => {
    if (wanted) look().then(() => document.getElementById('messages')?.scrollIntoView({ block: 'center' }))
  }, [])
  const setFate = (m: Message, fate: string) => setFates(all => ({ ...all, [keyOf(m)]: fate }))
  const backward = found?.filter.from === 'tail' // a peek continues only forward
  const present = found?.messages.filter(m => !fates[keyOf(m)]) ?? []
  const selected = present.filter(m => marked.includes(keyOf(m)))
  if (backward) selected.reverse()
  return (
    <Card title="Get messages" id="messages">
      <form class="tools" onSubmit={e => { e.preventDefault(); look() }}>
        <Select label="From" options={[['head', 'Head (oldest first)'], ['tail', 'Tail (newest first)']]} {...bind('from')} />
        <Select label="At most" options={['10', '100', '1000']} {...bind('count')} />
        <Field label="Message id" size={14} {...bind('message_id')} />
        <Field label="With header" size={14} placeholder="customer=7" {...bind('header')} />
        <Field label="Payload contains" size={14} {...bind('contains')} />
        <button class="primary">Get messages</button>
        {!stream && <small>Messages stay in the queue and are not marked as redelivered.</small>}
      </form>
      {error && <Notice kind="bad">{error}</Notice>}
      {found && (
        <>
          {found.messages.length === 0 && <p class="empty">{found.examined ? `None of ${plural(found.examined, 'message')} matches.` : 'No ready messages.'}</p>}
          {found.messages.length > 0 && (
            <div class="tools selection">
              <Check label="Select all" checked={selected.length > 0 && selected.length === present.length} onChange={e => mark(e.currentTarget.checked ? present.map(keyOf) : [])} />
              <SelectionActions vhost={vhost} queue={queue} stream={stream} messages={selected} setFate={setFate} warn={setError} />
            </div>
          )}
          <ol class="messages">
            {found.messages.map((m, i) => {
              const key = keyOf(m)
              return (
                <li key={key}>
                  <input type="checkbox" aria-label={`Select message ${i + 1}`} disabled={!!fates[key]} checked={selected.includes(m)}
                    onChange={e => mark(e.currentTarget.checked ? [...marked, key] : marked.filter(k => k !== key))} />
                  <MessageRow m={m} open={i === 0} numbered={stream} fate={fates[key]}>
                    {!stream && !fates[key] && <MessageActions vhost={vhost} queue={queue} m={m} setFate={fate => setFate(m, fate)} />}
                  </MessageRow>
                </li>
              )
            })}
          </ol>
          {!found.end && (backward ? <small>The queue has older messages.</small> : <button type="button" onClick={() => look(found)}>Show more</button>)}
        </>
      )}
    </Card>
  )
}

/** pretty indents JSON. It changes only white space, because parsing would round large numbers. */
function pretty(text: string): string {
  if (!/^\s*[[{]/.test(text)) return text
  try {
    JSON.parse(text)
  } catch {
    return text
  }
  let depth = 0
  const newline = (step: number) => '\n' + '  '.repeat(Math.min((depth += step), 20))
  return text.replace(/"(?:\\.|[^"\\])*"|\[\]|\{\}|[[\]{},:]|\s+/g, token => {
    switch (token) {
      case '{': case '[': return token + newline(1)
      case '}': case ']': return newline(-1) + token
      case ',': return token + newline(0)
      case ':': return ': '
    }
    return token.trim()
  })
}

function MessageRow({ m, open, numbered, fate, children }: { m: Message; open: boolean; numbered?: boolean; fate?: string; children: ComponentChildren }) {
  const { headers, ...properties } = m.properties
  const text = m.text ?? (m.payload_encoding === 'string' ? m.payload : undefined)
  const shown = loadedBytes(m)
  return (
    <details open={open}>
      <summary>
        <Name none="(no routing key)">{m.routing_key}</Name>
        {!!properties.message_id && <span>id <Name>{String(properties.message_id)}</Name></span>}
        <span class="quiet">{numbered && `offset ${m.offset} · `}{bytes(m.payload_bytes)}{m.enqueued && <> · <Ago at={m.enqueued} /></>}</span>
        {m.redelivered && <Badge kind="warn">redelivered</Badge>}
        {headers?.['x-death'] !== undefined && <Badge kind="bad">dead letter</Badge>}
        {fate && <Badge kind="warn">{fate}</Badge>}
        <bdi class="start">{text?.slice(0, 200) ?? '(binary)'}</bdi>
      </summary>
      <pre dir="auto">{text === undefined ? m.payload : pretty(text)}</pre>
      {text === undefined && <small>Encoding: base64.</small>}
      {m.payload_bytes > shown && <small> Only the first {bytes(shown)} are shown.</small>}
      <dl class="facts">
        <div><dt>Exchange</dt><dd><Name>{m.exchange}</Name></dd></div>
        {m.delivery_count > 0 && <div><dt>Delivery count</dt><dd>{count(m.delivery_count)}</dd></div>}
        {m.priority > 0 && <div><dt>Priority</dt><dd>{m.priority}</dd></div>}
        {m.enqueued && <div><dt>Enqueued</dt><dd><Time at={m.enqueued} /></dd></div>}
        {m.expires && <div><dt>Expires</dt><dd><Time at={m.expires} /></dd></div>}
        <div><dt>Properties</dt><dd><Arguments of={properties} /></dd></div>
        <div><dt>Headers</dt><dd><Arguments of={headers} /></dd></div>
      </dl>
      {children}
    </details>
  )
}

/** Publish sends one message. */
export function Publish({ vhost, exchange, routingKey = '', close }: { vhost: string; exchange: string; routingKey?: string; close: () => void }) {
  const { values: v, bind } = useFields({ routingKey, payload: '', contentType: '', headers: '', persistent: true })
  return (
    <Dialog title={<>Publish to <Name>{exchange || routingKey}</Name></>} label="Publish message" close={close} send={async () => {
      const { routed } = await call<{ routed: boolean }>('POST', path`exchanges/${vhost}/${exchange}/publish`, {
        routing_key: v.routingKey, payload: v.payload, payload_encoding: 'string',
        properties: { delivery_mode: v.persistent ? 2 : 1, headers: readJSON(v.headers, 'Headers'), ...(v.contentType && { content_type: v.contentType }) },
      })
      if (!routed) throw new Error('Message published, but not routed.')
      tell('Message published.')
    }}>
      {exchange !== '' && <Field label="Routing key" autofocus {...bind('routingKey')} />}
      <TextArea label="Payload" rows={6} autofocus={exchange === ''} {...bind('payload')} />
      <Field label="Content type" placeholder="application/json" {...bind('contentType')} />
      <TextArea label="Headers" placeholder="{}" rows={2} {...bind('headers')} />
      <Check label="Persistent (delivery mode 2)" {...bind('persistent')} />
    </Dialog>
  )
}
