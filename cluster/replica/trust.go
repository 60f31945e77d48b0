//go:build !fault_trust_tail

package replica

// trustTail enables a planted bug (see the build tag).
const trustTail = false
