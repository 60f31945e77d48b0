package standby

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/internal/tasks"
)

// An MQTT store confirms a QoS 2 message before its queues have it. A round waits briefly for that, and
// copies the rest with the store, so that one full queue does not keep all rounds incomplete.

const (
	// relayTime is how long a round waits for QoS 2 messages to reach their queues.
	relayTime = time.Second / 2
	relayLag  = "QoS 2 messages wait for a queue that is full or cannot be reached"
)

// readRelays is the pass between the time of a round and its end. What a store has confirmed so far is
// in a queue afterwards, whose feed collects it, or with the store's copy. Otherwise the store lags.
func (n *session) readRelays(ctx context.Context, ask *roundRequest) {
	ctx, cancel := context.WithTimeout(ctx, relayTime)
	defer cancel()
	left := n.budget / 2
	admit := func(bytes int) bool {
		if !ask.Parks || left <= 0 || !n.large.admit(bytes) {
			return false
		}
		left -= bytes
		n.left.Add(-int64(bytes))
		return true
	}
	for _, src := range n.filter(func(src *source) bool { return src.store != nil }) {
		accepted := src.MQTT.Stats().Accepted
		relayed := awaitRelay(ctx, src.MQTT, accepted)
		list, behind := src.store.ReadWaiting(n.before, accepted, admit)
		if len(list) > 0 {
			src.update.Content.Store = &mqttstore.Update{Waiting: list}
		}
		if !relayed && (behind || !ask.Parks) {
			src.update.Lag = relayLag
		}
	}
}

// awaitRelay reports whether the messages up to that number have reached their queues before ctx ends.
func awaitRelay(ctx context.Context, store *mqttstore.Engine, last uint64) bool {
	for store.Stats().Relayed < last {
		if !tasks.Sleep(ctx, 5*time.Millisecond) {
			return false
		}
	}
	return true
}

// parkedBatches has the digests of the waiting messages in the copy of a store. Those of the last
// complete round stay until the next one, because the copies of their queues may not have them before.
type parkedBatches struct {
	cut, later map[uint64]bool
	gone       map[uint64]bool // of cut
}

func newParkedBatches(digests []uint64) *parkedBatches {
	p := &parkedBatches{cut: map[uint64]bool{}, later: map[uint64]bool{}, gone: map[uint64]bool{}}
	for _, d := range digests {
		p.cut[d] = true
	}
	return p
}

// note takes the removals out of u that must wait.
func (p *parkedBatches) note(u *mqttstore.Update) {
	for _, d := range u.Stale {
		delete(p.later, d)
		if p.cut[d] {
			p.gone[d] = true
		}
	}
	u.Stale = slices.DeleteFunc(u.Stale, func(d uint64) bool { return p.cut[d] })
	for _, w := range u.Waiting {
		delete(p.gone, w.Digest)
		p.later[w.Digest] = true
	}
}

// advance follows a complete round. It returns the removals that have waited, or nil.
func (p *parkedBatches) advance() *parcel {
	maps.Copy(p.cut, p.later)
	clear(p.later)
	if len(p.gone) == 0 {
		return nil
	}
	stale := slices.Sorted(maps.Keys(p.gone))
	for _, d := range stale {
		delete(p.cut, d)
	}
	clear(p.gone)
	return &parcel{Content: content{Store: &mqttstore.Update{Stale: stale}}}
}
