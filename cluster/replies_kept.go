package cluster

import (
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// A node numbers its direct replies to another, and keeps them until that one has sent a receipt. A new
// link repeats the rest, and the receiver skips the numbers that it has seen.

const (
	// maxKeptReplies bounds the bytes kept for one node; the oldest go first. A link accepts that much
	// at once.
	maxKeptReplies = 8 << 20
	replyOverhead  = 512 // bytes
	maxDoubts      = 1 << 18
	// replyPoll is the delay of a receipt, and how often kept replies check on their node.
	replyPoll = 50 * time.Millisecond
	// relinkTime is how long replies outlast a link to a node that is not awaited.
	relinkTime = 2 * time.Second
)

// replyLine is the state of the direct replies to and from one other node.
type replyLine struct {
	b    *Broker
	node string

	mu      sync.Mutex
	kept    []*peerv1.DirectReply // numbered up to last
	bytes   int
	last    uint64
	sent    uint64   // the last number that the current link has taken
	doubts  [][]byte // the vhosts of the last forgotten replies, which lack a receipt
	watched bool     // watch runs

	run, seen uint64 // the last reply from the node
	owed      bool   // a receipt is scheduled
}

func (b *Broker) replyLine(node string) *replyLine {
	l, ok := b.replies.Load(node)
	if !ok {
		l, _ = b.replies.LoadOrStore(node, &replyLine{b: b, node: node})
	}
	return l.(*replyLine)
}

func replySize(r *peerv1.DirectReply) int { return replyOverhead + len(r.Record) + len(r.Tail) }

// present reports whether the node is reachable or awaited.
func (l *replyLine) present() bool {
	return l.b.cluster.Reachable(l.node) || l.b.cluster.Awaits(l.node)
}

// forgotten returns the number before that of the first kept reply. mu is held.
func (l *replyLine) forgotten() uint64 { return l.last - uint64(len(l.kept)) }

func (l *replyLine) send(r *peerv1.DirectReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last++
	r.Run, r.Number = l.b.replyRun, l.last
	l.kept, l.bytes = append(l.kept, r), l.bytes+replySize(r)
	for l.flush(); l.bytes > maxKeptReplies; {
		l.forget(l.forgotten() + 1)
	}
	if l.sent < l.forgotten() || len(l.doubts) > maxDoubts {
		l.writeOff()
	}
	l.watched = l.watched || l.b.tasks.Spawn(l.watch)
}

// flush gives the link what it takes. mu is held.
func (l *replyLine) flush() {
	for l.sent < l.last && l.b.cluster.Notify(l.node, &peerv1.Notice{Reply: l.kept[l.sent-l.forgotten()]}) {
		l.sent++
	}
}

// forget releases the replies up to a number. mu is held.
func (l *replyLine) forget(number uint64) {
	for len(l.kept) > 0 && l.kept[0].Number <= number {
		l.bytes, l.doubts = l.bytes-replySize(l.kept[0]), append(l.doubts, l.kept[0].Vhost)
		l.kept[0], l.kept = nil, l.kept[1:]
	}
}

// writeOff counts the forgotten replies without a receipt as dropped, and marks all kept ones as
// unsent. mu is held.
func (l *replyLine) writeOff() {
	for _, vhost := range l.doubts {
		l.b.records.dropReply(vhost)
	}
	l.sent, l.doubts = l.forgotten(), nil
}

// watch sends the kept replies, or drops them if their node is given up.
func (l *replyLine) watch() {
	for seen, more := time.Now(), true; more && tasks.Sleep(l.b.tasks.Staying(), replyPoll); {
		if l.present() {
			seen = time.Now()
		}
		l.mu.Lock()
		if l.flush(); time.Since(seen) > relinkTime {
			l.forget(l.last)
			l.writeOff()
		}
		more = len(l.kept) > 0
		l.watched = more
		l.mu.Unlock()
	}
}

// linked follows the link to the node. Its loss is reported before the next one takes anything.
func (l *replyLine) linked(up bool) {
	if up {
		l.sendReceipt()
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writeOff()
}

// arrived handles a receipt.
func (l *replyLine) arrived(r *peerv1.ReplyReceipt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := r.GetNumber(); r.GetRun() == l.b.replyRun && n <= l.last {
		l.forget(n)
		l.doubts, l.sent = l.doubts[max(len(l.doubts)-int(l.forgotten()-n), 0):], max(l.sent, n)
	}
}

// admit reports whether a numbered reply from the node is new.
func (l *replyLine) admit(r *peerv1.DirectReply) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.owed {
		l.owed = true
		time.AfterFunc(replyPoll, l.sendReceipt)
	}
	if r.Run == l.run && r.Number <= l.seen {
		return false
	}
	l.run, l.seen = r.Run, r.Number
	return true
}

func (l *replyLine) sendReceipt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.owed = false; l.seen > 0 {
		l.b.cluster.Notify(l.node, &peerv1.Notice{ReplyReceipt: &peerv1.ReplyReceipt{Run: l.run, Number: l.seen}})
	}
}
