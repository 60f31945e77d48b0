package standby

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
)

// maxOmissions bounds the omissions that have a name. The others are summed up for each vhost.
const maxOmissions = 100

// omission is a queue or an exchange whose messages no standby copies. They end when their cluster
// becomes one.
type omission struct {
	check.Object
	Messages uint64
	Why      string
}

// The values of omission.Why. They are stored.
const (
	notDurable    = "it is not durable, so no standby has it"
	isExclusive   = "it is exclusive, and ends with its connection"
	storeIsLeft   = "it is not durable, so no standby has its messages"
	nodeIsSilent  = "it is not durable, so no standby has it; its node does not say how many messages it holds"
	othersAreLeft = "they are not durable"
)

// objectOf returns what the messages of q belong to.
func objectOf(q *meta.Queue) check.Object {
	if exchange, store := q.StoreOf(); store && q.Role() != meta.RoleMQTTStore {
		return check.Exchange(q.VHost, exchange)
	}
	return check.Queue(q.VHost, q.Name)
}

// omissions returns those of this cluster now. Of the queues that come and go with their clients or
// exchanges, it has only those with messages.
func (s *Service) omissions(ctx context.Context) (list []omission) {
	queues := slices.DeleteFunc(slices.Collect(s.broker.State().AllQueues()), func(q *meta.Queue) bool {
		onlyCopies := q.Role() == meta.RoleHistory || q.Role() == meta.RoleDeduplication
		return q.Lasts(meta.ThroughStandby) || q.Hidden() || onlyCopies
	})
	var mu sync.Mutex
	_ = each(queues, writers, func(q *meta.Queue) error { // a failure is part of the result
		o, answered := omission{Object: objectOf(q), Why: notDurable}, false
		if ctx.Err() == nil && s.reachable(q) {
			has, err := s.broker.Leaders().Handle(q).Status()
			o.Messages, answered = uint64(has.Held()), err == nil
		}
		switch fleeting := q.Exclusive || o.Kind == losses.Exchange; {
		case fleeting && o.Messages == 0:
			return nil
		case q.Exclusive:
			o.Why = isExclusive
		case fleeting:
			o.Why = storeIsLeft
		case !answered:
			o.Why = nodeIsSilent
		}
		mu.Lock()
		defer mu.Unlock()
		list = append(list, o)
		return nil
	})
	return shorten(list)
}

// shorten keeps the names of the omissions with the most messages.
func shorten(list []omission) []omission {
	slices.SortFunc(list, func(a, b omission) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
	var named []omission
	others := map[string]uint64{}
	for _, o := range list {
		if len(named) < maxOmissions && o.Why != othersAreLeft {
			named = append(named, o)
		} else {
			others[o.VHost] += o.Messages
		}
	}
	for _, vhost := range slices.Sorted(maps.Keys(others)) {
		named = append(named, omission{check.Queue(vhost, losses.Others), others[vhost], othersAreLeft})
	}
	return named
}

// askOmissions returns those of the primary, and the exclusive queues of an earlier answer that have
// ended since.
func (f *follower) askOmissions(ctx context.Context, earlier []omission) ([]omission, error) {
	if f.version < meta.FeatureOmissions {
		const why = "its release does not tell which of its queues are not durable, and no standby has those"
		return []omission{{Object: check.Object{Kind: "the former primary", Name: f.pair.Endpoint.String()}, Why: why}}, nil
	}
	a, err := f.ask(ctx, &request{Op: opOmit})
	if err != nil {
		return nil, err
	}
	list := a.Omitted
	for _, was := range earlier {
		if !slices.ContainsFunc(a.Omitted, func(o omission) bool { return o.Object == was.Object }) && was.Why == isExclusive {
			list = append(list, was)
		}
	}
	return shorten(list), nil
}

func announce(report *check.Report, list []omission) {
	for _, o := range list {
		report.LeaveOut(o.Object, o.Messages, o.Why)
	}
}

// recordOmitted enters omissions in this cluster's losses. The change of the role that drops them calls
// it, and so no repeated command does.
func (s *Service) recordOmitted(ctx context.Context, list []omission) {
	var report check.Report
	announce(&report, list)
	report.Record(ctx, s.broker)
}
