package mqtt

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend/transport"
)

// firstSharedID is the lowest packet id of deliveries from shared subscriptions.
const firstSharedID = 0xC000

// window bounds the unacknowledged deliveries of QoS 1 and 2 from all sources of a connection. The
// outbox's lock guards it.
type window struct {
	size, used int
	waiting    []transport.Waker // for conn.wake

	// contested is set from when a clean session's own subscriptions find no place until they try
	// again. The feed sees free places first, so for each that it takes meanwhile it owes them one.
	contested bool
	owed      int

	// awaited holds the packet that each delivery of conn.deliver waits for, or 0 when it is
	// complete. Packet ids count up from first+1 at awaited[head], and wrap below firstSharedID.
	awaited     []wiremqtt.Type
	head, first int
}

// reserve takes a place for a delivery from a queue. If there is none, the reader wakes w after
// acknowledgements.
func (f *window) reserve(w transport.Waker) bool {
	if f.size-f.used <= f.owed {
		f.wait(w)
		return false
	}
	f.used++
	if f.contested {
		f.owed++
	}
	return true
}

// unreserve frees n places. A caller other than the reader must call conn.wake afterwards.
func (f *window) unreserve(n int) { f.used -= n }

func (f *window) wait(w transport.Waker) {
	if !slices.Contains(f.waiting, w) {
		f.waiting = append(f.waiting, w)
	}
}

// nextID returns the packet id that open will take, or 0 if there is no place or no free id.
func (f *window) nextID() uint16 {
	n := len(f.awaited) - f.head
	if f.used >= f.size || n == firstSharedID-1 {
		return 0
	}
	return uint16((f.first+n)%(firstSharedID-1) + 1)
}

// open records a delivery with nextID.
func (f *window) open(qos uint8) {
	f.used++
	f.owed = max(0, f.owed-1)
	f.awaited = append(f.awaited, wiremqtt.TypePublish+wiremqtt.Type(qos)) // PUBACK or PUBREC
}

// acknowledge applies a to its delivery, and reports whether one was waiting for it.
func (f *window) acknowledge(a *wiremqtt.Ack) bool {
	i := f.head + (int(a.ID)-1-f.first+firstSharedID-1)%(firstSharedID-1)
	switch {
	case a.ID >= firstSharedID || i >= len(f.awaited):
		return false
	case a.Type == wiremqtt.TypePubrec && !a.Reason.Failed() && f.awaited[i] >= wiremqtt.TypePubrec:
		f.awaited[i] = wiremqtt.TypePubcomp
		return true
	case a.Type != f.awaited[i]:
		return false
	}
	f.used--
	for f.awaited[i] = 0; f.head < len(f.awaited) && f.awaited[f.head] == 0; f.head++ {
		f.first = (f.first + 1) % (firstSharedID - 1)
	}
	if f.head > len(f.awaited)/2 {
		f.awaited, f.head = slices.Delete(f.awaited, 0, f.head), 0
	}
	return true
}
