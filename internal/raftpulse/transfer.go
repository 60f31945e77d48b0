package raftpulse

import (
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Transferring is called before the lead is given to another member, and done after. The group takes nothing meanwhile, and Raft waits for a member that
// hangs as long as its timeouts say.
func (p *Pulse) Transferring() (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transfers++
	p.use(p.usual)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.transfers--
	}
}

// forgetTransfer tells r that no transfer of the lead is under way.
//
// hashicorp/raft 1.7.3 may believe for ever that one is, and then refuses all entries whenever the member leads. A transfer asks the sender to the
// successor to hurry, through a channel with room for one request, and waits for room without an end. If an earlier transfer has left its request there and
// the member loses the lead, that sender is gone. Nothing that is exported resets the mark. It only keeps new entries from delaying a transfer, so it
// does no harm to reset it too early.
func forgetTransfer(r *raft.Raft) {
	mark := reflect.ValueOf(r).Elem().FieldByName("leaderState").FieldByName("leadershipTransferInProgress")
	atomic.StoreInt32((*int32)(mark.Addr().UnsafePointer()), 0)
}
