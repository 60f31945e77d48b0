import { useState } from 'preact/hooks'
import { call, path } from '../api'
import { usePoll } from '../poll'
import { useSession } from '../session'
import { Card, Dialog, Field, Name, Select, tell, useFields, Wait } from '../ui'
import { type Owned, OwnerBadge } from './owner'

interface TopicPermission extends Owned {
  vhost: string
  exchange: string
  write: string
  read: string
}

/** TopicPermissions shows which routing keys a user may use with topic exchanges. */
export function TopicPermissions({ user }: { user: string }) {
  const polled = usePoll<TopicPermission[]>(path`users/${user}/topic-permissions`)
  const [edited, edit] = useState<Partial<TopicPermission>>()
  return (
    <Card title="Topic permissions" actions={<button type="button" onClick={() => edit({})}>Set topic permission</button>}>
      <Wait of={polled}>
        {all => all.length === 0 ? <p class="quiet">No topic permissions: all routing keys are allowed.</p> : (
          <table>
            <thead><tr><th>Virtual host</th><th>Exchange</th><th>Write regexp</th><th>Read regexp</th><th></th></tr></thead>
            <tbody>
              {all.map(p => (
                <tr key={p.vhost + '\0' + p.exchange}>
                  <td data-label="Virtual host"><Name>{p.vhost}</Name></td>
                  <td data-label="Exchange"><Name none="all">{p.exchange}</Name><OwnerBadge of={p} /></td>
                  {(['write', 'read'] as const).map(k => (
                    <td key={k} data-label={k === 'write' ? 'Write regexp' : 'Read regexp'}>{p[k] ? <code><bdi>{p[k]}</bdi></code> : <span class="quiet">nothing</span>}</td>
                  ))}
                  <td class="number">
                    <button type="button" class="small" onClick={() => edit(p)}>Edit</button>{' '}
                    <button type="button" class="small" onClick={() => call('DELETE', path`topic-permissions/${p.vhost}/${user}/${p.exchange}`)
                      .then(() => tell('Topic permission cleared.'), e => tell(e.message))}>Clear</button>
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        )}
      </Wait>
      {edited && <Restrict user={user} permission={edited} close={() => edit(undefined)} />}
    </Card>
  )
}

function Restrict({ user, permission, close }: { user: string; permission: Partial<TopicPermission>; close: () => void }) {
  const { vhosts } = useSession()
  const known = permission.exchange !== undefined
  const { values: v, bind } = useFields({
    vhost: permission.vhost ?? vhosts[0].name, exchange: permission.exchange ?? 'amq.topic', write: permission.write ?? '.*', read: permission.read ?? '.*',
  })
  return (
    <Dialog title={<>Topic permission of <Name>{user}</Name></>} label="Save" close={close}
      send={() => call('PUT', path`topic-permissions/${v.vhost}/${user}`, { exchange: v.exchange, write: v.write, read: v.read }).then(() => tell('Topic permission set.'))}>
      {!known && <Select label="Virtual host" options={vhosts.map(h => h.name)} {...bind('vhost')} />}
      <Field label="Topic exchange" required readOnly={known} {...bind('exchange')} />
      <p class="wide">Regular expressions for routing keys: <code>^orders\.</code> matches those that begin with orders. The words <code>{'{username}'}</code> and <code>{'{vhost}'}</code> stand for these names.</p>
      <Field label="Write regexp" {...bind('write')} />
      <Field label="Read regexp" {...bind('read')} />
    </Dialog>
  )
}
