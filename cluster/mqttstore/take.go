package mqttstore

import (
	"cmp"
	"slices"
	"time"
)

// A message of a shared subscription that goes out with QoS 2 must reach no second member, although
// its queue delivers it again if the first is lost. So a member first takes it here. The store
// remembers the offset until the message has left the queue, in the place of that queue's session.

const (
	// A member that was cut off can ask late. So the latest keptTakings are always remembered, and
	// those of redelivered messages for contestTime.
	keptTakings = 128
	contestTime = 2 * time.Minute
)

// Take asks for messages of a shared subscription.
type Take struct {
	Queue  uint64
	Token  uint32 // random; the same only if the request is repeated
	Offers []Offer
	// To is the queue of a persistent session. It gets the messages that are won, once.
	To   uint64
	Gone []uint64 // those of an earlier Taken.Old that have left the queue for good, sorted
}

// Offer is a delivery of Take.Queue.
type Offer struct {
	Offset      uint64
	Redelivered bool
	Record      []byte // for Take.To
}

// Taken answers a Take.
type Taken struct {
	Won []bool   // for each offer
	Old []uint64 // sorted offsets that the store would like to forget
}

type taking struct {
	offset, token uint64
	until         uint64 // Unix seconds before which it is not forgotten
}

func (e *Engine) take(t *Take) (out Taken, _ Refusal) {
	s, now := cmp.Or(e.sessions[t.Queue], new(session)), e.opts.Clock.Time()
	over := func(k taking) bool { return k.until < uint64(now.Unix()) }
	var all []taking // oldest first
	at := map[uint64]int{}
	for f := fields(s.state); len(f) > 0; {
		k := taking{f.number(), f.number(), f.number()}
		if _, gone := slices.BinarySearch(t.Gone, k.offset); !gone || !over(k) {
			at[k.offset], all = len(all), append(all, k)
		}
	}
	var messages []Message
	for n, o := range t.Offers {
		i, known := at[o.Offset]
		if !known {
			i = len(all)
			at[o.Offset], all = i, append(all, taking{offset: o.Offset, token: uint64(t.Token)})
			messages = append(messages, Message{o.Record, []uint64{t.To}})
		}
		if o.Redelivered {
			all[i].until = uint64(now.Add(contestTime).Unix())
		}
		twice := known && slices.ContainsFunc(t.Offers[:n], func(other Offer) bool { return other.Offset == o.Offset })
		out.Won = append(out.Won, all[i].token == uint64(t.Token) && !twice)
	}
	if !e.hasRoom(messages) {
		return Taken{}, ErrBusy
	}
	s.state, e.sessions[t.Queue] = nil, s
	for i, k := range all {
		if s.state = appendNumbers(s.state, k.offset, k.token, k.until); i < len(all)-keptTakings && over(k) {
			out.Old = append(out.Old, k.offset)
		}
	}
	if slices.Sort(out.Old); len(out.Old) < keptTakings { // not worth a request
		out.Old = nil
	}
	e.save(t.Queue, s, messages)
	return out, ""
}
