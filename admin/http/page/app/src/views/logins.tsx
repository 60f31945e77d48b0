import { useState } from 'preact/hooks'
import { call } from '../api'
import { useSession } from '../session'
import { Time } from '../time'
import { Badge, Card, explain, Field, Name, Notice, Select, Table, useFields } from '../ui'

interface Explanation {
  accepted: boolean
  cause: string
  user: string
  backend: string
  tags: string[]
  expires?: number
  rights: string[]
  steps: { backend: string; text: string }[]
  checks: { operation: string; allowed: boolean }[]
}

export function LoginsView({ vhost }: { vhost: string }) {
  const vhosts = useSession().vhosts.map(v => v.name)
  const { values: v, bind } = useFields({ name: '', secret: '', vhost: vhost || vhosts[0] || '', queue: '', exchange: '', routing_key: '' })
  const [result, set] = useState<Explanation | Error>()
  const [busy, setBusy] = useState(false)
  const send = (e: Event) => {
    e.preventDefault()
    setBusy(true)
    call<Explanation>('POST', 'brokerd/logins/explain', v).then(set, set).finally(() => setBusy(false))
  }
  return (
    <>
      <h1>Logins</h1>
      <Card title="Explain a login">
        <p class="quiet">Give a token, a user name, or a name and a password. A queue, exchange or routing key is optional.</p>
        <form class="tools" onSubmit={send}>
          <Field label="User name" {...bind('name')} />
          <Field label="Password or token" type="password" autocomplete="new-password" {...bind('secret')} />
          <Select label="In virtual host" options={vhosts} {...bind('vhost')} />
          <Field label="Queue" {...bind('queue')} />
          <Field label="Exchange" {...bind('exchange')} />
          <Field label="Routing key" {...bind('routing_key')} />
          <button class="primary" disabled={busy || !(v.name || v.secret)}>Explain</button>
        </form>
      </Card>
      {result instanceof Error ? <Notice kind="bad">{explain(result)}</Notice> : result && <Explained x={result} />}
    </>
  )
}

function Explained({ x }: { x: Explanation }) {
  return (
    <>
      {x.accepted ? (
        <Card title={<><Badge kind="good">accepted</Badge> <Name>{x.user}</Name> by {x.backend}</>}>
          <p>Tags: <Name none="none">{x.tags.join(', ')}</Name>.{x.expires && <> Expires <Time at={x.expires} />.</>}</p>
          {x.rights.length > 0 && <pre tabIndex={0}>{x.rights.join('\n')}</pre>}
          {x.checks.map(k => <p key={k.operation}><Badge kind={k.allowed ? 'good' : 'bad'}>{k.allowed ? 'may' : 'may not'}</Badge> <Name>{k.operation}</Name></p>)}
        </Card>
      ) : <Notice kind="bad"><Name>{x.cause}</Name></Notice>}
      <Card title="Steps">
        <Table rows={x.steps} columns={[['Backend', s => s.backend], ['Step', s => <Name>{s.text}</Name>]]} />
      </Card>
    </>
  )
}
