//go:build !fault_drop_acknowledged

package replica

// dropAcknowledged enables a planted bug (see the build tag).
const dropAcknowledged = false
