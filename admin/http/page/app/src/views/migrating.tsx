// What other views say of a migration, because their counts leave out the messages at RabbitMQ.

import { count, plural } from '../format'
import { usePoll } from '../poll'
import { useSession } from '../session'
import { Notice } from '../ui'
import { type Migration, phaseOf } from './migration'

type Named = { vhost: string; name: string }

/** useMigration returns the migration while it is under way. Its queues are those with a problem, and then the longest at RabbitMQ. */
export function useMigration(queues = 1000): Migration | undefined {
  const { monitor } = useSession()
  const { data } = usePoll<Migration>(monitor ? 'brokerd/migration?max_queues=' + queues : null)
  return data && !['none', 'finished', 'aborted'].includes(data.phase) ? data : undefined
}

/** leftOf counts the messages at RabbitMQ, of one queue or of all; undefined is not known. */
function leftOf(m: Migration, queue?: Named): number | undefined {
  if (!m.surveyed || m.error) return undefined
  if (!queue) return m.left
  const listed = m.queues.find(q => q.vhost === queue.vhost && q.name === queue.name)
  return listed?.left ?? (m.queues.length < m.queue_count ? undefined : 0)
}

export function MigrationBanner({ of: m, queue }: { of?: Migration; queue?: Named }) {
  if (!m) return null
  const left = leftOf(m, queue)
  if (queue && left === 0) return null
  return (
    <Notice kind={m.error ? 'warn' : 'info'}>
      <strong>A migration is {phaseOf(m)}.</strong> The counts here leave out {left === undefined ? 'an unknown number of messages' : plural(left, 'message')}
      {queue && ' of this queue'} at RabbitMQ. <a href="#/migration">Open the migration</a>
    </Notice>
  )
}

/** AtRabbitMQ stands below a queue's count of ready messages. */
export function AtRabbitMQ({ of: m, queue }: { of?: Migration; queue: Named }) {
  const left = m && leftOf(m, queue)
  return left ? <div><small>+{count(left)} at RabbitMQ</small></div> : null
}
