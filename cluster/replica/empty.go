//go:build !fault_forget_empty

package replica

// forgetEmpty enables a planted bug (see the build tag).
const forgetEmpty = false
