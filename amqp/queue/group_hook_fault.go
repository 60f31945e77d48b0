//go:build fault_forget_holders

package queue

// forgetHolders is a planted bug that the tests must find: a delivery from an earlier engine does
// not block its group.
const forgetHolders = true
