import { accepted, path, query } from './api'

export interface Message {
  offset: string
  exchange: string
  routing_key: string
  redelivered: boolean
  delivery_count: number
  priority: number
  payload_bytes: number
  payload: string
  payload_encoding: 'string' | 'base64'
  /** the text inside a body of AMQP 1.0 */
  text?: string
  properties: Record<string, unknown> & { headers?: Record<string, unknown> }
  enqueued?: number
  expires?: number
  ref?: string
  due?: number
}

export interface Found {
  messages: Message[]
  examined: number
  end: boolean
  next?: string
}

/** peek reads messages and leaves them in the queue. Where the browser can, it keeps the digits of integers that JavaScript would round. */
export async function peek(vhost: string, queue: string, filter: Parameters<typeof query>[0], signal?: AbortSignal): Promise<Found> {
  const answer = await accepted('GET', path`brokerd/queues/${vhost}/${queue}/messages` + query(filter), undefined, signal)
  const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown }
  return JSON.parse(await answer.text(), (_, value, context?: { source: string }) =>
    rawJSON && context && Number.isInteger(value) && !Number.isSafeInteger(value) ? rawJSON(context.source) : value)
}

export const keyOf = (m: Message) => m.ref ?? m.offset

/** loadedBytes is less than payload_bytes if the peek has cut the payload. */
export const loadedBytes = (m: Message) => (m.payload_encoding === 'base64' ? atob(m.payload) : new TextEncoder().encode(m.payload)).length

/** hasHeader applies the filter NAME or NAME=VALUE. */
export function hasHeader(m: Message, filter: string): boolean {
  const [name, want] = filter.split(/=(.*)/s)
  const got = m.properties.headers?.[name]
  return got !== undefined && (want === undefined || got === want || got === Number(want || NaN) || JSON.stringify(got) === want)
}
