package standby

import (
	"context"
	"maps"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// The QoS 2 messages that waited for a lost queue are a part of its kept copy, but stay parked in the
// copy of the MQTT store, which goes on following. Each new feed of that store reports them as stale,
// so they go with the first complete round after their record is released.

// storeFor returns the ID of the MQTT store that may have messages for k, or 0.
func storeFor(own *meta.State, k kept) uint64 {
	if c := own.QueueByID(k.Copy); c != nil && len(k.Targets) > 0 {
		if store := own.AnyQueue(c.VHost, meta.MQTTStore); store != nil {
			return store.ID
		}
	}
	return 0
}

// lostTargets groups the Targets of records by storeFor.
func lostTargets(own *meta.State, list []kept) map[uint64][]uint64 {
	targets := map[uint64][]uint64{}
	for _, k := range list {
		if store := storeFor(own, k); store != 0 {
			targets[store] = append(targets[store], k.Targets...)
		}
	}
	return targets
}

// probeStranded asks the stores how many messages they have for the records. The receipts go by storeFor.
func (f *follower) probeStranded(ctx context.Context, own *meta.State, list []kept) map[uint64]*receipt {
	probes := map[uint64]*parcel{}
	for store, targets := range lostTargets(own, list) {
		probes[store] = &parcel{Probe: holding{LostTargets: targets}}
	}
	return f.s.deliver(ctx, opProbe, f.pair.Revision, probes)
}

// noteStranded completes k from a receipt of probeStranded, which is nil if there is no store.
func (k *kept) noteStranded(r *receipt) error {
	k.Stranded = 0
	if r != nil {
		for _, id := range k.Targets {
			k.Stranded += r.Stranded[id]
		}
	}
	return r.err()
}

// owesStore reports whether a store is kept itself. Its record then covers all that is parked in it.
func (f *follower) owesStore(id uint64) bool {
	k, isKept := f.kept[id]
	return isKept && k.Stage == owed
}

// strandedFor returns k.Stranded, unless the record of the store counts these messages.
func (f *follower) strandedFor(own *meta.State, k kept) uint64 {
	if f.owesStore(storeFor(own, k)) {
		return 0
	}
	return k.Stranded
}

// handBackStranded sends the messages to the primary's stores, which relay them. It follows the
// hand-back of their queues, whose messages are older.
func (f *follower) handBackStranded(ctx context.Context, own *meta.State, h *handBack) error {
	stores := lostTargets(own, f.keptAt(own, owed))
	maps.DeleteFunc(stores, func(id uint64, _ []uint64) bool { return f.owesStore(id) })
	if len(stores) == 0 {
		return nil
	}
	c := f.s.newQueueSender(f.life, f.pair, f.ask)
	c.wentBack = f.pair.Branch.Index != 0
	for store, targets := range stores {
		c.held[store] = &holding{LostTargets: targets}
	}
	c.announce = func(context.Context) error { return nil } // a store recognizes repetitions itself
	c.save = func(ctx context.Context, _ map[uint64]uint64) error {
		h.Deadline = time.Now().Add(handBackTime)
		return f.s.store(ctx, f.pair)
	}
	return c.run(ctx)
}
