package peer

import (
	"cmp"
	"time"
)

// maxOnWire bounds the estimate of wireGauge: 100 MB/s at a round trip of 80 ms.
const maxOnWire = 8 << 20

// wireGauge estimates how many bytes a link carries in one round trip. So many of a backlog are on
// the wire or reported, and delay nothing that is sent after them.
type wireGauge struct {
	// A round trip is timed only with little ahead of it, or a backlog would justify itself.
	timedAt   time.Time
	timedLeft int              // bytes until the timed ones have arrived; 0 if none are timed
	trips     [2]time.Duration // the last two; the shorter counts, because a node may have paused

	since   time.Time // start of the current period
	arrived int       // in that period
	bytes   int       // the estimate
}

// sent notes that the backlog has grown from before to after bytes.
func (w *wireGauge) sent(before, after int) {
	// The other node may take its time to report less than reportedBytes.
	if w.timedLeft == 0 && before < reportedBytes && after >= reportedBytes && after <= maxInFlight {
		w.timedAt, w.timedLeft = time.Now(), before+1
	}
}

// received notes that the other node has read bytes.
func (w *wireGauge) received(bytes int) {
	now := time.Now()
	if w.timedLeft > 0 {
		w.timedLeft = max(w.timedLeft-bytes, 0)
		if w.timedLeft == 0 {
			w.trips = [2]time.Duration{w.trips[1], now.Sub(w.timedAt)}
		}
	}
	w.arrived += bytes
	trip, period := min(cmp.Or(w.trips[0], w.trips[1]), w.trips[1]), now.Sub(w.since)
	if period > trip {
		w.bytes = int(min(float64(w.arrived)*float64(trip)/float64(period), maxOnWire))
		w.since, w.arrived = now, 0
	}
}
