// Changing the arguments of a queue or an exchange in place.

import { useEffect, useState } from 'preact/hooks'
import { call, path } from '../api'
import { count } from '../format'
import { Ago } from '../time'
import { Arguments, Badge, Card, Dialog, explain, Name, Notice, readJSON, Table, tell } from '../ui'
import { EffectList, type Effects } from './effects'
import { KeyForm } from './keyform'

type Values = Record<string, unknown>

interface Target { of: 'queues' | 'exchanges'; vhost: string; name: string }

const routeOf = (t: Target) => `brokerd/${t.of}/` + path`${t.vhost}/${t.name}/alter`

/** Former has the former arguments that are still accepted, and the clients that have declared them. */
export interface Former {
  arguments: Values[]
  declarers: (Record<'user' | 'host' | 'client_name' | 'protocol', string> & { arguments: Values; connected: boolean; count: number; last: number })[]
  unreachable_nodes: string[]
}

interface Plan { effects: Effects; warnings: string[]; fingerprint: string }

/** changeOf returns what an edit sets and removes. */
function changeOf(was: Values, json: string) {
  const is = readJSON(json, 'Arguments')
  return {
    set: Object.fromEntries(Object.entries(is).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(was[name]))),
    remove: Object.keys(was).filter(name => !(name in is)),
  }
}

/** typingPause is how long an edit must rest before its dry run is asked for. */
const typingPause = 400

/** Alter edits arguments. It sends only a change whose effects it has shown. */
export function Alter({ target, present, offers, close }: {
  target: Target
  present: Values
  offers: Parameters<typeof KeyForm>[0]['offers']
  close: () => void
}) {
  const [was] = useState(present) // the page goes on polling
  const [json, setJSON] = useState(JSON.stringify(was, null, 1))
  const [plan, setPlan] = useState<Plan | string>('')
  useEffect(() => {
    const end = new AbortController()
    const timer = setTimeout(async () => {
      try {
        const change = changeOf(was, json)
        if (Object.keys(change.set).length + change.remove.length === 0) return setPlan('Nothing is changed yet.')
        setPlan(await call<Plan>('POST', routeOf(target), { ...change, dry_run: true }, end.signal))
      } catch (e) {
        if (!end.signal.aborted) setPlan(explain(e as Error))
      }
    }, typingPause)
    return () => {
      clearTimeout(timer)
      end.abort()
    }
  }, [json])
  const edit = (to: string) => {
    setPlan('Checking what would change…')
    setJSON(to)
  }
  const ready = typeof plan === 'string' ? undefined : plan
  return (
    <Dialog title="Change the arguments" label="Change" disabled={!ready} danger={!!ready && ready.effects.discarded + ready.effects.uncounted > 0} close={close}
      send={() => call('POST', routeOf(target), { ...changeOf(was, json), fingerprint: ready?.fingerprint }).then(() => tell('Arguments changed.'))}>
      <p><Name>{target.name}</Name> stays in use. Clients may declare it with the new or the present arguments.</p>
      <KeyForm label="Arguments" json={json} change={edit} offers={offers} prefix={target.of === 'queues' ? 'x-' : ''} />
      <div class="wide preview" aria-live="polite">
        {typeof plan === 'string' ? <p>{plan}</p> : <>
          {plan.warnings.map(text => <Notice key={text} kind="warn">{text}</Notice>)}
          <EffectList of={plan.effects} />
        </>}
      </div>
    </Dialog>
  )
}

export function FormerArguments({ target, of, editable }: { target: Target; of?: Former; editable?: boolean }) {
  const [asking, ask] = useState(false)
  if (!of) return null
  const connected = of.declarers.some(d => d.connected)
  return (
    <Card title="Former arguments" id="former" actions={editable && <button type="button" onClick={() => ask(true)}>Stop accepting</button>}>
      <dl class="facts">
        {of.arguments.map((values, i) => <div key={i}><dt>Still accepted</dt><dd>{Object.keys(values).length ? <Arguments settings of={values} /> : 'a declaration without arguments'}</dd></div>)}
      </dl>
      {of.unreachable_nodes.length > 0 && <Notice kind="warn">The clients of {of.unreachable_nodes.join(', ')} are missing.</Notice>}
      {of.declarers.length === 0 ? <p class="empty">No client has declared them since the change.</p> : <Table rows={of.declarers} columns={[
        ['Client', d => <><Name>{[d.client_name, 'user ' + d.user, d.host].filter(Boolean).join(', ')}</Name> {d.connected && <Badge kind="warn">connected</Badge>}</>],
        ['Protocol', d => d.protocol],
        ['Arguments', d => <Arguments settings of={d.arguments} />],
        ['Times', d => count(d.count), true],
        ['Latest', d => <Ago at={d.last} />, true],
      ]} />}
      {asking && (
        <Dialog title="Stop accepting the former arguments?" label="Stop accepting" danger={connected} close={() => ask(false)}
          send={() => call('POST', routeOf(target), { forget_former: true }).then(() => tell('Only the present arguments are accepted.'))}>
          <p>A client that declares <Name>{target.name}</Name> with former arguments will be refused.</p>
          {connected && <Notice kind="warn">A client that has declared them is still connected.</Notice>}
        </Dialog>
      )}
    </Card>
  )
}
