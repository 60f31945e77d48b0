import { useEffect, useState } from 'preact/hooks'
import { call, type LoginAnswer, setLateCookies } from './api'
import type { Session } from './session'
import { explain, Field, Notice, useFields } from './ui'

interface Ways {
  providers: { id: string; label: string }[]
  passwords: boolean
}

/** viewKept remembers the view that was asked for while the browser is at the provider. */
const viewKept = 'view after sign-on'

function reasonOf(error: Error, failed: string): string {
  if (error.message === 'Not management user') return 'Not a management user: this page needs the tag management.'
  return error.message === 'Login failed' ? failed : explain(error)
}

/** finishSignOn logs in with the provider's answer in the address, if there is one. */
export async function finishSignOn() {
  const query = location.search.slice(1)
  if (!new URLSearchParams(query).has('state')) return
  history.replaceState(null, '', location.pathname + (sessionStorage.getItem(viewKept) ?? ''))
  await call<LoginAnswer>('PUT', 'brokerd/sign-on', { query }).then(setLateCookies).catch(e => {
    throw new Error(reasonOf(e, "Sign-on failed. The node's log has the cause."))
  })
}

/** logOut ends the session. It returns true if the browser is leaving to end the provider's too. */
export async function logOut(): Promise<boolean> {
  const answer = await call<{ url: string } | undefined>('DELETE', 'brokerd/session').catch(() => undefined)
  if (answer?.url) location.assign(answer.url)
  return Boolean(answer?.url)
}

export function Login({ start, reason }: { start: (s: Session) => void; reason: string }) {
  const { values: v, bind } = useFields({ user: '', password: '' })
  const [ways, setWays] = useState<Ways>()
  const [error, setError] = useState(reason)
  const [busy, setBusy] = useState(false)
  useEffect(() => {
    call<Ways>('GET', 'brokerd/sign-on').then(setWays, () => setWays({ providers: [], passwords: true }))
  }, [])
  const send = (e: Event) => {
    e.preventDefault()
    setBusy(true)
    call<Session>('POST', 'brokerd/session', v).then(start, e => {
      setError(reasonOf(e, 'Login failed: wrong username or password, or the user can only log in via localhost.'))
      setBusy(false)
    })
  }
  const signOn = (provider: string) => {
    sessionStorage.setItem(viewKept, location.hash)
    call<{ url: string }>('POST', 'brokerd/sign-on', { provider, page: new URL('.', location.href).href })
      .then(answer => location.assign(answer.url), e => setError(explain(e)))
  }
  if (!ways) return null
  return (
    <main class="login">
      <form class="card" onSubmit={send}>
        <h1><img src="icon.svg" alt="" width="32" height="32" /> brokerd</h1>
        {ways.providers.map(p => (
          <button type="button" class="primary" key={p.id} onClick={() => signOn(p.id)}>Single sign-on{ways.providers.length > 1 && ': ' + p.label}</button>
        ))}
        {ways.passwords && <Field label="Username" autocomplete="username" autofocus required {...bind('user')} />}
        {ways.passwords && <Field label="Password" type="password" autocomplete="current-password" required {...bind('password')} />}
        {error && <Notice kind="bad">{error}</Notice>}
        {ways.passwords && <button class={ways.providers.length ? '' : 'primary'} disabled={busy}>Log in</button>}
      </form>
    </main>
  )
}
