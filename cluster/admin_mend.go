package cluster

import (
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
)

// PauseQueue stops or resumes the deliveries of a queue, even while it has no leader. Errors: 403,
// 404, 405, and those of a proposal.
func (a *Access) PauseQueue(name string, paused bool) error {
	r := resource{kindQueue, CleanName(name), a.vhost}
	if err := a.check(auth.Configure, r); err != nil {
		return err
	}
	q := a.broker.State().Queue(r.vhost, r.name)
	if q == nil {
		return wire.Errorf(wire.NotFound, "no %s", r)
	}
	if err := a.checkExclusive(q); err != nil {
		return err
	}
	_, err := a.propose(meta.PauseQueue{ID: q.ID, Paused: paused})
	return err
}

// DelayStore finds the queue in which an exchange keeps its delayed messages. They are meant for
// the queues of other users too, so a change needs the right to delete the exchange. Errors: 403,
// 404, 406.
func (a *Access) DelayStore(name string, change bool) (*meta.Queue, error) {
	r := resource{kindExchange, CleanName(name), a.vhost}
	err := a.check(auth.Read, r)
	if err == nil && change {
		err = a.check(auth.Configure, r)
	}
	if err != nil {
		return nil, err
	}
	s := a.broker.State()
	x := s.Exchange(r.vhost, r.name)
	if x == nil {
		return nil, wire.Errorf(wire.NotFound, "no %s", r)
	}
	if q := s.AnyQueue(x.VHost, x.StoreName()); q != nil && q.Role() == meta.RoleDelay {
		return q, nil
	}
	return nil, errPrecondition("%s has the type %s, and delays no messages", r, x.Type)
}
