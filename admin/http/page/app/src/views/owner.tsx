import type { Column } from '../list'
import { Name } from '../ui'

/** Owned is an object that the definitions files of an owner may manage. */
export interface Owned {
  brokerd_owner?: string
}

export const Owner = ({ of }: { of: Owned }) => <Name none="–">{of.brokerd_owner}</Name>

export const ownerColumn: Column<Owned> = { title: 'Owner', field: 'brokerd_owner', extra: true, fixed: true, show: o => <Owner of={o} /> }

/** OwnerFact is an entry in a list of facts, for an object that has an owner. */
export const OwnerFact = ({ of }: { of: Owned }) => (of.brokerd_owner ? <div><dt>Owner</dt><dd><Owner of={of} /></dd></div> : null)

/** OwnerBadge marks a row in a table whose columns cannot be chosen. */
export const OwnerBadge = ({ of }: { of: Owned }) =>
  of.brokerd_owner ? <> <span class="badge info" title="managed by the definitions files of this owner"><Owner of={of} /></span></> : null
