import { Badge } from '../ui'

type Keys = Record<string, unknown>

const badges = {
  TTL: ['message-ttl', 'max-age'],
  Exp: ['expires'],
  Lim: ['max-length', 'max-length-bytes', 'delivery-limit'],
  DLX: ['dead-letter-exchange'],
}

/** Traits shows what can remove a queue's messages, in RabbitMQ's abbreviations. Each tooltip has the values and their origin. */
export function Traits({ of }: { of: { arguments?: Keys; effective_policy_definition?: Keys } }) {
  const line = (key: string, value: unknown, origin: string) =>
    value === undefined || (typeof value === 'number' && value < 0) ? [] : [`${key}: ${JSON.stringify(value)} (${origin})`]
  return <>{Object.entries(badges).map(([name, keys]) => {
    const title = keys.flatMap(k => [...line(k, of.arguments?.['x-' + k], 'argument'), ...line(k, of.effective_policy_definition?.[k], 'policy')]).join('\n')
    return title && <Badge key={name} title={title}>{name}</Badge>
  })}</>
}
