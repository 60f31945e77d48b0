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
	// unstoredTries is how often messages are sent to a queue that cannot write them to its disk.
	// It has them in memory, and would answer every repetition alike.
	unstoredTries = 30
)

// relay holds accepted messages until their targets have them. Engine.mu guards it.
type relay struct {
	last    uint64 // the highest number of a message
	counter place  // of last
	bytes   int
	lines   map[uint64]*line // by target; each has a parcel and a goroutine
}

// batch is the messages of one Write.
type batch struct {
	place
	first     uint64 // each target numbers its own messages of the batch from here
	count     int
	targets   int // that have not answered
	committed chan struct{}
}

// Claim implements block.OpOwner.
func (b *batch) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (b *batch) Done(_ *block.Op, err error) {
	if err == nil { // otherwise the engine stops
		close(b.committed)
	}
}

// parcel is the part of a batch for one target.
type parcel struct {
	*batch
	records [][]byte
}

func (p parcel) all(yield func(int, *block.Record) bool) {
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
	parcels []parcel
	bytes   int  // of their batches
	stuck   bool // the target is full or unreachable
}

func (r *relay) full(messages []Message) bool {
	for _, m := range messages {
		for _, id := range m.Targets {
			if l := r.lines[id]; r.bytes > maxWaiting || l != nil && (l.bytes > maxLine || l.stuck && r.bytes > maxWaiting/2) {
				return true
			}
		}
	}
	return false
}

// accept numbers messages, each of which has a target, and stores them together with op.
func (e *Engine) accept(op *block.Op, messages []Message) {
	value := appendNumbers(append(make([]byte, 0, 16+SizeOf(messages)), tagBatch), e.relay.last+1)
	for _, m := range messages {
		value = appendNumbers(appendNumbers(appendBytes(value, m.Record), uint64(len(m.Targets))), m.Targets...)
	}
	e.relay.last += uint64(len(messages))
	var p place
	op.With = []*block.Op{e.values.put(&p, value), e.values.put(&e.relay.counter, appendNumbers([]byte{tagCounter}, e.relay.last))}
	op.Owner = e.enqueue(p, value[1:])
}

// enqueue adds a stored batch to the lines of its targets.
func (e *Engine) enqueue(p place, f fields) *batch {
	b := &batch{place: p, first: f.number(), committed: make(chan struct{})}
	for ; len(f) > 0; b.count++ {
		record := f.bytes()
		for range f.number() {
			l := e.lineTo(f.number())
			if n := len(l.parcels); n == 0 || l.parcels[n-1].batch != b {
				l.parcels, l.bytes = append(l.parcels, parcel{batch: b}), l.bytes+b.size
				b.targets++
			}
			last := &l.parcels[len(l.parcels)-1]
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
			for round := e.advance(target, 0); len(round) > 0; {
				round = e.advance(target, e.deliver(target, round))
			}
		})
	}
	return l
}

// advance removes the first done parcels of a line and returns the next ones to send.
func (e *Engine) advance(target uint64, done int) []parcel {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() != nil {
		return nil
	}
	l := e.relay.lines[target]
	for _, p := range l.parcels[:done] {
		l.bytes -= p.size
		if p.targets--; p.targets == 0 {
			e.values.remove(p.parts())
			e.relay.bytes -= p.size
			e.stats.Waiting -= p.count
		}
	}
	clear(l.parcels[:done])
	if l.parcels, l.stuck = l.parcels[done:], false; len(l.parcels) == 0 {
		delete(e.relay.lines, target)
	}
	n := 0
	for size := 0; n < len(l.parcels) && size < roundLen; n++ {
		size += l.parcels[n].size
	}
	return l.parcels[:n]
}

// deliver sends parcels until their target has at least the first, or is deleted. It returns how
// many are done, which means nothing if the engine has stopped.
func (e *Engine) deliver(target uint64, round []parcel) (done int) {
	select {
	case <-round[len(round)-1].committed:
	case <-e.ctx.Done():
		return 0
	}
	if target == tapped {
		e.sendTapped(round)
		return len(round)
	}
	reached := round[0].first
	for pause, tries := tasks.FirstPause, 0; !e.opts.Deleted(target); pause = min(2*pause, time.Second) {
		if to := e.opts.Target(target); to != nil {
			o := e.send(to, round)
			if o.unstored {
				tries++
			}
			// A sequencer ignores the numbers, so its other queues would get every repetition.
			if !o.lost && (o.unstored && tries >= unstoredTries || !o.unstored && to.Def.Sequences()) {
				e.dropped(to, o.refused)
				break
			}
			for done < len(round) && round[done].first+uint64(len(round[done].records)) <= o.open {
				done++
			}
			if done > 0 {
				return done
			}
			if !o.unstored { // one parcel is enough to find out when there is room
				round = round[:1]
			}
			if o.open > reached {
				reached, pause = o.open, tasks.FirstPause
			}
		}
		e.mu.Lock()
		e.relay.lines[target].stuck = true
		e.mu.Unlock()
		if !tasks.Sleep(e.ctx, pause) {
			return 0
		}
	}
	return len(round)
}

// outcome sums up the answers of a target.
type outcome struct {
	open           uint64 // it has stored all lower numbers
	refused        int
	unstored, lost bool
}

// send publishes parcels once and waits for the answers.
func (e *Engine) send(to *routing.Queue, round []parcel) outcome {
	list := e.publications(to, round)
	answers := make(chan *queue.Batch, len(list))
	for _, p := range list {
		first := p.Origin.First
		p.Batch = &queue.Batch{First: first, Last: first + uint64(p.Block.Count) - 1, Complete: func(b *queue.Batch) { answers <- b }}
		p.Batch.Add()
		to.Handle.Publish(p)
	}
	o := outcome{open: math.MaxUint64}
	for range list {
		select {
		case b := <-answers:
			o.refused, o.unstored, o.lost = o.refused+len(b.Refused()), o.unstored || b.Unstored(), o.lost || b.Lost()
			if b.Unstored() || b.Lost() {
				o.open = min(o.open, b.First)
			}
			for _, n := range b.Refused() {
				o.open = min(o.open, n)
			}
		case <-e.ctx.Done():
			return outcome{lost: true}
		}
	}
	return o
}

// publications numbers the blocks of parcels. Each names the gap before it, so that the target
// refuses one that would overtake a lost one.
func (e *Engine) publications(to *routing.Queue, round []parcel) (list []*queue.Publication) {
	next := round[0].first
	for _, p := range round {
		var out republish.Outgoing
		for i, r := range p.all {
			out.Add(to, r, i, false)
		}
		first := p.first
		for _, part := range out.Parts {
			list = append(list, &queue.Publication{Block: part.Block, DeadLetters: true,
				Origin: &queue.Origin{Queue: e.opts.ID, Run: queue.OnlyRun, First: first, Open: round[0].first, Missing: first - next}})
			first += uint64(part.Block.Count)
			next = first
		}
	}
	return list
}

func (e *Engine) dropped(by *routing.Queue, n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n > 0 && e.stats.Dropped == 0 {
		e.opts.Logger.Warn("a queue has not stored MQTT messages that were accepted with QoS 2", "queue", by.Def.Name)
	}
	e.stats.Dropped += uint64(n)
}
