package main

import (
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const mostMessages = 1 << 29

var started = time.Now()

func now() time.Duration { return time.Since(started) }

// tally counts the messages of all clients. received counts each message once.
type tally struct {
	sent, confirmed, received, repeated atomic.Int64
	confirms, deliveries                histogram
	onDelivery                          func()

	seen    []atomic.Uint64 // a bit for each message
	mu      sync.Mutex
	arrived sync.Cond
	wakeAt  atomic.Int64 // the value of received that a waiting publisher needs
}

func newTally() *tally {
	t := &tally{seen: make([]atomic.Uint64, mostMessages/64)}
	t.arrived.L = &t.mu
	return t
}

// await waits until at most n messages are undelivered.
func (t *tally) await(n int) {
	if t.sent.Load()-t.received.Load() <= int64(n) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		need := t.sent.Load() - int64(n)
		// pause adds to received before it reads wakeAt, so one of the two sees the other.
		t.wakeAt.Store(min(need, t.wakeAt.Load()))
		if t.received.Load() >= need {
			return
		}
		t.arrived.Wait()
	}
}

// sink takes the deliveries of one connection, and belongs to its reader.
type sink struct {
	fresh int64         // messages that the tally has not counted yet
	now   time.Duration // when the present read returned
	stamp time.Duration // of the last messages, which are not in the histogram yet
	alike int64         // how many messages have that stamp
}

// take counts a delivery, of which it needs the head and the size.
func (s *sink) take(head []byte, size int) {
	if size != job.size {
		fail("a body of %d bytes", size)
	}
	stamp := time.Duration(binary.LittleEndian.Uint64(head))
	number := binary.LittleEndian.Uint64(head[8:])
	if number >= uint64(all.sent.Load()) {
		fail("message %d was never sent", number)
	}
	if bit := uint64(1) << (number % 64); all.seen[number/64].Or(bit)&bit != 0 {
		all.repeated.Add(1)
		return
	}
	s.fresh++
	if s.fresh == 1 {
		if all.onDelivery != nil {
			all.onDelivery()
		}
		s.now = now()
	}
	if stamp != s.stamp {
		all.deliveries.add(s.now-s.stamp, s.alike)
		s.stamp, s.alike = stamp, 0
	}
	s.alike++
}

// pause passes the counts on to the tally. The reader calls it before each read.
func (s *sink) pause() {
	if s.fresh == 0 {
		return
	}
	all.deliveries.add(s.now-s.stamp, s.alike)
	if all.received.Add(s.fresh) >= all.wakeAt.Load() {
		all.mu.Lock()
		all.wakeAt.Store(math.MaxInt64)
		all.mu.Unlock()
		all.arrived.Broadcast()
	}
	s.fresh, s.alike = 0, 0
}
