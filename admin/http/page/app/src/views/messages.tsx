import { useState } from 'preact/hooks'
import { call, path, query } from '../api'
import { ago, bytes, count, plural } from '../format'
import type { Message } from '../message'
import { Arguments, Badge, Card, Check, Dialog, explain, Field, Name, Notice, readJSON, Select, TextArea, tell, useFields } from '../ui'
import { MessageActions } from './mend'

export interface Found {
  messages: Message[]
  examined: number
  end: boolean
  next?: string
}

/** Messages looks into a queue and leaves it as it is. */
export function Messages({ vhost, queue, stream }: { vhost: string; queue: string; stream?: boolean }) {
  const [found, set] = useState<Found>()
  const [error, setError] = useState('')
  const { values: v, bind } = useFields({ from: 'head', contains: '' })
  const look = async (next?: string) => {
    setError('')
    try {
      const more = await call<Found>('GET', path`brokerd/queues/${vhost}/${queue}/messages` + query({ from: next ?? v.from, count: 10, contains: v.contains }))
      set(next && found ? { ...more, messages: [...found.messages, ...more.messages] } : more)
    } catch (e) {
      setError(explain(e as Error))
    }
  }
  return (
    <Card title="Get messages" id="messages">
      <form class="tools" onSubmit={e => { e.preventDefault(); look() }}>
        <Select label="From" options={[['head', 'Head (oldest first)'], ['tail', 'Tail (newest first)']]} {...bind('from')} />
        <Field label="Payload contains" {...bind('contains')} />
        <button class="primary">Get messages</button>
        {!stream && <small>Messages stay in the queue and are not marked as redelivered.</small>}
      </form>
      {error && <Notice kind="bad">{error}</Notice>}
      {found && (
        <>
          {found.messages.length === 0 && <p class="empty">{found.examined ? `None of ${plural(found.examined, 'message')} matches.` : 'No ready messages.'}</p>}
          <ol class="messages">{found.messages.map((m, i) => <li key={m.ref ?? m.offset}><MessageRow m={m} open={i === 0} numbered={stream} vhost={vhost} queue={queue} /></li>)}</ol>
          {!found.end && found.next !== undefined && <button type="button" onClick={() => look(found.next)}>Show more</button>}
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

function MessageRow({ m, open, numbered, vhost, queue }: { m: Message; open: boolean; numbered?: boolean; vhost: string; queue: string }) {
  const { headers, ...properties } = m.properties
  const text = m.text ?? (m.payload_encoding === 'string' ? m.payload : undefined)
  const shown = m.payload_encoding === 'base64' ? (m.payload.length * 3) / 4 : new TextEncoder().encode(m.payload).length
  return (
    <details open={open}>
      <summary>
        <Name none="(no routing key)">{m.routing_key}</Name>
        {!!properties.message_id && <span>id <Name>{String(properties.message_id)}</Name></span>}
        <span class="quiet">{numbered && `offset ${m.offset} · `}{bytes(m.payload_bytes)}{m.enqueued && ' · ' + ago(m.enqueued)}</span>
        {m.redelivered && <Badge kind="warn">redelivered</Badge>}
        {headers?.['x-death'] !== undefined && <Badge kind="bad">dead letter</Badge>}
        <bdi class="start">{text?.slice(0, 200) ?? '(binary)'}</bdi>
      </summary>
      <pre dir="auto">{text === undefined ? m.payload : pretty(text)}</pre>
      {text === undefined && <small>Encoding: base64.</small>}
      {m.payload_bytes > Math.ceil(shown) && <small> Only the first {bytes(shown)} are shown.</small>}
      <dl class="facts">
        <div><dt>Exchange</dt><dd><Name>{m.exchange}</Name></dd></div>
        {m.delivery_count > 0 && <div><dt>Delivery count</dt><dd>{count(m.delivery_count)}</dd></div>}
        {m.priority > 0 && <div><dt>Priority</dt><dd>{m.priority}</dd></div>}
        {m.expires && <div><dt>Expires</dt><dd>{new Date(m.expires).toLocaleString()}</dd></div>}
        <div><dt>Properties</dt><dd><Arguments of={properties} /></dd></div>
        <div><dt>Headers</dt><dd><Arguments of={headers} /></dd></div>
      </dl>
      {!numbered && <MessageActions vhost={vhost} queue={queue} m={m} />}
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
