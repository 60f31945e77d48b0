import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { call, path, query } from '../api'
import { exact, rate } from '../format'
import { usePoll } from '../poll'
import { to } from '../route'
import { Arguments, Card, Dialog, Field, Name, readJSON, Select, TextArea, tell, useFields, Wait } from '../ui'
import { type Owned, OwnerBadge } from './owner'

export interface Access {
  configure: boolean
  write: boolean
  read: boolean
}

export interface Binding extends Owned {
  source: string
  vhost: string
  destination: string
  destination_type: 'queue' | 'exchange'
  routing_key: string
  arguments: Record<string, unknown>
  properties_key: string
}

export interface End {
  kind: 'queue' | 'exchange'
  name: string
  type: string
  in: number | null // each second; null: not known
  out: number | null
  consumers?: number
  messages?: number
  /** the rate at which a queue dead-letters */
  given_up?: number
}

export interface Topology {
  total_count: number
  bindings: Binding[]
  ends: End[]
  dead_letters_count: number
  /** from queues; without a routing key, messages keep their own */
  dead_letters: { source: string; destination: string; destination_type: End['kind']; routing_key: string | null }[]
}

/** Bindings lists what leads to a queue, or from and to an exchange. */
export function Bindings({ vhost, queue, exchange, may, actions }: { vhost: string; queue?: string; exchange?: string; may?: Access; actions: ComponentChildren }) {
  const around = usePoll<Topology>(path`brokerd/topology/${vhost}` + (queue !== undefined ? query({ queue }) : '?exchange=' + encodeURIComponent(exchange || 'amq.default')))
  const [doomed, doom] = useState<Binding>()
  const link = (kind: string, name: string) => <a href={to([kind + 's', vhost, name || 'amq.default'])}><Name>{name}</Name></a>
  return (
    <Card title="Bindings" actions={actions} id="bindings">
      <Wait of={around}>
        {({ bindings, ends, total_count }) => bindings.length === 0 ? (
          <p class="empty">{queue !== undefined ? 'Only the default exchange binding.' : 'No bindings: messages are unroutable, or go to the alternate exchange.'}</p>
        ) : (
          <>
            <table>
              <thead><tr>{queue === undefined && <th>To</th>}<th>From</th><th>Routing key</th><th>Arguments</th><th class="number">{queue === undefined ? 'Destination rate in' : 'Exchange rate in'}</th><th></th></tr></thead>
              <tbody>
                {bindings.map(b => {
                  const far = ends.find(e => queue === undefined ? e.kind === b.destination_type && e.name === b.destination : e.kind === 'exchange' && e.name === b.source)
                  const stored = far?.type !== 'mqtt' // otherwise it stands for subscriptions of clean sessions
                  return (
                    <tr key={b.source + '\0' + b.destination + b.destination_type + '\0' + b.properties_key}>
                      {queue === undefined && <td data-label="To">{stored ? link(b.destination_type, b.destination) : <Name>{b.destination}</Name>}</td>}
                      <td data-label="From">{link('exchange', b.source)}</td>
                      <td data-label="Routing key"><Name none="–">{b.routing_key}</Name><OwnerBadge of={b} /></td>
                      <td data-label="Arguments"><Arguments of={b.arguments} /></td>
                      <td data-label="Rate" class="number">{rate(far?.in)}</td>
                      <td class="number">{(may?.write || may?.read) && b.source !== '' && stored && <button type="button" class="small" onClick={() => doom(b)}>Unbind</button>}</td>
                    </tr>
                  )
                })}
              </tbody>
            </table>
            {total_count > bindings.length && <p>These are the first {bindings.length} of {exact(total_count)}.</p>}
          </>
        )}
      </Wait>
      {doomed && (
        <Dialog title="Remove this binding?" label="Unbind" danger close={() => doom(undefined)} send={() =>
          call('DELETE', path`bindings/${vhost}/e/${doomed.source}/` + (doomed.destination_type === 'queue' ? 'q' : 'e') + path`/${doomed.destination}/${doomed.properties_key}`).then(() => tell('Binding removed.'))}>
          <p>Messages from <Name>{doomed.source}</Name> with the routing key <Name none="(none)">{doomed.routing_key}</Name> no longer reach <Name>{doomed.destination}</Name> this way.</p>
        </Dialog>
      )}
    </Card>
  )
}

/** Bind makes a binding from an exchange, or to a queue or exchange; the other end is asked for. */
export function Bind({ vhost, from, to, close }: { vhost: string; from?: string; to?: string; close: () => void }) {
  const { values: v, bind } = useFields({ from: from ?? '', to: to ?? '', kind: 'q', key: '', arguments: '' })
  return (
    <Dialog title="Add binding" label="Bind" close={close} send={async () => {
      await call('POST', path`bindings/${vhost}/e/${v.from}/` + v.kind + path`/${v.to}`, { routing_key: v.key, arguments: readJSON(v.arguments, 'Arguments') })
      tell('Binding added.')
    }}>
      {from === undefined && <Field label="From exchange" required autofocus {...bind('from')} />}
      {to === undefined && <Select label="Destination type" options={[['q', 'queue'], ['e', 'exchange']]} {...bind('kind')} />}
      {to === undefined && <Field label="Destination" required {...bind('to')} />}
      <Field label="Routing key" help="For topics * stands for one word and # for any number." {...bind('key')} />
      <TextArea label="Arguments" placeholder="{}" rows={2} help="For headers exchanges." {...bind('arguments')} />
    </Dialog>
  )
}
