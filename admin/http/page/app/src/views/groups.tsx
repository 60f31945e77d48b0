import { useState } from 'preact/hooks'
import { path } from '../api'
import { count, duration, plural } from '../format'
import { usePoll } from '../poll'
import { to } from '../route'
import { Card, Name, Notice, Table, Wait } from '../ui'

export interface Consumer {
  consumer_tag: string
  prefetch_count: number
  ack_time_ms?: number
  oldest_unacknowledged_ms?: number
  ack_lease?: number
  expired_leases?: number
  ack_required: boolean
  activity_status: string
  /** of the connection */
  user_provided_name?: string
  channel_details: { connection_name: string; name: string; user: string }
}

interface Group {
  key: string
  messages_ready: number
  messages_unacknowledged: number
  messages_delayed: number
  age_ms: number
  consumer_tag: string
}

interface Report {
  group_by: string
  groups: number
  ungrouped: number
  partial: boolean
  index_full: boolean
  largest: Group[]
  oldest: Group[]
}

/** Groups asks seldom, because the broker reads the backlog for each answer. */
export function Groups({ vhost, queue, consumers }: { vhost: string; queue: string; consumers: Consumer[] }) {
  const report = usePoll<Report>(path`brokerd/queues/${vhost}/${queue}/groups`, 30_000)
  const [order, sort] = useState<'largest' | 'oldest'>('largest')
  const other = order === 'largest' ? 'oldest' : 'largest'
  const holder = (g: Group) => {
    const found = consumers.filter(c => c.consumer_tag === g.consumer_tag)
    const tag = <Name none={g.messages_unacknowledged ? 'unknown' : '–'}>{g.consumer_tag}</Name>
    return found.length === 1 ? <a href={to(['connections', found[0].channel_details.connection_name])}>{tag}</a> : tag
  }
  return (
    <Card title="Message groups" actions={<button type="button" onClick={() => sort(other)}>Show {other}</button>}>
      <Wait of={report}>
        {r => (
          <>
            {r.index_full && <Notice kind="warn">So many messages are blocked that other groups wait too.</Notice>}
            <p>
              {plural(r.groups, 'group')} by <Name>{r.group_by}</Name>, {order} first.
              {r.ungrouped > 0 && ` ${plural(r.ungrouped, 'message')} without a key.`}
              {r.partial && ' The queue is too large to count exactly, so these are lower bounds.'}
            </p>
            {r.groups > 0 && <Table rows={r[order]} columns={[
              ['Key', g => <Name>{g.key}</Name>],
              ['Held by', holder],
              ['Ready', g => count(g.messages_ready), true],
              ['Unacked', g => count(g.messages_unacknowledged), true],
              ['Delayed', g => count(g.messages_delayed), true],
              ['Oldest message', g => duration(g.age_ms), true],
            ]} />}
          </>
        )}
      </Wait>
    </Card>
  )
}
