package cluster

import (
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/machine"
)

// witnessed adds a test's witness to the observer of a queue, which may be nil.
type witnessed struct {
	broker   *Broker
	witness  machine.Witness
	def      *meta.Queue
	observer queue.Observer
}

func (w witnessed) observed() bool { return w.observer != nil && w.observer.Active() }

func (w witnessed) inStandby() bool {
	s := w.broker.applying.Load()
	return s != nil && standbyRoleIn(s) == queue.Copy
}

func (w witnessed) Active() bool { return true }

func (w witnessed) Enqueued(p queue.Piece) {
	for offset, r := range p.All {
		w.witness.Enqueued(w.def.VHost, w.def.Name, offset, r.Body, w.inStandby())
	}
	if w.observed() {
		w.observer.Enqueued(p)
	}
}

func (w witnessed) Declined(why queue.Fate, properties []byte) {
	if w.observed() {
		w.observer.Declined(why, properties)
	}
}

func (w witnessed) Left(why queue.Fate, offsets queue.Range) {
	if !w.inStandby() {
		w.witness.Dropped(w.def.VHost, w.def.Name, offsets.First, offsets.Last)
	}
	if w.observed() {
		w.observer.Left(why, offsets)
	}
}
