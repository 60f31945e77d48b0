package mqttstore

import (
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// maxLine and maxWaiting bound the bytes that wait for one target and for all. Stuck targets
	// get no more once half of maxWaiting is used, so that they stop only their own publishers.
	maxLine    = 16 << 20
	maxWaiting = 128 << 20
	// roundLen is about how many bytes are in flight to one target.
	roundLen = 256 << 10
	// A queue that could not write messages to its disk answers every repetition alike, unless it
	// restarts. After so many tries they get new numbers. The count doubles each time, because each
	// time leaves a copy in the queue's memory.
	firstTries, mostTries = 30, 600
)

// relay holds accepted messages until their targets have them. Engine.mu guards it.
type relay struct {
	last    uint64 // the highest number of a message
	counter place  // of last
	bytes   int
	lines   map[uint64]*line // by target; each has a batch part and a goroutine
}

// batch is the messages of one Write.
type batch struct {
	place
	first     uint64 // each target numbers its own messages of the batch from here
	count     int
	targets   int // that have not answered
	committed chan struct{}
	value     []byte // as stored, without the tag
	hash      uint64 // of value; see sum
}

// Claim implements block.OpOwner.
func (b *batch) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (b *batch) Done(_ *block.Op, err error) {
	if err == nil { // otherwise the engine stops
		close(b.committed)
	}
}

// batchPart is the part of a batch for one target.
type batchPart struct {
	*batch
	records [][]byte
}

func (p batchPart) all(yield func(int, *block.Record) bool) {
	var r block.Record
	for i, record := range p.records {
		if _, err := block.Parse(record, nil, &r); err != nil {
			invariant.Broken("a stored QoS 2 message is damaged", err)
		} else if !yield(i, &r) {
			return
		}
	}
}

// line is what waits for one target, oldest first.
type line struct {
	batchParts []batchPart
	bytes      int  // of their batches
	stuck      bool // the target is full or unreachable
}

// hasRoom reports whether messages may be accepted. A few always may when none waits, so that other
// data cannot stop QoS 2.
func (e *Engine) hasRoom(messages []Message) bool {
	r, longest := &e.relay, 0
	for _, m := range messages {
		for _, id := range m.Targets {
			l := r.lines[id]
			if r.bytes > maxWaiting || l != nil && (l.bytes > maxLine || l.stuck && r.bytes > maxWaiting/2) {
				return false
			}
			if l != nil {
				longest = max(longest, l.bytes)
			}
		}
	}
	size := SizeOf(messages)
	return size == 0 || e.intake.admit(int64(longest), size) || r.bytes == 0 && size <= 2*requestLen
}

// accept numbers messages, each of which has a target, and returns the op that stores them.
func (e *Engine) accept(messages []Message, with ...*block.Op) *block.Op {
	value := appendNumbers(append(make([]byte, 0, 16+SizeOf(messages)), tagBatch), e.relay.last+1)
	for _, m := range messages {
		value = appendNumbers(appendNumbers(appendBytes(value, m.Record), uint64(len(m.Targets))), m.Targets...)
	}
	e.relay.last += uint64(len(messages))
	var p place
	op := e.values.put(&p, value)
	op.With = append(with, e.values.put(&e.relay.counter, appendNumbers([]byte{tagCounter}, e.relay.last)))
	op.Owner = e.enqueue(p, value[1:])
	return op
}

// enqueue adds a stored batch to the lines of its targets.
func (e *Engine) enqueue(p place, f fields) *batch {
	b := &batch{place: p, value: f, committed: make(chan struct{})}
	b.first = f.number()
	for ; len(f) > 0; b.count++ {
		record := f.bytes()
		for range f.number() {
			l := e.lineTo(f.number())
			if n := len(l.batchParts); n == 0 || l.batchParts[n-1].batch != b {
				l.batchParts, l.bytes = append(l.batchParts, batchPart{batch: b}), l.bytes+b.size
				b.targets++
			}
			last := &l.batchParts[len(l.batchParts)-1]
			last.records = append(last.records, record)
		}
	}
	e.relay.bytes += b.size
	e.stats.Waiting += b.count
	return b
}

func (e *Engine) lineTo(target uint64) *line {
	l := e.relay.lines[target]
	if l == nil {
		l = new(line)
		e.relay.lines[target] = l
		e.opts.Spawn(func() {
			for round, patience := e.advance(target, 0), firstTries; len(round) > 0; {
				round = e.advance(target, e.deliver(target, round, &patience))
			}
		})
	}
	return l
}

