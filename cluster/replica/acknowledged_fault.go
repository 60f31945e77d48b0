//go:build fault_drop_acknowledged

package replica

// dropAcknowledged is a planted bug that the tests must find:
// a member that receives a snapshot drops blocks of streams that it has acknowledged.
const dropAcknowledged = true
