//go:build !fault_forget_holders

package queue

// forgetHolders is the hook for a planted bug (see the build tag).
const forgetHolders = false
