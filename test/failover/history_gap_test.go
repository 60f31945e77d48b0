package failover

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/records"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// The history admits a gap for a removed node, even if that has never stored an event.
func TestHistoryGapOfRemovedNode(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		admin, victim := c.Nodes[0].Admin(), c.Nodes[2]
		policy := &adminv1.Policy{Vhost: "/", Name: "history", Pattern: ".*", ApplyTo: "all", Definition: `{"history":"1h"}`}
		must(admin.PutPolicy(t.Context(), &adminv1.PutPolicyRequest{Policy: policy}))
		ch := must(must(c.DialAMQP(victim.URL())).Channel())
		testmust.Succeed(t, ch.Confirm(false))
		must(ch.PublishWithDeferredConfirm("amq.direct", "", false, false, amqp.Publishing{MessageId: "m"})).Wait()
		victim.Kill()
		time.Sleep(10 * time.Second)
		must(admin.RemoveNode(t.Context(), &adminv1.RemoveNodeRequest{Node: victim.Name}))
		time.Sleep(5 * time.Second)

		story := must(admin.GetMessageHistory(t.Context(), &adminv1.GetMessageHistoryRequest{Vhost: "/", MessageId: "m"}))
		if gaps := story.GetGaps(); len(gaps) != 1 || gaps[0].GetNode() != victim.Name || gaps[0].GetReason() != string(records.Removal) {
			t.Errorf("got %v, want one gap, for the removal of %s", story, victim.Name)
		}
	})
}
