//go:build fault_trust_tail

package replica

// trustTail is a bug that is planted on purpose, which the tests must find: a member that has lost
// the end of its journal votes and leads as if it had not.
const trustTail = true
