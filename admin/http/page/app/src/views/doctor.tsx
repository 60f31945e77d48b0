import { count } from '../format'
import { usePoll } from '../poll'
import { to } from '../route'
import { useSession } from '../session'
import { Badge, Name, Notice, Wait } from '../ui'
import { Changes } from '../why'
import { Support } from './support'

interface Finding {
  check: string
  severity: 'critical' | 'warning' | 'info'
  finding: string
  evidence: string
  remedy: string
  changes?: string[]
  node: string
  vhost: string
  object: string
}

const kinds = { critical: 'bad', warning: 'warn', info: 'info' } as const

/** place returns the view where a finding can be seen to, if there is one. */
function place(f: Finding): [string, string] | undefined {
  switch (f.check) {
    case 'unbounded_queues':
    case 'queues_without_consumers':
    case 'unacknowledged_growth':
    case 'failing_consumers':
    case 'full_queues':
    case 'paused_queues':
    case 'rate_limited_queues':
    case 'waiting_dead_letters':
    case 'expired_leases':
    case 'consumer_timeouts':
    case 'slow_consumers':
    case 'hung_consumers':
    case 'blocked_groups':
    case 'looping_messages':
    case 'missing_dead_letter_exchange':
      return f.vhost && f.object ? [to(['queues', f.vhost, f.object]), 'Open the queue'] : ['#/queues', 'Open the queues']
    case 'merged_policies':
    case 'without_effect':
      return ['#/policies', 'Open the policies']
    case 'stuck_links':
    case 'disabled_links':
    case 'federation':
      if (f.vhost === 'brokerd-parked' && f.object) return [to(['queues', f.vhost, f.object]), 'Open the queue']
      return f.finding.startsWith('shovel') ? ['#/shovels', 'Open the shovels'] : ['#/federation', 'Open federation']
    case 'default_user':
      return ['#/users', 'Open the users']
    case 'unroutable_messages':
      return [to(['losses'], { vhost: f.vhost }), 'See what was lost']
    case 'lost_messages':
      return [to(['losses'], { vhost: f.vhost }), 'Restore or accept the loss']
    case 'trial':
      return ['#/migration', 'Open the trial']
    case 'migration':
      return ['#/migration', 'Open the migration']
    case 'standby':
      return ['#/overview', 'Open the overview']
    case 'quotas':
      return f.vhost ? ['#/vhosts', 'Open the virtual hosts'] : [to(['users', f.object]), 'Open the user']
    case 'unlimited_prefetch':
    case 'memory_budget':
    case 'held_publishers':
    case 'connection_churn':
    case 'leaked_channels':
    case 'leaked_connections':
    case 'failing_clients':
      return ['#/connections', 'Open the connections']
    case 'alarms':
    case 'fitness':
    case 'crashes':
    case 'maintenance':
    case 'nodes':
      return ['#/cluster', 'Open the cluster']
  }
}

/** Heading adds the virtual host, unless the finding names it. */
function Heading({ of: f }: { of: Finding }) {
  const named = f.finding.includes(`host '${f.vhost}'`)
  return <><bdi>{f.finding.replace(/^./, first => first.toUpperCase())}</bdi>{f.vhost && !named && <> (vhost <Name>{f.vhost}</Name>)</>}</>
}

/** stopping are the checks for what stops or loses messages, and does not show in a queue's figures. */
const stopping = ['stuck_links', 'quotas', 'held_publishers', 'memory_budget', 'store', 'missing_dead_letter_exchange', 'stream_lag', 'mqtt_store']

/** Stoppages shows their first findings, for the overview. */
export function Stoppages() {
  const { data } = usePoll<{ findings: Finding[]; total_count: number }>('brokerd/doctor?' + stopping.map(c => 'check=' + c).join('&'), 10000)
  if (!data) return null
  const shown = data.findings.slice(0, 5)
  return (
    <div class="stoppages">
      {shown.map((f, i) => {
        const [href, label] = place(f) ?? ['#/doctor', 'Open the doctor']
        return <Notice kind={kinds[f.severity]} key={i}><strong><Heading of={f} /></strong>: <bdi>{f.evidence}</bdi>. <a href={href}>{label}</a></Notice>
      })}
      {data.total_count > shown.length && <p><a href="#/doctor">{count(data.total_count - shown.length)} more</a></p>}
    </div>
  )
}

export function DoctorView() {
  const { policymaker } = useSession()
  const result = usePoll<{ findings: Finding[]; total_count: number; checks: string[]; unreachable_nodes: string[] | null }>('brokerd/doctor', 15000)
  return (
    <>
      <h1>Doctor</h1>
      <Support />
      <Wait of={result}>
        {r => (
          <>
            {r.unreachable_nodes?.map(n => <Notice kind="bad" key={n}>Node <Name>{n}</Name> is unreachable, and was not checked.</Notice>)}
            {r.findings.length === 0 && <Notice kind="good">{count(r.checks.length)} checks found nothing.</Notice>}
            <ul class="findings">
              {r.findings.map((f, i) => {
                const where = place(f)
                return (
                  <li class="card" key={i}>
                    <h2><Badge kind={kinds[f.severity]}>{f.severity}</Badge> <Heading of={f} />{f.node && <> <span class="quiet">on <Name>{f.node}</Name></span></>}</h2>
                    {f.evidence && <p class="quiet"><bdi>{f.evidence}</bdi></p>}
                    <Changes of={f.changes} />
                    <p><strong>What to do:</strong> <bdi>{f.remedy}</bdi></p>
                    <div class="actions">
                      {where && <a class="button" href={where[0]}>{where[1]}</a>}
                      {policymaker && f.check === 'unbounded_queues' && <a class="button" href={to(['policies'], { vhost: f.vhost, queue: f.object })}>Set a limit</a>}
                    </div>
                  </li>
                )
              })}
            </ul>
            {r.total_count > r.findings.length && <p>and {count(r.total_count - r.findings.length)} more</p>}
          </>
        )}
      </Wait>
    </>
  )
}
