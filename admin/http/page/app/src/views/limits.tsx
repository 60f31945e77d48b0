import { call, path } from '../api'
import { bytes, count } from '../format'
import { usePoll } from '../poll'
import { Badge, Card, Dialog, Field, Name, tell, useFields, Wait } from '../ui'

/** Limits are by name; what is not there is not limited. */
export type Limits = Record<string, number>

/** Limited is a user or virtual host with its limits, and the use of those that are quotas. */
export interface Limited {
  value: Limits
  usage?: Record<string, { used: number; reached: boolean }>
}

const rates = [['max-publish-rate', 'messages a second'], ['max-publish-bytes-rate', 'a second']] as const

/** what can be limited, with the words for it */
const kinds = {
  vhost: [['max-connections', 'connections'], ['max-queues', 'queues'], ...rates, ['max-stored-bytes', 'stored']],
  user: [['max-connections', 'connections'], ['max-channels', 'channels'], ...rates],
} as const

type Of = { kind: keyof typeof kinds; name: string }

/** LimitsText shows a line for each limit. */
export function LimitsText({ kind, of }: { kind: keyof typeof kinds; of?: Limited }) {
  const set = kinds[kind].filter(([key]) => of?.value[key] !== undefined)
  if (!of || !set.length) return <span class="quiet">none</span>
  return <>{set.map(([key, what]) => {
    const amount = key.includes('bytes') ? bytes : count
    const use = of.usage?.[key]
    return <div key={key}>{use && `${amount(use.used)} of `}{amount(of.value[key])} {what} {use?.reached && <Badge kind="warn">reached</Badge>}</div>
  })}</>
}

/** LimitsCard shows the limits of one user or virtual host. */
export function LimitsCard({ kind, name, edit }: Of & { edit: (limits: Limits) => void }) {
  const polled = usePoll<Limited[]>(path`${kind}-limits/${name}`)
  return (
    <Card title="Limits" actions={polled.data && <button type="button" onClick={() => edit(polled.data![0]?.value ?? {})}>Set limits</button>}>
      <Wait of={polled}>{([found]) => <LimitsText kind={kind} of={found} />}</Wait>
    </Card>
  )
}

/** EditLimits asks for new limits. */
export function EditLimits({ kind, name, limits, close }: Of & { limits: Limits; close: () => void }) {
  const { values: v, bind } = useFields<Record<string, string>>(Object.fromEntries(kinds[kind].map(([key]) => [key, String(limits[key] ?? '')])))
  return (
    <Dialog title={<>Limits of <Name>{name}</Name></>} label="Save" close={close} send={async () => {
      for (const [key] of kinds[kind]) {
        if (v[key] === String(limits[key] ?? '')) continue
        if (v[key] === '') await call('DELETE', path`${kind}-limits/${name}/${key}`)
        else await call('PUT', path`${kind}-limits/${name}/${key}`, { value: Number(v[key]) })
      }
      tell('Limits saved.')
    }}>
      <p class="wide">A lower limit closes and deletes nothing. Rates are per second in the whole cluster, and publishers above them wait. Leave a field empty for no limit.</p>
      {kinds[kind].map(([key]) => <Field key={key} label={key} type="number" min={0} {...bind(key)} />)}
    </Dialog>
  )
}
