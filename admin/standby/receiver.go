package standby

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/planted"
)

const (
	// storeTime bounds the wait for a node that stores parcels.
	storeTime = 10 * time.Second
	// writers bounds the queues that wait for a commit at a time.
	writers = 512
)

// deliver takes parcels to the leaders of this cluster's queues, and returns a receipt for each.
func (s *Service) deliver(ctx context.Context, op op, revision uint64, parcels map[uint64]*parcel) map[uint64]*receipt {
	receipts, byNode := map[uint64]*receipt{}, map[string]map[uint64]*parcel{}
	for id, p := range parcels {
		receipts[id] = &receipt{Failure: errLeaderless.Error()}
		if q := s.broker.State().QueueByID(id); q != nil {
			node := s.broker.Leaders().LeaderOf(q)
			if byNode[node] == nil {
				byNode[node] = map[uint64]*parcel{}
			}
			byNode[node][id] = p
		}
	}
	delete(byNode, "")
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	_ = each(slices.Collect(maps.Keys(byNode)), -1, func(node string) error { // the receipts have the errors
		a, err := s.askMember(ctx, node, &request{Op: op, Revision: revision, Parcels: byNode[node]})
		for id := range byNode[node] {
			if err != nil {
				receipts[id].Failure = err.Error()
			} else if r := a.Receipts[id]; r != nil {
				*receipts[id] = *r
			}
		}
		return nil
	})
	return receipts
}

var errLeaderless = errors.New("it has no leader")

// receive is the leader's side of deliver.
func (s *Service) receive(ctx context.Context, r *request) (map[uint64]*receipt, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime-time.Second)
	defer cancel()
	receipts, work, limit := map[uint64]*receipt{}, apply, writers
	switch r.Op {
	case opHold:
		work, limit = hold, s.readers()*s.readers()
	case opSkip:
		work = skip
	case opAdopt:
		work = s.adoptParcel
	case opProbe:
		work, limit = probe, s.readers()*s.readers()
	}
	for id := range r.Parcels {
		receipts[id] = new(receipt)
	}
	return receipts, each(slices.Collect(maps.Keys(receipts)), limit, func(id uint64) error {
		if s.broker.State().Pairing().Revision != r.Revision {
			return errChanged
		}
		err := cmp.Or(ctx.Err(), errLeaderless)
		if e := s.broker.Engine(id); e != nil && ctx.Err() == nil {
			err = work(ctx, e, r.Parcels[id], receipts[id])
		}
		if err != nil {
			receipts[id].Failure = textOf(err)
		}
		return nil
	})
}

// hold describes a copy.
func hold(ctx context.Context, e *cluster.Engine, _ *parcel, r *receipt) (err error) {
	switch {
	case e.Stream != nil:
		r.Holding.Stream, err = holdStream(e.Stream)
	case e.MQTT != nil:
		r.Holding.Digests = e.MQTT.BeginCopy()
		r.Parked = e.MQTT.Parked()
		err = commitStore(ctx, e)
	default:
		var h *queue.CopyInventory
		h, r.Ticket, err = e.Queue.StandbyCopy().Inventory()
		h.Doubtful = h.Doubtful || e.Older
		r.Holding.Queue = *h
	}
	return err
}

// commitStore waits for the writes of an MQTT store, and fails if that has ignored them.
func commitStore(ctx context.Context, e *cluster.Engine) error {
	if err := awaitDone(ctx, e.Queue.Verify); err != nil {
		return err
	}
	_, err := e.Queue.Status()
	return err
}

var errKind = errors.New("it is a stream in only one of the clusters")

// fits reports whether c is for the kind of e.
func (c content) fits(e *cluster.Engine) bool {
	return (c.Stream == nil || e.Stream != nil) && (c.Store == nil || e.MQTT != nil) && (c.Queue == nil || e.Queue != nil)
}

// apply stores a parcel in a copy.
func apply(ctx context.Context, e *cluster.Engine, p *parcel, r *receipt) error {
	r.Ticket = p.Ticket
	switch c := p.Content; {
	case !c.fits(e):
		return errKind
	case c.Stream != nil:
		return applyStream(e.Stream, c.Stream)
	case c.Store != nil:
		e.MQTT.Apply(c.Store)
		return commitStore(ctx, e)
	case c.Queue != nil:
		n, err := await(ctx, func(done func(int, error)) { e.Queue.StandbyCopy().Apply(p.Ticket, c.Queue, done) })
		r.Ticket, r.Empty = p.Ticket+1, n == 0
		return err
	case e.Stream != nil:
		return applyNames(e.Stream, p.Names)
	}
	return addKeys(e, p.Keys)
}

func addKeys(e *cluster.Engine, all []byte) error {
	for keys := range slices.Chunk(all, dedup.KeysPerPiece*dedup.EntryLen) {
		if _, err := e.Queue.Restorer().AddKeys(keys, 0); err != nil {
			return err
		}
	}
	return nil
}

// adoptParcel appends rescued messages.
func (s *Service) adoptParcel(ctx context.Context, e *cluster.Engine, p *parcel, r *receipt) (err error) {
	r.Taken = p.Content.count()
	switch c := p.Content; {
	case planted.On(planted.RescueNothing):
	case !c.fits(e):
		return errKind
	case c.Stream != nil:
		return adoptStream(e.Stream, c.Stream)
	case c.Store != nil:
		if err := s.catchUp(ctx); err != nil { // the store drops the messages for a queue that it does not know
			return err
		}
		e.MQTT.Adopt(c.Store)
		return commitStore(ctx, e)
	case c.Queue != nil:
		r.Taken, err = await(ctx, func(done func(uint64, error)) { e.Queue.Restorer().Adopt(c.Queue, done) })
		if e.Def.Role() == meta.RoleHistory { // it is meant to be full
			r.Taken = c.count()
		}
		if err == nil && r.Taken == c.count() {
			return addKeys(e, p.Keys)
		}
	case e.Stream != nil:
		return adoptNames(e.Stream, &p.Probe.Stream)
	}
	return err
}
