package leadership

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestInvariantsCanFail(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		gone, err := a.cluster.Propose(t.Context(), meta.DeclareQueue{Queue: meta.Queue{VHost: "v", Name: "gone", Leader: "a"}})
		must(t, err)
		_, err = a.cluster.Propose(t.Context(), meta.DeleteQueue{VHost: "v", Name: "gone", ID: gone.Queue.ID})
		must(t, err)
		type (
			engines = map[uint64]*ledQueue
			used    = map[uint64]*usedQueue
		)
		s, e := a.cluster.State(), &ledQueue{def: q}
		for rule, spoil := range map[string]func(*Leaders){
			"only the leader runs":       func(l *Leaders) { l.cluster = b.cluster },
			"an engine for each":         func(l *Leaders) { clear(l.queues.led) },
			"its queue's current group":  func(l *Leaders) { l.queues.led[q.ID] = &ledQueue{def: &meta.Queue{Group: 1}} },
			"a leaving engine":           func(l *Leaders) { l.queues.leaving = engines{q.ID: e} },
			"a deleted queue has no":     func(l *Leaders) { l.handles.all = used{gone.Queue.ID: {def: gone.Queue}} },
			"follows the current leader": func(l *Leaders) { l.handles.all = used{q.ID: {def: &meta.Queue{ID: q.ID, Leader: "b"}}} },
			"neither deleted nor in use": func(l *Leaders) { l.arrivals.byQueue = map[uint64]*arrival{q.ID: {busy: true, taken: true}} },
		} {
			l := &Leaders{cluster: a.cluster, queues: registry{led: engines{q.ID: e}}}
			l.Review(s)
			spoil(l)
			testchecks.Breaks(t, rule, func() { l.Review(s) })
		}
	})
}
