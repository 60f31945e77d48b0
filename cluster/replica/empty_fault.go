//go:build fault_forget_empty

package replica

// forgetEmpty is a planted bug that the tests must find:
// a snapshot omits a stream without messages, whose offsets are then given again.
const forgetEmpty = true
