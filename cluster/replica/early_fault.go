//go:build fault_commit_early

package replica

import "github.com/brokerd/brokerd/amqp/block"

// confirmEarly is a planted bug that the tests must find: operations complete before a majority has
// stored them.
func (p *proposer) confirmEarly(ops []*block.Op) bool {
	for _, op := range ops {
		finish(op, nil)
	}
	return true
}
