// The overview's list of what is wrong. The diagnoses of queues, the losses and the doctor overlap, so it gathers them by subject.

import { useContext } from 'preact/hooks'
import { CheckupContext, type Finding, warningsIn } from '../checkup'
import { count, plural } from '../format'
import type { Polled } from '../poll'
import { useSession } from '../session'
import { Card, explain, Name, Wait } from '../ui'
import { Growth, type Served, severity, whyText } from '../why'
import { LastDeparture } from './departures'
import { aboutQueue, addressOf, Heading } from './doctor'
import { type Loss, LossLine } from './losses'
import { PlaceName } from './undo'

export interface Attention {
  total_count: number
  items: Served[]
  down_count: number
  down: { vhost: string; name: string; type: string; node: string | null }[]
}

/** Trouble is all that is known of one queue, stream or exchange, or else the findings of one check. */
interface Trouble {
  kind: string
  vhost: string
  name: string
  flow?: Served
  losses: Loss[]
  findings: Finding[]
}

/** The overview has banners and panels for these checks, from fresher data. */
const bannered = ['nodes', 'alarms', 'fitness', 'slow_nodes', 'lost_messages']

/** These checks only repeat the diagnosis of a queue. */
const diagnosed = ['queues_without_consumers', 'slow_consumers', 'failing_consumers', 'full_queues', 'paused_queues', 'rate_limited_queues']

/** These checks add nothing to a queue that has a diagnosis. */
const implied = ['unbounded_queues', 'unacknowledged_growth', 'blocked_groups', 'expired_leases', 'waiting_dead_letters']

/** These checks warn of a risk, and not of harm that is being done. */
const risks = ['unbounded_queues', 'unlimited_prefetch', 'single_copy', 'default_user', 'stream_retention', 'quorum_copies', 'zones', 'without_effect']

/** failsAt says whether a finding is about a client whose error names the queue. */
const failsAt = (f: Finding, q: Served) => f.check === 'failing_clients' && f.vhost === q.vhost && f.evidence.includes(`queue '${q.name}'`)

/** gather returns the troubles, worst first. vhosts are those whose queues the diagnoses cover. */
function gather(a: Attention, losses: Loss[], findings: Finding[], vhosts: string[]): Trouble[] {
  const all = new Map<string, Trouble>()
  const of = (kind: string, vhost: string, name: string) => {
    const id = [kind, vhost, name].join('\0')
    if (!all.has(id)) all.set(id, { kind, vhost, name, losses: [], findings: [] })
    return all.get(id)!
  }
  const saidElsewhere = (f: Finding) => {
    if (f.check === 'quorum_majority') return a.down.some(q => q.type !== 'classic')
    if (f.check === 'unroutable_messages') return losses.some(l => l.vhost === f.vhost && l.reason === 'unroutable')
    if (implied.includes(f.check)) return a.items.some(q => q.vhost === f.vhost && q.name === f.object)
    return bannered.includes(f.check) || (diagnosed.includes(f.check) && vhosts.includes(f.vhost))
  }
  for (const f of findings.filter(f => !saidElsewhere(f))) {
    const queue = aboutQueue(f) ? f.object : a.items.find(q => failsAt(f, q))?.name
    const t = queue ? of('queue', f.vhost, queue) : of('check', '', f.check)
    t.findings.push(f)
  }
  for (const q of a.items) of('queue', q.vhost, q.name).flow = q
  for (const l of losses) of(l.kind, l.vhost, l.name).losses.push(l)
  return [...all.values()].sort((x, y) => rank(x) - rank(y))
}

const critical = (t: Trouble) => t.findings.some(f => f.severity === 'critical')

/** rank orders troubles by their harm. Those of one rank keep the node's order, which has causes before their symptoms. */
function rank(t: Trouble): number {
  const { flow: q } = t
  if (critical(t)) return 0
  if (q?.overflow) return 1
  if (t.losses.length > 0) return 2
  if (t.findings.some(f => !risks.includes(f.check))) return 3
  if (q && q.in + q.consumers + q.messages_dlx > 0) return 4
  return 5
}

/** firstRows leaves room for the totals and the charts on a laptop. */
const firstRows = 5

/** inquiredRows bounds the requests for the last consumers of single queues. */
const inquiredRows = 10

export function NeedsAttention({ of, losses, expanded, expand }: { of: Polled<Attention>; losses: Loss[]; expanded: boolean; expand: (all: boolean) => void }) {
  const { monitor, vhosts } = useSession()
  const checkup = useContext(CheckupContext)
  const warnings = warningsIn(checkup.data)
  const verdict = checkup.error ? explain(checkup.error) : checkup.data ? plural(warnings.length, 'warning') : 'checking …'
  return (
    <Card title="Needs attention" id="attention" actions={monitor && <small><a href="#/doctor">Doctor: {verdict}</a></small>}>
      <Wait of={of}>
        {a => {
          const all = gather(a, losses, warnings, vhosts.map(v => v.name))
          if (all.length === 0) return <p class="fine">None of the running queues.</p>
          const shown = expanded ? all : all.slice(0, firstRows)
          const more = all.length - shown.length + a.total_count - a.items.length
          return (
            <>
              <ol class="attention">{shown.map((t, i) => <Row key={[t.kind, t.vhost, t.name].join('\0')} of={t} inquire={i < inquiredRows} />)}</ol>
              {more > 0 && <button type="button" class="link" disabled={expanded} onClick={() => expand(true)}>{count(more)} more</button>}
              {expanded && <button type="button" class="link" onClick={() => expand(false)}>Show fewer</button>}
            </>
          )
        }}
      </Wait>
    </Card>
  )
}

function Row({ of: t, inquire }: { of: Trouble; inquire: boolean }) {
  const { flow: q, findings: [f, ...others] } = t
  const namesClient = ['lost_consumers', 'failing_clients', 'consumer_timeouts'].includes(f?.check)
  const bad = critical(t) || t.losses.length > 0 || (q && severity(q) === 'bad')
  return (
    <li class={bad ? 'bad' : 'warn'}>
      <span><Subject of={t} /></span>
      <div class="said">
        {q && <div><Growth of={q} /> · {count(q.messages_ready)} ready · {whyText(q)}</div>}
        {q && inquire && !namesClient && <LastDeparture of={q} />}
        {t.losses.length > 0 && <div><LossLine of={t.losses} /></div>}
        {f && (
          <div>
            <a href={addressOf(f)}><Heading of={f} /></a>{others.length > 0 && `, and ${plural(others.length, 'further finding')}`}
            {f.evidence && <>: <bdi>{f.evidence}</bdi></>}
          </div>
        )}
      </div>
    </li>
  )
}

function Subject({ of: t }: { of: Trouble }) {
  if (t.kind === 'check') return <span class="subject">{t.name.replaceAll('_', ' ').replace(/^./, first => first.toUpperCase())}</span>
  return <><span class="subject"><PlaceName of={t} /></span> <small>{t.kind !== 'queue' && t.kind} {t.vhost !== '/' && <>in <Name none="a deleted vhost">{t.vhost}</Name></>}</small></>
}
