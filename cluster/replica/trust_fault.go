//go:build fault_trust_tail

package replica

// trustTail is a planted bug that the tests must find: a member that has lost the end of its
// journal still votes and leads.
const trustTail = true
