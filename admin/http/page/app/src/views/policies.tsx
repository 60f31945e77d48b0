import { useEffect, useState } from 'preact/hooks'
import { call, path } from '../api'
import { count } from '../format'
import { type Column, List } from '../list'
import { usePoll } from '../poll'
import { go, to, useRoute } from '../route'
import { useSession } from '../session'
import { Arguments, Card, Dialog, explain, Field, Name, Notice, readJSON, Select, tell, useFields } from '../ui'
import { DryRun, EffectList, type Effects } from './effects'
import { KeyForm } from './keyform'
import { type Owned, ownerColumn } from './owner'

interface Policy extends Owned {
  vhost: string
  name: string
  pattern: string
  'apply-to': string
  priority: number
  definition: Record<string, unknown>
}

/** routes of the two kinds of policies */
type Kind = 'policies' | 'operator-policies'

export function PoliciesView({ vhost }: { vhost: string }) {
  const { policymaker, vhosts } = useSession()
  const { query: asked } = useRoute()
  const queue = asked.get('queue') // that is to have a limit
  const [edited, edit] = useState<Partial<Policy> | undefined>(queue === null ? undefined : {
    vhost: asked.get('vhost') ?? '', pattern: `^${queue.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')}$`, 'apply-to': 'queues', definition: { 'max-length': 10000 },
  })
  const columns: Column<Policy>[] = [
    { title: 'Name', field: 'name', show: p => <Name>{p.name}</Name> },
    { title: 'Virtual host', field: 'vhost', show: p => <Name>{p.vhost}</Name> },
    { title: 'Pattern', field: 'pattern', show: p => <code><bdi>{p.pattern}</bdi></code> },
    { title: 'Apply to', field: 'apply-to', show: p => p['apply-to'] },
    { title: 'Priority', field: 'priority', number: true, show: p => p.priority },
    { title: 'Definition', field: 'definition', fixed: true, show: p => <Arguments settings of={p.definition} /> },
    ownerColumn,
  ]
  const [doomed, doom] = useState<Policy>()
  const change: Column<Policy> = { title: 'Actions', field: 'change', fixed: true, show: p => <Change edit={() => edit(p)} doom={() => doom(p)} /> }
  return (
    <>
      <h1>Policies</h1>
      <p class="intro">A policy gives settings to all queues and exchanges whose names match, at once and without declaring them again.</p>
      <List name="policies" path={vhost ? path`policies/${vhost}` : 'policies'} columns={policymaker ? [...columns, change] : columns}
        rowKey={p => p.vhost + '\0' + p.name} empty="No policies."
        actions={policymaker && vhosts.length > 0 && <button type="button" class="primary" onClick={() => edit({ vhost })}>Add a policy</button>} />
      <OperatorPolicies vhost={vhost} />
      {edited && <Edit kind="policies" policy={edited} close={() => {
        edit(undefined)
        if (queue !== null) go(to(['policies']), true)
      }} />}
      {doomed && <Delete kind="policies" policy={doomed} close={() => doom(undefined)} />}
    </>
  )
}

const Change = ({ edit, doom }: { edit: () => void; doom: () => void }) => (
  <>
    <button type="button" class="small" onClick={edit}>Edit</button> <button type="button" class="small" onClick={doom}>Delete</button>
  </>
)

function Delete({ kind, policy: p, close }: { kind: Kind; policy: Policy; close: () => void }) {
  return (
    <Dialog title="Delete this policy?" label="Delete" danger close={close}
      send={() => call('DELETE', kind + path`/${p.vhost}/${p.name}`).then(() => tell('Policy deleted.'))}>
      <p><Name>{p.name}</Name> will no longer apply to the queues and exchanges that match <code><bdi>{p.pattern}</bdi></code>.</p>
      <DryRun route={'brokerd/' + kind + path`/${p.vhost}/${p.name}/preview-delete`} />
    </Dialog>
  )
}

