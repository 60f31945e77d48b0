package frontend

import (
	"cmp"
	"context"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
)

// Receipt says what became of a message that was published without a connection.
type Receipt struct {
	Routed    bool // a queue got it
	Confirmed bool // all its queues have accepted it
	// Err is a *wire.Error, ErrBlocked, or that of the context, after which it may still arrive.
	Err error
}

// Publish is PublishAll for one message.
func (s *Server) Publish(ctx context.Context, access *cluster.Access, user *auth.Identity, vhost string, m Message) (routed, confirmed bool, err error) {
	r := s.PublishAll(ctx, access, user, vhost, m)[0]
	return r.Routed, r.Confirmed, r.Err
}

// PublishAll publishes messages of one operator in order, with all checks, and then waits for their
// confirms. It uses the caller's access and counts as no connection, so it also works on a drained
// or full node.
func (s *Server) PublishAll(ctx context.Context, access *cluster.Access, user *auth.Identity, vhost string, list ...Message) []Receipt {
	call := &directCall{ctx: ctx}
	if s.alarm.Load() != nil {
		call.err = ErrBlocked
	}
	return s.publish(call, access, user, vhost, list...)
}

func (s *Server) publish(call *directCall, access *cluster.Access, user *auth.Identity, vhost string, list ...Message) []Receipt {
	if len(list) == 0 {
		return nil
	}
	l := s.newLocal(user, s.nextID.Add(1), "admin", "admin")
	l.c.VHost, l.c.Cluster, l.c.Access, l.c.operator = vhost, access, access, list[0].Operator
	l.c.ensurePublishBuffer().once = call
	p := l.c.newChannel(1, localClient{Local: l}).NewPublisher(noAnswers{})
	defer p.Close()
	p.SelectConfirm()
	done := make(chan *queue.Batch, len(list))
	p.complete = func(b *queue.Batch) { done <- b }

	receipts := make([]Receipt, len(list))
	var sent []*Receipt // by sequence number, less one
	for i, m := range list {
		r, returned := &receipts[i], p.stats.returned.Load()
		if m.Mandatory, r.Err = true, call.err; r.Err != nil {
			continue
		}
		if r.Err = p.publish(&m); r.Err == nil {
			r.Routed, sent = p.stats.returned.Load() == returned, append(sent, r) // a return flushes
		}
	}
	if p.flush(false); call.failed > 0 {
		for _, r := range sent[call.failed-1:] {
			*r = Receipt{Err: call.err}
		}
		sent = sent[:call.failed-1]
	}
	awaitConfirms(call.ctx, done, sent)
	if call.overdue != nil && len(sent) == 1 && sent[0].Err != nil {
		sent[0].Err = nil
		awaitConfirms(call.overdue(), done, sent)
	}

	t := Traffic{Counts: msgstat.Counts{msgstat.Published: uint64(len(sent))}}
	for _, r := range sent {
		if r.Confirmed {
			t.Counts[msgstat.Confirmed]++
		}
		if !r.Routed {
			t.Counts[msgstat.Dropped]++
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepTraffic(l.c.vhostIdentity(), t)
	return receipts
}

// awaitConfirms completes sent from the batches that arrive on done.
func awaitConfirms(ctx context.Context, done <-chan *queue.Batch, sent []*Receipt) {
	answered := make([]bool, len(sent))
	for open := len(sent); open > 0 && (len(done) > 0 || ctx.Err() == nil); {
		select {
		case b := <-done:
			if b.Last > uint64(len(sent)) {
				continue
			}
			for i := b.First - 1; i < b.Last; i++ {
				sent[i].Confirmed, answered[i] = true, true
				open--
			}
			for _, seq := range b.Refused() {
				sent[seq-1].Confirmed = false
			}
		case <-ctx.Done():
		}
	}
	for i, r := range sent {
		if !answered[i] {
			r.Err = ctx.Err()
		}
	}
}

// directCall is a call of Server.publish, which has no connection to hold its messages for it.
type directCall struct {
	ctx    context.Context
	exempt bool   // nothing could repeat the messages, so no limit refuses them
	err    error  // why no more messages are published
	failed uint64 // sequence number of the first message that err has kept back, or 0
	// held and overdue may be nil; see Conn.PublishWill.
	held, overdue func() context.Context
	// owned is set for the will of a lost node, and ends when another node is to publish it.
	owned  context.Context
	waited bool // for room on the disks
}

// passOnce waits until k is admitted for all its queues, and publishes it.
func (h *publishBuffer) passOnce(k *heldPush) {
	call := h.once
	if call.err == nil {
		call.err = h.admitOnce(k)
	}
	if call.err == nil {
		call.err = h.sendOnce(k.blocks)
	}
	if call.err != nil {
		call.failed = cmp.Or(call.failed, k.from.first)
		k.Withdraw()
		return
	}
	k.batch.Done()
}

// sendOnce sends each block of a directCall when the disks have room for it. If the wait ends early,
// the remaining queues count as having refused their messages. After an error no queue has any.
func (h *publishBuffer) sendOnce(blocks []heldBlock) error {
	call := h.once
	if call.exempt {
		h.sendWill(blocks)
		return nil
	}
	for i, b := range blocks {
		if h.sendWhenRoom(b, call.ctx.Done(), func() bool { return true }) {
			continue
		}
		if i == 0 {
			return cmp.Or(call.ctx.Err(), errLowOnDisk)
		}
		h.refuse(blocks[i:]...)
		break
	}
	return nil
}

// noAnswers is a Confirmer that ignores everything.
type noAnswers struct{}

func (noAnswers) Confirm(uint64, uint64, []uint64, bool) {}
func (noAnswers) Return(uint64, block.Record)            {}
