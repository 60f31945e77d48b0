package failover

import (
	"context"
	"testing"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// A device leaves a node that is cut off, and the store takes its retained will over. The node learns
// that only when it tries to retain the will. Until the store has published it, a later leader needs it.
// The cluster runs on fake time, so the sleeps take none, and do not depend on the machine.
func TestNodeLeavesASeizedWillToTheStore(t *testing.T) {
	t.Parallel()
	t.Run("the link stays", func(t *testing.T) { leavesSeizedWill(t, func(outage) {}) })
	t.Run("the link is cut again", func(t *testing.T) {
		leavesSeizedWill(t, func(o outage) {
			time.Sleep(5 * willLinkDelay / 2) // the node has asked, but has not yet revoked the will
			o.c.Isolate(o.far)
			time.Sleep(4 * time.Second) // longer than a node waits for the store
			o.c.Heal()
		})
	})
}

const willLinkDelay = 100 * time.Millisecond

func leavesSeizedWill(t *testing.T, afterHealing func(outage)) {
	withOutage(t, func(o outage) {
		connect := func(n *testcluster.Node, id string) *testmqtt.Client {
			return must(testmqtt.Connect(must(o.c.Dial(o.Context(), n.MQTT())), mq.Connect{
				Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest"),
				Will: mq.Message{Topic: []byte(id), Payload: []byte("gone"), QoS: 1, Retain: true}}))
		}
		for _, n := range o.c.Nodes {
			n.Broker().MQTT().PublishWillsBy(func(ctx context.Context, _ string, _ mqttstore.Author, _ []byte) { <-ctx.Done() })
		}
		connect(o.near, "first") // its node leads the store
		former := connect(o.far, "device")

		o.c.Isolate(o.far)
		time.Sleep(10 * time.Second) // the others notice the cut, but do not end the node's run
		connect(o.near, "device")
		o.ok(former.Close())
		time.Sleep(100 * time.Millisecond) // the node cannot ask the store, and begins to publish
		o.c.Heal()
		o.c.Slow(o.far, o.near, willLinkDelay)
		afterHealing(o)
		time.Sleep(30 * time.Second) // it has settled the will

		if n := must(o.near.Broker().MQTT().Store().Stats("/")).Wills; n != 3 {
			o.Errorf("the store has %d wills, want those of the two connections and the one that it is publishing", n)
		}
	})
}