// advance removes the first done batch parts of a line and returns the next ones to send.
func (e *Engine) advance(target uint64, done int) []batchPart {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() != nil {
		return nil
	}
	l := e.relay.lines[target]
	for _, p := range l.batchParts[:done] {
		l.bytes -= p.size
		if p.targets--; p.targets == 0 {
			e.values.remove(p.parts())
			e.relay.bytes -= p.size
			e.stats.Waiting -= p.count
		}
	}
	clear(l.batchParts[:done])
	if l.batchParts, l.stuck = l.batchParts[done:], false; len(l.batchParts) == 0 {
		delete(e.relay.lines, target)
	}
	n := 0
	for size := 0; n < len(l.batchParts) && size < roundLen; n++ {
		size += l.batchParts[n].size
	}
	return l.batchParts[:n]
}

// deliver sends batch parts until their target has at least the first, or is deleted. It returns
// how many are done, which means nothing if the engine has stopped. For patience, see firstTries.
func (e *Engine) deliver(target uint64, round []batchPart, patience *int) (done int) {
	if !tasks.Await(round[len(round)-1].committed, e.ctx.Done()) {
		return 0
	}
	if target == tapped {
		e.sendTapped(round)
		return len(round)
	}
	reached := round[0].first
	for backoff, tries := (tasks.Backoff{Last: time.Second}), 0; !e.opts.Deleted(target); {
		if to := e.opts.Target(target); to != nil {
			o := e.send(to, round)
			if o.unstored && !o.lost {
				if tries++; tries >= *patience {
					*patience = min(2**patience, mostTries)
					e.resend(to, round)
					break
				}
			}
			for done < len(round) && round[done].first+uint64(len(round[done].records)) <= o.open {
				done++
			}
			if done > 0 {
				return done
			}
			if !o.unstored { // one batch part is enough to find out when there is room
				round = round[:1]
			}
			if o.open > reached {
				reached = o.open
				backoff.Reset()
			}
		}
		e.markStuck(target)
		if !backoff.Wait(e.ctx) {
			return 0
		}
	}
	return len(round)
}

func (e *Engine) markStuck(target uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.relay.lines[target]; l != nil {
		l.stuck = true
	}
}

// outcome sums up the answers of a target.
type outcome struct {
	open           uint64 // it has stored all lower numbers
	unstored, lost bool
}

// send publishes batch parts once and waits for the answers.
func (e *Engine) send(to *routing.Queue, round []batchPart) outcome {
	// A queue on a full disk answers only when it has room again.
	defer time.AfterFunc(time.Second, func() { e.markStuck(to.Def.ID) }).Stop()
	list := e.publications(to, round)
	if e.opts.AwaitRoom != nil {
		bytes := 0
		for _, p := range list {
			bytes += p.Block.Size()
		}
		done := e.opts.AwaitRoom(e.ctx, to, bytes)
		defer done()
		if e.ctx.Err() != nil {
			return outcome{lost: true}
		}
	}
	receipts := make([]*queue.Receipt, len(list))
	for i, p := range list {
		first := p.Origin.First
		receipts[i] = queue.NewReceipt(first, first+uint64(p.Block.Count)-1)
		to.Handle.Publish(receipts[i].Track(p))
	}
	o := outcome{open: math.MaxUint64}
	for _, r := range receipts {
		result := r.Wait(e.ctx.Done())
		if e.ctx.Err() != nil {
			return outcome{lost: true}
		}
		o.unstored = o.unstored || result == queue.InDoubt
		o.lost = o.lost || r.Lost() // tells a broken link from a failed write
		if result == queue.Unavailable || result == queue.InDoubt {
			o.open = min(o.open, r.First)
		}
		for _, n := range r.Refused() {
			o.open = min(o.open, n)
		}
	}
	return o
}

// publications numbers the blocks of batch parts. Each names the gap before it, so that the target
// refuses one that would overtake a lost one.
func (e *Engine) publications(to *routing.Queue, round []batchPart) (list []*queue.Publication) {
	next := round[0].first
	for _, p := range round {
		var out republish.Outgoing
		for i, r := range p.all {
			out.Add(to, r, i, false)
		}
		first := p.first
		for _, part := range out.Parts {
			list = append(list, &queue.Publication{Block: part.Block, SenderRetains: true,
				Origin: &queue.Origin{Queue: e.opts.ID, Run: queue.OnlyRun, First: first, Open: round[0].first, Missing: first - next}})
			first += uint64(part.Block.Count)
			next = first
		}
	}
	return list
}

// resend accepts the batch parts again under new numbers, for a queue that has them only in memory.
// The queue may then deliver them twice, but does not lose them with its node.
func (e *Engine) resend(to *routing.Queue, round []batchPart) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() != nil {
		return
	}
	if e.stats.Resent == 0 {
		e.opts.Logger.Warn("a queue has not stored MQTT messages with QoS 2, and gets them again", "queue", to.Def.Name)
	}
	var messages []Message
	for _, p := range round {
		for _, record := range p.records {
			messages = append(messages, Message{record, []uint64{to.Def.ID}})
		}
	}
	e.stats.Resent += uint64(len(messages))
	e.opts.Log.Submit(e.accept(messages))
}
