package mqttstore

import (
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// A primary drops the batches that wait for a queue which it has lost, so its standby has their last
// copies. Those are stranded: they stay parked, in a version that names only the lost queues. The
// standby knows which queues are lost, and passes their IDs at the primary to each call.

// lostTargets returns for how many of the lost queues b waits.
func (b parked) lostTargets(lost map[uint64]bool) (n int) {
	for _, id := range b.targets {
		if lost[id] {
			n++
		}
	}
	return n
}

// only returns the version of w that waits for no other queues than the lost ones.
func (w Waiting) only(lost map[uint64]bool) Waiting {
	queues, value := splitWaiting(w.Data)
	var names []byte
	w.Digest = xxhash.Sum64(value)
	for _, id := range slices.Sorted(maps.Keys(queues)) {
		if lost[id] {
			names = appendName(names, id, queues[id])
			w.Digest += xxhash.Sum64String(queues[id])
		}
	}
	w.Data = append(appendBytes(nil, names), value...)
	return w
}

// strand secures the part of b that is for lost queues, and reports whether b may then be removed.
func (e *Engine) strand(b parked, lost map[uint64]bool) bool {
	switch b.lostTargets(lost) {
	case 0:
		return true
	case len(b.targets):
		return false
	}
	w, ok := e.readParked(b)
	if ok {
		e.park(w.only(lost)) // the log has it ahead of the removal
	}
	return ok
}

// stranded returns the versions that wait for any of the lost queues, oldest first.
func (p *parking) stranded(lost map[uint64]bool) []parked {
	return slices.DeleteFunc(p.inOrder(), func(b parked) bool { return b.lostTargets(lost) == 0 })
}

// CountStranded returns how many messages of a copy wait for each of the lost queues.
func (e *Engine) CountStranded(queues []uint64) (map[uint64]uint64, error) {
	lost, counts := setOf(queues), map[uint64]uint64{}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, versions := range e.parking.versions() {
		waits := map[uint64]bool{}
		for _, b := range versions {
			for _, id := range b.targets {
				if lost[id] {
					waits[id] = true
				}
			}
		}
		if len(waits) == 0 {
			continue
		}
		w, ok := e.readParked(versions[0])
		if !ok {
			return nil, errDeposed
		}
		_, value := splitWaiting(w.Data)
		for id := range value.targets {
			if waits[id] {
				counts[id]++
			}
		}
	}
	return counts, nil
}

// OpenStranded replaces the feed of a copy by one that has only the messages for the lost queues.
func (e *Engine) OpenStranded(queues []uint64) *Feed {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.feed = e.newFeed(map[uint64]bool{})
	e.feed.lost = setOf(queues)
	e.feed.parked = e.parking.stranded(e.feed.lost)
	return e.feed
}
