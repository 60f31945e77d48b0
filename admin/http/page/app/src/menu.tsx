import { to } from './route'
import { useSession } from './session'

type Entry = [view: string, title: string, needs?: 'administrator' | 'monitor' | 'policymaker']

const groups: Record<string, Entry[]> = {
  '': [['overview', 'Overview'], ['doctor', 'Doctor', 'monitor'], ['cluster', 'Cluster', 'monitor']],
  Route: [['queues', 'Queues'], ['streams', 'Streams'], ['exchanges', 'Exchanges'], ['topology', 'Topology']],
  Connect: [['connections', 'Connections'], ['channels', 'Channels'], ['mqtt', 'MQTT'], ['shovels', 'Shovels', 'monitor'],
    ['federation', 'Federation', 'monitor'], ['migration', 'Migration', 'monitor']],
  Investigate: [['losses', 'Losses'], ['history', 'History'], ['trace', 'Trace', 'administrator'], ['audit', 'Audit', 'administrator'], ['logins', 'Logins', 'administrator']],
  Configure: [['policies', 'Policies'], ['parameters', 'Parameters', 'policymaker'], ['users', 'Users', 'administrator'],
    ['vhosts', 'Virtual hosts', 'administrator'], ['definitions', 'Definitions', 'administrator']],
}

/** Menu lists the user's views by task. Each group has a view that every user may see. */
export function Menu({ here }: { here: string }) {
  const session = useSession()
  return (
    <nav class="side" aria-label="Views">
      {Object.entries(groups).map(([task, entries]) => [
        task && <span class="task">{task}</span>,
        entries.map(([view, title, needs]) => (!needs || session[needs]) && <a href={to([view])} aria-current={here === view ? 'page' : undefined}>{title}</a>),
      ])}
      <small>{session.version}<br /><a href="api/index.html">HTTP API</a> · <a href="metrics">Metrics</a></small>
    </nav>
  )
}
