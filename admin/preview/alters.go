package preview

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

// alterations holds the objects of Change.Alters by name.
type alterations struct {
	queues    map[string]*meta.Queue
	exchanges map[string]*meta.Exchange
}

func alterationsOf(t Topology) alterations {
	a := alterations{map[string]*meta.Queue{}, map[string]*meta.Exchange{}}
	for _, q := range t.Queues {
		a.queues[q.Name] = q
	}
	for _, x := range t.Exchanges {
		a.exchanges[x.Name] = x
	}
	return a
}

// queue returns q with the arguments that it gets.
func (a alterations) queue(q *meta.Queue) *meta.Queue {
	if next := a.queues[q.Name]; next != nil {
		q = new(*q)
		q.Arguments = next.Arguments
	}
	return q
}

// exchange returns x with the arguments that it gets.
func (a alterations) exchange(x *meta.Exchange) *meta.Exchange {
	return cmp.Or(a.exchanges[x.Name], x)
}

// andAltered returns what the routes gain after the change. An altered exchange replaces the present one.
func (c *Change) andAltered(creates Topology) Topology {
	creates.Exchanges = slices.Concat(creates.Exchanges, c.Alters.Exchanges)
	return creates
}

// altersTooNew reports whether the alterations of c store something that the oldest reader of s does
// not know. All need the same version.
func (c *Change) altersTooNew(s *meta.State) bool {
	return !c.Alters.empty() && s.WouldClose(meta.SetExchangeArguments{})
}
