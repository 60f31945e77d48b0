// Which view is open stands behind the # of the address, so that it can be kept, sent and gone back to.

import { useLayoutEffect, useState } from 'preact/hooks'

export interface Route {
  path: string[]
  query: URLSearchParams
}

function read(): Route {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?')
  const decode = (s: string) => {
    try {
      return decodeURIComponent(s)
    } catch {
      return s
    }
  }
  return { path: path.split('/').filter((s, i) => s || i).map(decode), query: new URLSearchParams(query) }
}

/** to returns the address of a view. */
export function to(path: string[], query: Record<string, string | number | boolean | undefined> = {}): string {
  const all = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) if (value !== undefined && value !== '' && value !== false) all.set(name, String(value))
  return '#/' + path.map(encodeURIComponent).join('/') + (all.size ? '?' + all : '')
}

export function go(address: string, replace = false) {
  if (replace) history.replaceState(null, '', address)
  else history.pushState(null, '', address)
  dispatchEvent(new PopStateEvent('popstate'))
}

/** useRoute follows popstate, which comes with the click. By the time of hashchange, the old view could have taken input. */
export function useRoute(): Route {
  const [route, set] = useState(read)
  useLayoutEffect(() => {
    const change = () => set(read())
    addEventListener('popstate', change)
    return () => removeEventListener('popstate', change)
  }, [])
  return route
}
