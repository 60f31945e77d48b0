// Requests to the node that serves this page. The header tells it that they come from here, and the cookie who asks.

/** Refusal is an answer that is not what was asked for; its message is the reason that the node gives. */
export class Refusal extends Error {
  /** code is the member "error" of the answer, such as page_out_of_range. */
  constructor(readonly status: number, reason: string, readonly code?: string) {
    super(reason)
  }
}

export const notFound = (error: unknown) => error instanceof Refusal && error.status === 404

/** path`queues/${vhost}/${name}` encodes names, whatever is in them. The default exchange has no name, and paths cannot have none. */
export function path(parts: TemplateStringsArray, ...names: string[]): string {
  return parts.reduce((all, part, i) => all + encodeURIComponent(names[i - 1] || 'amq.default') + part)
}

let loggedOut = () => {}

/** onLogout sets what is done when the session is over. */
export function onLogout(f: () => void) {
  loggedOut = f
}

/** LoginAnswer is the answer to a sign-on or a renewal. Proxies limit the head of a response, so large tokens take further requests. */
export interface LoginAnswer {
  cookies?: { name: string; value: string }[]
}

export async function setLateCookies(login: LoginAnswer) {
  for (const cookie of login.cookies ?? []) await send('PUT', 'brokerd/session/cookie', cookie)
}

let renewal: Promise<Response> | undefined

/** renew replaces the session's token. A refresh token may work only once, so requests and tabs take turns. */
function renew(): Promise<Response> {
  const put = async () => {
    const answer = await send('PUT', 'brokerd/session')
    if (answer.status === 200) await setLateCookies(await answer.clone().json())
    return answer
  }
  const inTurn = async () => (navigator.locks ? navigator.locks.request('session', put) : put()) // plain HTTP has no locks
  return (renewal ??= inTurn().finally(() => { renewal = undefined }))
}

/** ask sends a request, and again after a renewal if the session's token has ended. */
export async function ask(...request: Parameters<typeof send>): Promise<Response> {
  const answer = await send(...request)
  if (answer.status !== 401 || await answer.clone().text()) return answer
  const renewed = await renew()
  return renewed.ok ? send(...request) : renewed.status === 503 ? renewed.clone() : answer
}

let slashProbe: Promise<boolean> | undefined

/** slashesArrive finds out once whether "%2F" reaches the node. Some proxies decode or refuse it, and this route then does not match. */
function slashesArrive(): Promise<boolean> {
  return (slashProbe ??= fetch('api/aliveness-test/%2F', { method: 'OPTIONS' }).then(answer => answer.ok && answer.headers.has('Allow'), () => false))
}

/** withTildes writes the escapes of a path in a form that no proxy touches. The query stays as it is. */
function withTildes(path: string): string {
  return path.replace(/^[^?]*/, names => names.replace(/~/g, '~7E').replace(/%(2F|5C|25|3F|23|3B)/g, '~$1'))
}

/** send sends a request. A Blob goes unchanged, which keeps integers that JavaScript would round. */
async function send(method: string, path: string, body?: unknown, signal?: AbortSignal, headers?: Record<string, string>): Promise<Response> {
  const escaped = withTildes(path) !== path && !await slashesArrive()
  return fetch('api/' + (escaped ? withTildes(path) : path), {
    method,
    signal,
    headers: {
      'X-Brokerd-Page': '1',
      'X-Brokerd-Base': location.origin + new URL('.', location.href).pathname, // a proxy may hide it from the node
      ...(escaped ? { 'X-Brokerd-Escape': '~' } : {}),
      ...(body === undefined ? {} : { 'Content-Type': 'application/json' }),
      ...headers,
    },
    body: body === undefined || body instanceof Blob ? body : JSON.stringify(body),
  })
}

/** call sends a request and returns the answer, undefined if it is empty. It throws a Refusal. */
export async function call<T = void>(...request: Parameters<typeof ask>): Promise<T> {
  const text = await (await accepted(...request)).text()
  return (text ? JSON.parse(text) : undefined) as T
}

/** accepted sends a request and returns the response unread. It throws a Refusal. */
export async function accepted(...request: Parameters<typeof ask>): Promise<Response> {
  const [method, path] = request
  const answer = await ask(...request)
  if (answer.ok) {
    if (method !== 'GET') dispatchEvent(new Event('changed')) // so that lists show it at once
    return answer
  }
  const text = await answer.text()
  let reason = text || answer.statusText
  let code: string | undefined
  try {
    const problem = JSON.parse(text)
    reason = problem.reason ?? reason
    code = problem.error
  } catch {
    // what is no JSON is shown as it is
  }
  if (answer.status === 401 && !text && path !== 'brokerd/session') loggedOut()
  throw new Refusal(answer.status, reason, code)
}

/** warningsOf returns the quoted texts of the Warning headers. */
export function warningsOf(answer: Response): string[] {
  return (answer.headers.get('Warning')?.match(/"(\\.|[^"\\])*"/g) ?? []).map(quoted => {
    try {
      return JSON.parse(quoted)
    } catch {
      return quoted // it has an escape that JSON lacks
    }
  })
}

/** query makes the end of a path; empty values are left out. */
export function query(values: Record<string, string | number | boolean | undefined>): string {
  const all = new URLSearchParams()
  for (const [name, value] of Object.entries(values)) if (value !== undefined && value !== '' && value !== false) all.set(name, String(value))
  return all.size ? '?' + all : ''
}
