import { useEffect, useRef, useState } from 'preact/hooks'
import { call, notFound } from './api'
import { interval, usual } from './refresh'

export interface Polled<T> {
  data?: T
  error?: Error
  /** data answers the previous path */
  stale?: boolean
}

/**
 * usePoll asks for a path again and again while the page can be seen, and at once when the path changes or something was changed here. null asks
 * for nothing.
 */
export function usePoll<T>(path: string | null, every = usual): Polled<T> {
  const [state, set] = useState<{ path: string | null; data?: T; error?: Error }>({ path })
  const latest = useRef(path)
  latest.current = path
  useEffect(() => {
    if (path === null) return
    const end = new AbortController()
    let timer = 0
    let asked = false
    const schedule = () => {
      clearTimeout(timer)
      if (!end.signal.aborted && every && interval) timer = setTimeout(load, interval > usual ? Math.max(every, interval) : every)
    }
    const load = async () => {
      clearTimeout(timer)
      if (!document.hidden) {
        asked = true
        try {
          const data = await call<T>('GET', path, undefined, end.signal)
          if (latest.current === path) set({ path, data })
        } catch (error) {
          if (end.signal.aborted) return
          set(old => ({ path, data: old.path === path && !notFound(error) ? old.data : undefined, error: error as Error }))
        }
      }
      schedule()
    }
    const seen = () => (interval || !asked) && load()
    load()
    document.addEventListener('visibilitychange', seen)
    addEventListener('changed', load)
    addEventListener('interval', schedule)
    return () => {
      end.abort()
      clearTimeout(timer)
      document.removeEventListener('visibilitychange', seen)
      removeEventListener('changed', load)
      removeEventListener('interval', schedule)
    }
  }, [path, every])
  const stale = state.path !== path
  return { data: !stale || sameList(state.path, path) ? state.data : undefined, error: stale ? undefined : state.error, stale }
}

/** sameList says whether two paths differ in their parameters alone: then what is there stays until the new answer comes. */
function sameList(a: string | null, b: string | null): boolean {
  return a !== null && b !== null && a.split('?')[0] === b.split('?')[0]
}
