import { createContext } from 'preact'
import { useContext } from 'preact/hooks'

/** Role is what a cluster is in its pair. */
export type Role = 'none' | 'primary' | 'yielding' | 'standby' | 'promoting' | 'superseded'

/** Session is who is logged in, and in which virtual hosts there is something that he may configure, write to or read. */
export interface Session {
  name: string
  tags: string[]
  vhosts: { name: string; configure: boolean; write: boolean; read: boolean }[]
  cluster: string
  cluster_role?: Role
  node: string
  version: string
  exchange_types: { name: string }[]
}

export const SessionContext = createContext<Session>(null!)

export function useSession() {
  const s = useContext(SessionContext)
  const administrator = s.tags.includes('administrator')
  return {
    ...s,
    administrator,
    monitor: administrator || s.tags.includes('monitoring'),
    policymaker: administrator || s.tags.includes('policymaker'),
    may: (what: 'configure' | 'write' | 'read') => s.vhosts.filter(v => v[what]).map(v => v.name),
  }
}
