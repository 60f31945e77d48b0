import { path } from '../api'
import { count } from '../format'
import { usePoll } from '../poll'
import { Card, Name, Table, Wait } from '../ui'

interface Link {
  link_name: string
  source_address?: string
  target_address?: string
  filter?: { name: string }[]
  credit: number
  delivery_count: number
}

interface Session {
  channel_number: number
  incoming_links: Link[]
  outgoing_links: Link[]
}

const shown = 200

/** Sessions lists the links of a connection of AMQP 1.0. */
export function Sessions({ of }: { of: string }) {
  const sessions = usePoll<Session[]>(path`connections/${of}/sessions`)
  return (
    <Card title="Links">
      <Wait of={sessions}>
        {all => {
          const links = all.flatMap(s => [...s.incoming_links, ...s.outgoing_links].map(l => ({ ...l, channel: s.channel_number })))
          return links.length === 0 ? <p class="empty">No links.</p> : (
            <>
              <Table rows={links.slice(0, shown)} columns={[
                ['Name', l => <Name none="">{l.link_name}</Name>],
                ['Channel', l => l.channel],
                ['Role', l => (l.source_address === undefined ? 'sender' : 'receiver')],
                ['Address', l => <Name none="(none)">{l.source_address ?? l.target_address}</Name>],
                ['Filters', l => l.filter?.map(f => f.name).join(', ')],
                ['Credit', l => count(l.credit), true],
                ['Delivery count', l => count(l.delivery_count), true],
              ]} />
              {links.length > shown && <p class="empty">And {count(links.length - shown)} more.</p>}
            </>
          )
        }}
      </Wait>
    </Card>
  )
}
