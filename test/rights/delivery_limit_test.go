package rights

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

func TestNoNameEscapesTheDeliveryLimit(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		const limit, tries = 2, 6
		must(s.broker.Admin().PutPolicy(s.ctx, meta.Policy{VHost: "/", Name: "cap", Operator: true, Definition: []byte(`{"delivery-limit": 2}`)}))
		conn := must(s.DialAMQP(s.node.URL()))
		deliveries := func(rest, kind string) (n int) {
			name := s.declare(meta.SessionPrefix+kind+rest, kind)
			for s.publish(name); n < tries; n++ {
				ch := must(conn.Channel())
				select {
				case d := <-must(ch.Consume(name, "c", false, true, false, false, nil)):
					if check(ch.Cancel("c", false)); n%2 == 0 { // otherwise the channel's end requeues it
						check(d.Reject(true))
					}
					check(ch.Close())
				case <-time.After(time.Second):
					return n
				}
			}
			return n
		}
		for _, kind := range []string{"classic", "quorum"} {
			for _, rest := range []string{"qos0", "qos1", "qos2"} {
				if got := deliveries(rest, kind); got != limit+1 {
					t.Errorf("%s %s: %d deliveries, want %d", kind, rest, got, limit+1)
				}
			}
		}
		// The sessions of an older node requeue as this consumer does, and must lose nothing.
		old := *s.broker.State().Node(s.broker.NodeID())
		old.CommandVersion = meta.FeatureSessionLimits - 1
		must(s.broker.Meta().Propose(s.ctx, meta.PutNode{Node: old}))
		if got := deliveries("-oldqos1", "quorum"); got != tries {
			t.Errorf("during an upgrade the message is gone after %d deliveries", got)
		}
	})
}
