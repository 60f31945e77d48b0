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
