//go:build !fault_trust_tail

package replica

// trustTail is for a bug that is planted on purpose (see the build tag).
const trustTail = false
