//go:build !fault_commit_early

package replica

import "github.com/brokerd/brokerd/amqp/block"

// confirmEarly is the hook for a planted bug (see the build tag). Here it does nothing.
func (p *proposer) confirmEarly([]*block.Op) bool { return false }
