package perf

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// transferRoom is more than a transfer frame needs beside its payload.
const transferRoom = 64

// sender is the link of a producer over AMQP 1.0. Delivery ids count from 0.
type sender struct {
	address     string
	frames      int64 // of each message
	idAt, tagAt int   // where the template holds the delivery id and the tag, 4 bytes each

	// The numbers of messages and of frames up to which the broker allows sending. They wrap
	// around. The reader writes them.
	messageLimit, frameLimit atomic.Uint32
}

func newSender(o *Options, to target, frameMax uint32) (*sender, []template) {
	s := &sender{address: o.address(o.Exchange, to.routingKey)}
	t, body := newBody(o.Size)
	header, start := wire10.Begin(wire10.AppendDescriptor(nil, wire10.SectionHeader))
	message := wire10.AppendData(wire10.EndFields(wire10.AppendBool(header, o.Persistent), start), body)
	transfer := wire10.Transfer{DeliveryID: wire10.Some(math.MaxUint32), Tag: []byte("tag."), Settled: o.Confirm == 0}
	left := len(message)
	for part := range slices.Chunk(message, int(frameMax)-transferRoom) {
		left -= len(part)
		if transfer.More = left > 0; s.frames == 0 {
			t.frames = transfer.Append(nil, 0, len(part))
			s.idAt, s.tagAt = bytes.LastIndex(t.frames, []byte("\xff\xff\xff\xff")), bytes.LastIndex(t.frames, transfer.Tag)
			t.stamp = len(t.frames) + len(message) - len(body)
		} else { // only the handle and the flag more
			t.frames, start = wire10.BeginFrame(t.frames, 0, wire10.CodeTransfer)
			t.frames = append(wire10.AppendUint(t.frames, 0), bytes.Repeat(wire10.AppendNull(nil), 4)...)
			t.frames = wire10.EndFrame(wire10.AppendBool(t.frames, transfer.More), start, len(part))
		}
		t.frames = append(t.frames, part...)
		s.frames++
	}
	return s, []template{t}
}

// room returns how many messages may follow those that were sent.
func (s *sender) room(sent int64) int64 {
	return min(int64(int32(s.messageLimit.Load()-uint32(sent))), int64(int32(s.frameLimit.Load()-uint32(sent*s.frames)))/s.frames)
}

// number writes id and tag into the frames of the nth message.
func (s *sender) number(frames []byte, n int64) {
	binary.BigEndian.PutUint32(frames[s.idAt:], uint32(n-1))
	binary.BigEndian.PutUint32(frames[s.tagAt:], uint32(n))
}

// read10 is read for AMQP 1.0.
func (b *publishing) read10() error {
	p := b.producers[0]
	var f wire10.Frame
	var runs []sentRun
	for {
		ok, err := b.c.next10(&f)
		switch {
		case err == errClosed10:
			b.counters.lastPublished.Store(b.run.clock.now())
			return nil
		case err != nil:
		case !ok:
			if !b.publishNext() {
				b.signal()
			}
			err = b.c.fill()
		case f.Code == wire10.CodeFlow:
			var flow wire10.Flow
			if err = flow.Decode(f.Fields); flow.Credit.Set {
				p.link.messageLimit.Store(flow.DeliveryCount.N + min(flow.Credit.N, openWindow))
			}
			p.link.frameLimit.Store(flow.NextIncomingID.N + min(flow.IncomingWindow, openWindow))
		case f.Code == wire10.CodeDisposition && p.window != nil:
			var d wire10.Disposition
			if err = d.Decode(f.Fields); err == nil && d.Settled {
				runs, err = b.dispose(p, &d, runs[:0])
			}
		}
		if err != nil {
			return err
		}
	}
}

// dispose settles a range of messages. Released ones count as returned and confirmed, as in 0-9-1.
func (b *publishing) dispose(p *producer, d *wire10.Disposition, runs []sentRun) (_ []sentRun, err error) {
	w, accepted := p.window, d.State.Code == wire10.CodeAccepted
	low, before := w.low.Load(), w.settled.Load()
	first := low + 1 + int64(int32(d.First-uint32(low)))
	last := first + int64(d.Last-d.First)
	if accepted && first <= low+1 {
		runs, err = w.settle(uint64(last), true, runs)
	}
	for tag := max(first, w.low.Load()+1); tag <= last && err == nil; tag++ {
		if runs, err = w.settle(uint64(tag), false, runs); !accepted {
			p.excuse(tag)
		}
	}
	n, now := w.settled.Load()-before, b.run.clock.now()
	if d.State.Code == wire10.CodeReleased {
		b.counters.returned.Add(n)
	} else if !accepted {
		b.counters.nacked.Add(n)
		return runs, err
	}
	b.latency.record(now, runs)
	b.counters.addConfirmed(n, now)
	return runs, err
}
