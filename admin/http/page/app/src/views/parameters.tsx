import { useState } from 'preact/hooks'
import { call, path } from '../api'
import { usePoll } from '../poll'
import { useSession } from '../session'
import { Card, Dialog, Field, Name, Select, Table, TextArea, tell, useFields, Wait } from '../ui'
import { type Owned, OwnerBadge } from './owner'

/** Parameter is a runtime parameter. A global one has neither component nor virtual host. */
export interface Parameter extends Owned {
  component?: string
  vhost?: string
  name: string
  value: unknown
}

const components = ['vhost-limits', 'shovel', 'federation-upstream', 'federation-upstream-set']

export const route = (p: Omit<Parameter, 'value'>) => (p.component ? path`parameters/${p.component}/${p.vhost!}/${p.name}` : path`global-parameters/${p.name}`)

/** value shows the value of a parameter without the passwords in its URIs. */
export const value = (p: Parameter) => <code><bdi>{JSON.stringify(p.value).replace(/(:\/\/[^:/@"]*:)[^"]*@/g, '$1[redacted]@')}</bdi></code>

export function ParametersView({ vhost }: { vhost: string }) {
  const { administrator, vhosts } = useSession()
  const scoped = usePoll<Parameter[]>('parameters')
  const global = usePoll<Parameter[]>('global-parameters')
  const [edited, edit] = useState<Parameter>()
  const [doomed, doom] = useState<Parameter>()
  const actions = (p: Parameter) => (p.component || (administrator && p.name !== 'internal_cluster_id')) && (
    <>
      <button type="button" class="small" onClick={() => edit(p)}>Edit</button> <button type="button" class="small" onClick={() => doom(p)}>Delete</button>
    </>
  )
  return (
    <>
      <h1>Parameters</h1>
      <Card title="Virtual host parameters" actions={vhosts.length > 0 && (
        <button type="button" onClick={() => edit({ component: components[0], vhost: vhost || vhosts[0].name, name: '', value: {} })}>Add a parameter</button>)}>
        <Wait of={{ ...scoped, data: scoped.data?.filter(p => !vhost || p.vhost === vhost) }}>
          {rows => rows.length === 0 ? <p class="empty">No parameters.</p> : <Table rows={rows} columns={[
            ['Name', p => <><Name>{p.name}</Name><OwnerBadge of={p} /></>],
            ['Virtual host', p => <Name>{p.vhost}</Name>],
            ['Component', p => <Name>{p.component}</Name>],
            ['Value', value],
            ['Actions', actions, true],
          ]} />}
        </Wait>
      </Card>
      <Card title="Global parameters" actions={administrator && <button type="button" onClick={() => edit({ name: '', value: {} })}>Add a global parameter</button>}>
        <Wait of={global}>{rows => <Table rows={rows} columns={[['Name', p => <><Name>{p.name}</Name><OwnerBadge of={p} /></>], ['Value', value], ['Actions', actions, true]]} />}</Wait>
      </Card>
      {edited && <Edit parameter={edited} close={() => edit(undefined)} />}
      {doomed && (
        <Dialog title="Delete this parameter?" label="Delete" danger close={() => doom(undefined)} send={() => call('DELETE', route(doomed)).then(() => tell('Parameter deleted.'))}>
          <p><Name>{doomed.name}</Name>: {value(doomed)}</p>
        </Dialog>
      )}
    </>
  )
}

function Edit({ parameter: p, close }: { parameter: Parameter; close: () => void }) {
  const { vhosts } = useSession()
  const { values: v, bind } = useFields({ component: p.component ?? '', vhost: p.vhost ?? '', name: p.name, value: JSON.stringify(p.value, null, 1) })
  return (
    <Dialog title={p.name ? 'Update a parameter' : 'Add a parameter'} label="Save" close={close} send={async () => {
      await call('PUT', route(v), { value: JSON.parse(v.value) })
      tell('Parameter saved.')
      dispatchEvent(new Event('session')) // the name of the cluster is a parameter
    }}>
      {p.component && !p.name && (
        <>
          <Select label="Virtual host" options={vhosts.map(h => h.name)} {...bind('vhost')} />
          <Select label="Component" options={components} {...bind('component')} />
        </>
      )}
      <Field label="Name" required readOnly={!!p.name} {...bind('name')} />
      <TextArea label="Value" required rows={6} help="JSON. A string needs quotes." {...bind('value')} />
    </Dialog>
  )
}
