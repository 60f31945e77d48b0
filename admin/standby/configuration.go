package standby

import (
	"context"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Configuration stands for the objects that a node's settings declare.
type Configuration interface {
	// Declared returns a test for those objects in s.
	Declared(ctx context.Context, s *meta.State) func(meta.Entity) bool
	// Prepare declares those that a standby does not copy. It precedes the change of the role, so that
	// the first client and the first dead letter find them. It must not take long, and cannot refuse.
	Prepare(ctx context.Context)
}

type unconfigured struct{}

func (unconfigured) Prepare(context.Context) {}

func (unconfigured) Declared(context.Context, *meta.State) func(meta.Entity) bool {
	return func(meta.Entity) bool { return false }
}

// checkNew refuses a cluster that has more than its configuration declares.
func (s *Service) checkNew(ctx context.Context, discard bool) error {
	const notEmpty = "this cluster is not empty: it has %s. Only a new cluster can become a standby"
	state := s.broker.State()
	if e := firstAddition(state, s.Configuration.Declared(ctx, state)); e != nil {
		return refusef(notEmpty, describe(e))
	}
	return each(slices.Collect(state.AllQueues()), readers, func(q *meta.Queue) error {
		has, err := s.broker.Leaders().Handle(q).Status()
		switch {
		case err != nil:
			return refusef("%s may have messages, and cannot be asked: %s", describe(q), textOf(err))
		case has.Ready+has.Unacked+has.Delayed+has.DeadLetters > 0:
			return refusef(notEmpty, "messages in "+describe(q))
		case has.Consumers > 0 && !discard: // a busy primary can look new in all other respects
			return refusef("this cluster may be in use: %s has consumers. --discard makes it a standby all the same", describe(q))
		}
		return nil
	})
}

// firstAddition returns a definition that a new cluster does not have, or nil.
func firstAddition(s *meta.State, declared func(meta.Entity) bool) meta.Entity {
	for q := range s.AllQueues() {
		if _, store := q.StoreOf(); !store && !declared(q) {
			return q
		}
	}
	vhosts := 0
	// Transient exchanges have never kept a cluster from following.
	for _, entity := range slices.DeleteFunc(s.Lacking(new(meta.State), meta.ThroughOldStandby, same), declared) {
		added := false
		switch e := entity.(type) {
		case *meta.VHost:
			vhosts++
			added = vhosts > 1
		case *meta.Exchange:
			added = !e.BuiltIn()
		case *meta.Policy:
			added = !e.Operator // vhost_defaults may ask for one
		case *meta.Parameter:
			added = e.Enabled()
		case *meta.Binding:
			added = true
		}
		if added {
			return entity
		}
	}
	return nil
}