/** OperatorPolicies shows the limits that administrators have set for what others may choose. Others see them only if there are any. */
function OperatorPolicies({ vhost }: { vhost: string }) {
  const { administrator } = useSession()
  const { data = [] } = usePoll<Policy[]>(vhost ? path`operator-policies/${vhost}` : 'operator-policies', 30_000)
  const [edited, edit] = useState<Partial<Policy>>()
  const [doomed, doom] = useState<Policy>()
  if (!data.length && !administrator) return null
  return (
    <Card title="Operator policies" actions={administrator && <button type="button" onClick={() => edit({ vhost, 'apply-to': 'queues' })}>Add an operator policy</button>}>
      <p class="intro">They limit what policies and arguments may set: of two lengths, for example, the lower one applies. Only administrators set them.</p>
      {edited && <Edit kind="operator-policies" policy={edited} close={() => edit(undefined)} />}
      {doomed && <Delete kind="operator-policies" policy={doomed} close={() => doom(undefined)} />}
      {data.length > 0 && <table>
        <thead><tr><th>Name</th><th>Virtual host</th><th>Pattern</th><th>Definition</th>{administrator && <th>Actions</th>}</tr></thead>
        <tbody>
          {data.map(p => (
            <tr key={p.vhost + '\0' + p.name}>
              <td data-label="Name"><Name>{p.name}</Name></td>
              <td data-label="Virtual host"><Name>{p.vhost}</Name></td>
              <td data-label="Pattern"><code><bdi>{p.pattern}</bdi></code></td>
              <td data-label="Definition"><Arguments settings of={p.definition} /></td>
              {administrator && <td data-label="Actions"><Change edit={() => edit(p)} doom={() => doom(p)} /></td>}
            </tr>
          ))}
        </tbody>
      </table>}
    </Card>
  )
}

interface Preview {
  applies_to: number
  effects: Effects
}

function Edit({ kind, policy, close }: { kind: Kind; policy: Partial<Policy>; close: () => void }) {
  const operator = kind === 'operator-policies'
  const { vhosts } = useSession()
  const { values: v, bind, set } = useFields({
    vhost: policy.vhost || vhosts[0].name, name: policy.name ?? '', pattern: policy.pattern ?? '', applyTo: policy['apply-to'] ?? 'all',
    priority: String(policy.priority ?? 0), definition: JSON.stringify(policy.definition ?? {}, null, 1),
  })
  const body = () => ({ pattern: v.pattern, 'apply-to': v.applyTo, priority: Number(v.priority), definition: readJSON(v.definition, 'Definition') })
  const [preview, show] = useState<Preview | string>()
  useEffect(() => {
    const end = new AbortController()
    const timer = setTimeout(async () => {
      try {
        if (v.definition.replace(/\s/g, '') === '{}') show(undefined)
        else show(await call<Preview>('POST', 'brokerd/' + kind + path`/${v.vhost}/${v.name || 'new'}/preview?effects=true`, body(), end.signal))
      } catch (e) {
        if (!end.signal.aborted) show(explain(e as Error))
      }
    }, 300)
    return () => {
      end.abort()
      clearTimeout(timer)
    }
  }, [v])
  return (
    <Dialog title={(policy.name ? 'Update ' : 'Add ') + (operator ? 'an operator policy' : 'a policy')} label="Save" close={close}
      send={() => call('PUT', kind + path`/${v.vhost}/${v.name}`, body()).then(() => tell('Policy saved.'))}>
      {!policy.name && vhosts.length > 1 && <Select label="Virtual host" options={vhosts.map(h => h.name)} {...bind('vhost')} />}
      <Field label="Name" required readOnly={!!policy.name} autofocus={!policy.name} {...bind('name')} />
      <Field label="Pattern" help={<>A regular expression: <code>^orders\.</code> matches names that begin with orders.</>} required {...bind('pattern')} />
      <div class="beside">
        <Select label="Apply to" options={operator ? ['queues', 'classic_queues', 'quorum_queues'] : ['all', 'queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges']} {...bind('applyTo')} />
        <Field label="Priority" type="number" help="If several match, the highest priority applies." {...bind('priority')} />
      </div>
      <KeyForm label="Definition" json={v.definition} change={definition => set({ ...v, definition })} offers={key => (operator ? !!key.operator : !key.argument)} />
      <div class="wide preview" aria-live="polite">
        {typeof preview === 'string' ? <Notice kind="warn">{preview}</Notice> : preview && (
          <>
            <p><strong>It applies to {count(preview.applies_to)}</strong> queues and exchanges.</p>
            <EffectList of={preview.effects} />
          </>
        )}
      </div>
    </Dialog>
  )
}
