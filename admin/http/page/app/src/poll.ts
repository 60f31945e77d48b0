import { useEffect, useRef, useState } from 'preact/hooks'
import { call, Refusal } from './api'

export interface Polled<T> {
  data?: T
  error?: Error
}

/**
 * usePoll asks for a path again and again while the page can be seen, and at once when the path changes or something was changed here. null asks
 * for nothing.
 */
export function usePoll<T>(path: string | null, every = 5000): Polled<T> {
  const [state, set] = useState<{ path: string | null; data?: T; error?: Error }>({ path })
  const latest = useRef(path)
  latest.current = path
  useEffect(() => {
    if (path === null) return
    const end = new AbortController()
    let timer = 0
    const load = async () => {
      clearTimeout(timer)
      if (!document.hidden) {
        try {
          const data = await call<T>('GET', path, undefined, end.signal)
          if (latest.current === path) set({ path, data })
        } catch (error) {
          if (end.signal.aborted) return
          set(old => ({ path, data: old.path === path && !(error instanceof Refusal && error.status === 404) ? old.data : undefined, error: error as Error }))
        }
      }
      if (!end.signal.aborted && every) timer = setTimeout(load, every)
    }
    const seen = () => document.hidden || load()
    load()
    document.addEventListener('visibilitychange', seen)
    addEventListener('changed', seen)
    return () => {
      end.abort()
      clearTimeout(timer)
      document.removeEventListener('visibilitychange', seen)
      removeEventListener('changed', seen)
    }
  }, [path, every])
  return { data: state.path === path || sameList(state.path, path) ? state.data : undefined, error: state.path === path ? state.error : undefined }
}

/** sameList says whether two paths differ in their parameters alone: then what is there stays until the new answer comes. */
function sameList(a: string | null, b: string | null): boolean {
  return a !== null && b !== null && a.split('?')[0] === b.split('?')[0]
}
