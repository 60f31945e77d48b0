//go:build !fault_forget_ids

package mqtt

// forgetIDs is the hook for a planted bug (see the build tag).
const forgetIDs = false
