package migrate

import (
	"cmp"

	"github.com/brokerd/brokerd/frontend/link"
)

// A window is bounded in messages by the operator, and in bytes by link.WindowBytes. A consumer can
// ask only for a number of messages, so the migration estimates their size, and replaces its consumer
// when that estimate has changed.

// cautiousWindow applies while a queue has large messages at an unknown position.
const cautiousWindow = 16

// sizeEstimate is what a pair knows of the sizes of the messages at one side.
type sizeEstimate struct {
	link.Gauge
	heaviest int // of all messages so far, in bytes
}

func (s *sizeEstimate) weigh(batch []link.Message) {
	for i := range batch {
		s.Note(&batch[i])
		s.heaviest = max(s.heaviest, s.Size())
	}
}

// width returns how many messages of q fit into a window. It is prefetch if nothing is known.
func (s *sizeEstimate) width(q *queueInfo, prefetch int) int64 {
	mean := q.bytes / max(q.weighed, 1)
	n := link.Window(prefetch, max(s.Size(), int(min(mean, link.WindowBytes))))
	unexplained := q.bytes - 2*q.weighed*int64(s.heaviest)
	if s.heaviest > 0 && unexplained > windowsAhead*link.WindowBytes {
		n = min(n, cautiousWindow)
	}
	return int64(n)
}

// safeWidth is width, but 1 until a message has shown its size.
func (s *sizeEstimate) safeWidth(q *queueInfo, prefetch int) int64 {
	if s.heaviest == 0 {
		return 1
	}
	return s.width(q, prefetch)
}

// misfits reports whether a consumer's window is so far from the wanted one that it should be
// replaced. most is the largest that can be wanted.
func misfits(window, wanted, most int64) bool {
	return 2*wanted <= window || wanted >= 2*window || (wanted == most && window < most)
}

// width returns the size of a window from the side from which messages move.
func (p *pair) width(s *situation) int64 {
	return p.sizeEstimates[s.from].width(s.queues[s.from], p.r.spec.Prefetch)
}

// stride is t.prefetch, unless the messages have turned out to be larger than expected.
func (t *transfer) stride() int64 { return min(t.prefetch, t.width(&t.began)) }

// fixed reports whether the transfer must keep its consumer, whose end would delete the queue.
func (t *transfer) fixed() bool { return t.began.anchors() && t.pin == nil }

// wantedWindow returns the prefetch count for the first reading of a round.
func (t *transfer) wantedWindow() int64 {
	w := t.look().limitUse
	switch {
	case t.fixed():
		return min(t.prefetch, t.width(&t.began))
	case t.metered() && w.critical(t.origin.deliveryLimit), t.readsSingly():
		return 1
	case t.coversReturned:
		return t.stride()
	case t.seeksSample():
		return min(t.prefetch, t.sampleWindow(), t.sizeEstimates[there].safeWidth(t.surveyedOrigin(), t.r.spec.Prefetch))
	}
	return min(t.prefetch, t.sizeEstimates[t.from].safeWidth(t.surveyedOrigin(), t.r.spec.Prefetch))
}

// surveyedOrigin returns the source's queue with the latest statistics.
func (t *transfer) surveyedOrigin() *queueInfo { return cmp.Or(t.last.queues[t.from], t.origin) }
