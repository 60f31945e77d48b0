import { useState } from 'preact/hooks'
import { call, path } from '../api'
import { count } from '../format'
import { type Column, List } from '../list'
import { usePoll } from '../poll'
import { go, to } from '../route'
import { useSession } from '../session'
import { Badge, Card, Check, Dialog, Field, Name, Notice, Select, tell, useFields, Wait } from '../ui'
import { DryRun } from './effects'
import { EditLimits, type Limited, type Limits, LimitsCard, LimitsText } from './limits'
import { type Owned, OwnerBadge, ownerColumn } from './owner'
import { TopicPermissions } from './topics'

interface User extends Owned {
  name: string
  tags: string[]
  password_hash: string
  hashing_algorithm: string
}

interface Permission extends Owned {
  user: string
  vhost: string
  configure: string
  write: string
  read: string
}

const roles: [string, string][] = [
  ['', 'none: messaging only'],
  ['management', 'management: this page, for permitted virtual hosts'],
  ['policymaker', 'policymaker: also policies and parameters'],
  ['monitoring', 'monitoring: also all connections and nodes'],
  ['administrator', 'administrator: full access'],
]

const columns: Column<User>[] = [
  { title: 'Name', field: 'name', show: u => <a href={to(['users', u.name])}><Name>{u.name}</Name></a> },
  { title: 'Tags', field: 'tags', fixed: true, show: u => (u.tags.length ? u.tags.map(t => <Badge key={t}><bdi>{t}</bdi></Badge>) : <span class="quiet">none</span>) },
  { title: 'Has password', field: 'password_hash', fixed: true, show: u => (u.password_hash ? 'yes' : 'no') },
  ownerColumn,
]

export function UsersView() {
  const [creating, create] = useState(false)
  return (
    <>
      <h1>Users</h1>
      <List name="users" path="users" columns={columns} always={['name']} rowKey={u => u.name} empty="No users."
        actions={<button type="button" class="primary" onClick={() => create(true)}>Add a user</button>} />
      {creating && <Edit close={() => create(false)} />}
    </>
  )
}

function Edit({ user, close }: { user?: User; close: () => void }) {
  const known = user?.tags.find(t => roles.some(r => r[0] === t)) ?? ''
  const { values: v, bind } = useFields({ name: user?.name ?? '', password: '', tag: user ? known : 'management' })
  return (
    <Dialog title={user ? <>Edit <Name>{user.name}</Name></> : 'Add a user'} label="Save" close={close} send={async () => {
      const others = user?.tags.filter(t => t !== known) ?? []
      const secret = v.password || !user ? { password: v.password } : { password_hash: user.password_hash, hashing_algorithm: user.hashing_algorithm }
      await call('PUT', path`users/${v.name}`, { tags: [...others, v.tag].filter(Boolean), ...secret })
      tell('User saved.')
      go(to(['users', v.name]))
    }}>
      {!user && <Field label="Username" required autofocus {...bind('name')} />}
      <Field label={user ? 'New password' : 'Password'} type="password" autocomplete="new-password" required={!user} help={user && 'Leave it empty to keep the password.'} {...bind('password')} />
      <Select label="Tags" options={roles} {...bind('tag')} />
    </Dialog>
  )
}

