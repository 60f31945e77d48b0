import { call, path } from '../api'
import { count } from '../format'
import { usePoll } from '../poll'
import { Card, Dialog, Field, Name, tell, useFields, Wait } from '../ui'

/** Limits are by name; what is not there is not limited. */
export type Limits = Record<string, number>

/** what can be limited, with the words for it */
const kinds = {
  vhost: [['max-connections', 'connections'], ['max-queues', 'queues']],
  user: [['max-connections', 'connections'], ['max-channels', 'channels']],
} as const

type Of = { kind: keyof typeof kinds; name: string }

/** LimitsText tells limits in a line. */
export function LimitsText({ kind, limits = {} }: { kind: keyof typeof kinds; limits?: Limits }) {
  const set = kinds[kind].filter(([key]) => limits[key] !== undefined)
  return set.length ? <>{set.map(([key, what]) => `${count(limits[key])} ${what}`).join(', ')}</> : <span class="quiet">none</span>
}

/** LimitsCard shows the limits of one user or virtual host. */
export function LimitsCard({ kind, name, edit }: Of & { edit: (limits: Limits) => void }) {
  const polled = usePoll<{ value: Limits }[]>(path`${kind}-limits/${name}`)
  return (
    <Card title="Limits" actions={polled.data && <button type="button" onClick={() => edit(polled.data![0]?.value ?? {})}>Set limits</button>}>
      <Wait of={polled}>{([found]) => <p><LimitsText kind={kind} limits={found?.value} /></p>}</Wait>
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
      <p class="wide">A lower limit closes and deletes nothing. Leave a field empty for no limit.</p>
      {kinds[kind].map(([key]) => <Field key={key} label={key} type="number" min={0} {...bind(key)} />)}
    </Dialog>
  )
}
