import { useState } from 'preact/hooks'
import { path } from '../api'
import { usePoll } from '../poll'
import { to } from '../route'
import { Badge, Card, Field, Name, Notice, Select, Table, useFields, Wait } from '../ui'

interface Client {
  connected: boolean
  connection: string | null
  node: string | null
  queue: string | null
  subscriptions: { filter: string; qos: number; options?: string[] }[]
  unreachable_nodes: string[] | null
}

/** Device finds any MQTT client by its id. */
export function Device({ vhosts }: { vhosts: string[] }) {
  const { values: v, bind } = useFields({ vhost: vhosts[0], id: '' })
  const [asked, ask] = useState<typeof v>()
  const client = usePoll<Client>(asked ? path`brokerd/mqtt/clients/${asked.vhost}/${asked.id}` : null)
  return (
    <Card title="Find a client" id="device">
      <form class="tools" onSubmit={e => { e.preventDefault(); ask(v) }}>
        <Field label="Client id" required {...bind('id')} />
        {vhosts.length > 1 && <Select label="In" options={vhosts} {...bind('vhost')} />}
        <button class="primary">Show subscriptions</button>
      </form>
      {asked && (
        <Wait of={client}>
          {c => (
            <>
              {c.unreachable_nodes?.map(n => <Notice kind="warn" key={n}>Node <Name>{n}</Name> did not answer.</Notice>)}
              <p>
                <Badge kind={c.connected ? 'good' : 'info'}>{c.connected ? 'connected' : 'offline'}</Badge>{' '}
                {c.connection && <><a href={to(['connections', c.connection])}><Name>{c.connection}</Name></a> on <Name>{c.node!}</Name>, </>}
                {c.queue ? <a href={to(['queues', asked.vhost, c.queue])}>persistent session</a> : 'clean session'}
              </p>
              {c.subscriptions.length === 0 ? <p class="empty">No subscriptions.</p> : <Table rows={c.subscriptions} columns={[
                ['Filter', s => <Name>{s.filter}</Name>],
                ['Options', s => s.options?.join(', ') ?? '–'],
                ['QoS', s => s.qos, true],
              ]} />}
            </>
          )}
        </Wait>
      )}
    </Card>
  )
}