export function UserView({ name }: { name: string }) {
  const own = useSession()
  const user = usePoll<User>(path`users/${name}`)
  const permissions = usePoll<Permission[]>(path`users/${name}/permissions`)
  const [question, ask] = useState('')
  const [edited, edit] = useState<Partial<Permission>>()
  const [limits, limit] = useState<Limits>()
  return (
    <>
      <p class="crumbs"><a href="#/users">Users</a></p>
      <h1><Name>{name}</Name></h1>
      {user.data && (
        <div class="actions">
          <button type="button" onClick={() => ask('edit')}>Edit</button>
          {name !== own.name && <button type="button" class="danger" onClick={() => ask('delete')}>Delete</button>}
        </div>
      )}
      <Wait of={user}>
        {u => <p>{u.tags.length ? u.tags.map(t => <Badge key={t}><bdi>{t}</bdi></Badge>) : 'No tags: this user cannot log in to this page.'}</p>}
      </Wait>
      <Card title="Permissions" actions={<button type="button" onClick={() => edit({})}>Set permission</button>}>
        <Wait of={permissions}>
          {all => all.length === 0 ? <Notice kind="warn">This user has no access to any virtual host.</Notice> : (
            <table>
              <thead><tr><th>Virtual host</th><th>Configure regexp</th><th>Write regexp</th><th>Read regexp</th><th></th></tr></thead>
              <tbody>
                {all.map(p => (
                  <tr key={p.vhost}>
                    <td data-label="Virtual host"><Name>{p.vhost}</Name><OwnerBadge of={p} /></td>
                    {(['configure', 'write', 'read'] as const).map(k => <td key={k} data-label={k}>{p[k] ? <code><bdi>{p[k]}</bdi></code> : <span class="quiet">nothing</span>}</td>)}
                    <td class="number">
                      <button type="button" class="small" onClick={() => edit(p)}>Edit</button>{' '}
                      <button type="button" class="small" onClick={() => call('DELETE', path`permissions/${p.vhost}/${name}`).then(() => tell('Permission cleared.'), e => tell(e.message))}>Clear</button>
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          )}
        </Wait>
      </Card>
      <TopicPermissions key={name} user={name} />
      <LimitsCard kind="user" name={name} edit={limit} />
      {limits && <EditLimits kind="user" name={name} limits={limits} close={() => limit(undefined)} />}
      {question === 'edit' && user.data && <Edit user={user.data} close={() => ask('')} />}
      {question === 'delete' && (
        <Dialog title="Delete this user?" label="Delete" danger close={() => ask('')} send={() => call('DELETE', path`users/${name}`).then(() => go('#/users'))}>
          <p><Name>{name}</Name> can no longer log in, and the user's connections are closed.</p>
        </Dialog>
      )}
      {edited && <Permit user={name} permission={edited} close={() => edit(undefined)} />}
    </>
  )
}

function Permit({ user, permission, close }: { user: string; permission: Partial<Permission>; close: () => void }) {
  const { vhosts } = useSession()
  const { values: v, bind } = useFields({ vhost: permission.vhost ?? vhosts[0].name, configure: permission.configure ?? '.*', write: permission.write ?? '.*', read: permission.read ?? '.*' })
  return (
    <Dialog title={<>Permission of <Name>{user}</Name></>} label="Save" close={close}
      send={() => call('PUT', path`permissions/${v.vhost}/${user}`, { configure: v.configure, write: v.write, read: v.read }).then(() => tell('Permission set.'))}>
      {permission.vhost === undefined && <Select label="Virtual host" options={vhosts.map(h => h.name)} {...bind('vhost')} />}
      <p class="wide">Regular expressions for the names of queues and exchanges; <code>.*</code> matches all, an empty one matches none.</p>
      <Field label="Configure regexp" {...bind('configure')} />
      <Field label="Write regexp" {...bind('write')} />
      <Field label="Read regexp" {...bind('read')} />
    </Dialog>
  )
}

interface VHost extends Owned {
  name: string
  description?: string
  messages_ready?: number
  messages_unacknowledged?: number
  tracing: boolean
}

export function VHostsView() {
  const [creating, create] = useState(false)
  const [doomed, doom] = useState<VHost>()
  const [limited, limit] = useState<string>()
  const { data: limits } = usePoll<(Limited & { vhost: string })[]>('vhost-limits')
  const limitsOf = (name: string) => limits?.find(l => l.vhost === name)
  const vhosts: Column<VHost>[] = [
    { title: 'Name', field: 'name', show: v => <Name>{v.name}</Name> },
    { title: 'Description', field: 'description', show: v => <Name none="–">{v.description}</Name> },
    { title: 'Ready', field: 'messages_ready', number: true, show: v => count(v.messages_ready) },
    { title: 'Unacked', field: 'messages_unacknowledged', number: true, show: v => count(v.messages_unacknowledged) },
    { title: 'Limits', field: 'limits', fixed: true, show: v => <LimitsText kind="vhost" of={limitsOf(v.name)} /> },
    ownerColumn,
    { title: 'Actions', field: 'change', fixed: true, show: v => (
      <>
        <button type="button" class="small" disabled={!limits} onClick={() => limit(v.name)}>Limits</button>{' '}
        <button type="button" class="small" onClick={() => doom(v)}>Delete</button>
      </>
    ) },
  ]
  return (
    <>
      <h1>Virtual hosts</h1>
      <p class="intro">Each has queues, exchanges and permissions of its own. A client uses one.</p>
      <List name="vhosts" path="vhosts" columns={vhosts} always={['name']} rowKey={v => v.name} empty="No virtual hosts."
        actions={<button type="button" class="primary" onClick={() => create(true)}>Add a new virtual host</button>} />
      {creating && <NewVHost close={() => create(false)} />}
      {limited !== undefined && <EditLimits kind="vhost" name={limited} limits={limitsOf(limited)?.value ?? {}} close={() => limit(undefined)} />}
      {doomed && <DeleteVHost name={doomed.name} close={() => doom(undefined)} />}
    </>
  )
}

function NewVHost({ close }: { close: () => void }) {
  const { values: v, bind } = useFields({ name: '', description: '', tracing: false })
  return (
    <Dialog title="Add a new virtual host" label="Add virtual host" close={close}
      send={() => call('PUT', path`vhosts/${v.name}`, { description: v.description, tracing: v.tracing }).then(() => dispatchEvent(new Event('session')))}>
      <Field label="Name" required autofocus {...bind('name')} />
      <Field label="Description" {...bind('description')} />
      <Check label="Tracing (copies all messages to amq.rabbitmq.trace)" {...bind('tracing')} />
    </Dialog>
  )
}

function DeleteVHost({ name, close }: { name: string; close: () => void }) {
  const { values: v, bind } = useFields({ name: '' })
  return (
    <Dialog title="Delete this virtual host?" label="Delete" danger close={close} send={async () => {
      if (v.name !== name) throw new Error('The name does not match.')
      await call('DELETE', path`vhosts/${name}`)
      dispatchEvent(new Event('session'))
    }}>
      <p>All queues with their messages, exchanges and permissions in <Name>{name}</Name> will be deleted permanently, and its clients are disconnected. Undo keeps nothing of it.</p>
      <DryRun route={path`brokerd/removals/vhost/${name}/preview`} />
      <Field label="Type the name to confirm" {...bind('name')} />
    </Dialog>
  )
}
