package peer

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// The message of a no-ack get has left its queue when it enters the link. Each such call therefore has
// a ticket, under which the leader keeps the message until a receipt covers it. A call whose answer is
// lost is repeated with the same ticket.

const (
	// receiptDelay lets calls share a receipt, and so bounds what the leader keeps.
	receiptDelay = 10 * time.Millisecond
	// repeatTime is how soon after a failure, or after a new link, a get counts as a repetition.
	repeatTime = 3 * time.Second
	// ticketAge is how long receipts leave out a lost ticket. The leader has counted it by then.
	ticketAge = time.Hour
)

// tickets are those that this node has given to another.
type tickets struct {
	mu   sync.Mutex
	last uint64 // 0 before the first
	open map[uint64]ticket
	lost map[uint64][]uint64 // by queue, oldest first
	owed bool                // a receipt is scheduled
}

// ticket is a call without an answer.
type ticket struct {
	queue  uint64
	failed time.Time // zero while it is in flight
}

// take returns the ticket for a get on a link that came up at linked.
func (t *tickets) take(id uint64, linked time.Time) (number uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == 0 { // above those of an earlier run
		t.last, t.open, t.lost = uint64(time.Now().UnixNano()), make(map[uint64]ticket), make(map[uint64][]uint64)
	}
	list := slices.DeleteFunc(t.lost[id], func(n uint64) bool {
		return min(time.Since(linked), time.Since(t.open[n].failed)) > repeatTime
	})
	if len(list) > 0 {
		number, t.lost[id] = list[0], list[1:]
	} else {
		delete(t.lost, id)
		t.last++
		number = t.last
	}
	t.open[number] = ticket{queue: id}
	return number
}

// returnTicket ends a call. r is nil if it has failed.
func (k *connector) returnTicket(number uint64, r *peerv1.Reply) {
	t := &k.tickets
	t.mu.Lock()
	defer t.mu.Unlock()
	if id := t.open[number].queue; r == nil || r.Failure == peerv1.Failure_FAILURE_UNAVAILABLE {
		t.open[number], t.lost[id] = ticket{id, time.Now()}, append(t.lost[id], number)
		return
	}
	if delete(t.open, number); r.Piece != nil && !t.owed {
		t.owed = true
		time.AfterFunc(receiptDelay, k.sendReceipt)
	}
}

// sendReceipt tells the node which of its answers have arrived. Each new link repeats that.
func (k *connector) sendReceipt() {
	t := &k.tickets
	t.mu.Lock()
	defer t.mu.Unlock()
	t.owed = false
	for number, o := range t.open {
		if !o.failed.IsZero() && time.Since(o.failed) > ticketAge {
			delete(t.open, number)
			delete(t.lost, o.queue)
		}
	}
	if s := k.current.Load(); s != nil && t.last > 0 {
		s.notify(&peerv1.Notice{GetReceipt: &peerv1.GetReceipt{Last: t.last, Except: slices.Sorted(maps.Keys(t.open))}})
	}
}

// answers are the messages that a leader keeps for the tickets of other nodes.
type answers struct {
	mu       sync.Mutex
	byTicket map[answerKey]*answer
}

type answerKey struct {
	node   string
	ticket uint64
}

type answer struct {
	piece     queue.Piece
	remaining int
	from      queue.Handle
	expiry    *time.Timer
}

// find returns what engine h has answered before, or nil. The answer of an earlier engine is left to
// expire, because its successor may deliver the same message.
func (as *answers) find(key answerKey, h queue.Handle) *answer {
	as.mu.Lock()
	defer as.mu.Unlock()
	if a := as.byTicket[key]; a != nil && a.from == h {
		return a
	}
	delete(as.byTicket, key)
	return nil
}

// keepAnswer holds a until its receipt, and reports it as unreceived if none comes.
func (v *Service) keepAnswer(key answerKey, a *answer) {
	as := &v.answers
	as.mu.Lock()
	defer as.mu.Unlock()
	as.byTicket[key] = a
	a.expiry = time.AfterFunc(v.opts.ReturnTimeout, func() {
		as.mu.Lock()
		if as.byTicket[key] == a {
			delete(as.byTicket, key)
		}
		if as.mu.Unlock(); v.opts.OnUnreceived != nil && v.ctx.Err() == nil {
			v.opts.OnUnreceived(a.from.ID(), 1)
		}
	})
}

// arrived handles a receipt of a node.
func (as *answers) arrived(node string, r *peerv1.GetReceipt) {
	as.mu.Lock()
	defer as.mu.Unlock()
	maps.DeleteFunc(as.byTicket, func(key answerKey, a *answer) bool {
		_, open := slices.BinarySearch(r.Except, key.ticket)
		return key.node == node && key.ticket <= r.Last && !open && a.expiry.Stop()
	})
}
