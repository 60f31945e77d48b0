package cluster

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// maxHeldReplies bounds the bytes of the direct replies for silent nodes. A link accepts that
	// much at once.
	maxHeldReplies = 8 << 20
	replyOverhead  = 512 // bytes
	// replyPoll is how often held replies check whether their node is back.
	replyPoll = 100 * time.Millisecond
)

// heldReplies are the direct replies that wait for silent nodes.
type heldReplies struct {
	mu     sync.Mutex
	byNode map[string][]*peerv1.Notice // each list has a goroutine in releaseReplies
	bytes  int
}

// holdReply takes a reply if its node is awaited, or earlier ones still wait for it.
func (b *Broker) holdReply(node string, n *peerv1.Notice) (taken bool) {
	if !b.cluster.InOutage() {
		return false
	}
	h := &b.replies
	h.mu.Lock()
	defer h.mu.Unlock()
	first, size := h.byNode[node] == nil, proto.Size(n)+replyOverhead
	if first && !b.cluster.Awaits(node) {
		return false
	}
	if h.bytes+size > maxHeldReplies || first && !b.tasks.Spawn(func() { b.releaseReplies(node) }) {
		b.leaders.NoteDropped(1)
		return true
	}
	if h.byNode == nil {
		h.byNode = make(map[string][]*peerv1.Notice)
	}
	h.byNode[node], h.bytes = append(h.byNode[node], n), h.bytes+size
	return true
}

// releaseReplies sends or drops the replies for a node once that is no longer awaited.
func (b *Broker) releaseReplies(node string) {
	for waits := true; waits; {
		waits = tasks.Sleep(b.tasks.Staying(), replyPoll) && b.cluster.Awaits(node)
	}
	h := &b.replies
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range h.byNode[node] {
		if h.bytes -= proto.Size(n) + replyOverhead; !b.cluster.Notify(node, n) {
			b.leaders.NoteDropped(1)
		}
	}
	delete(h.byNode, node)
}
