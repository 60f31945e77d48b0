package protocols

import (
	"fmt"
	"testing"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The node of a clean and a persistent member dies while each holds a message.
func TestSharedQoS2ReachesNoSecondMember(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		dial := func(node int, id string, options ...option) mqttClient {
			m := mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
			for _, o := range append(options, property(mq.ReceiveMaximum, 1)) {
				o(&m)
			}
			return mqttClient{must(testmqtt.Connect(must(c.Dial(t.Context(), c.Nodes[node].MQTT())), m)), mqttSite{T: t}}
		}
		const filter = "$share/g/t"
		p, kept := dial(1, "p"), dial(0, "kept", resuming).subscribe(2, filter)
		p.publish(message("t", "for kept", 2))
		id := kept.expect("t", "for kept", 2).ID
		p.publish(message("t", "for clean", 2))
		time.Sleep(time.Minute) // a member that has no room takes no more
		dial(0, "clean").subscribe(2, filter).expect("t", "for clean", 1)
		other := dial(2, "other", resuming).subscribe(2, filter)
		c.Nodes[0].Kill()
		time.Sleep(20 * time.Second)
		serve := func(to mqttClient) {
			for i := range 150 { // the store forgets some meanwhile
				p.publish(message("t", fmt.Sprint(i), 2))
				to.take("t", fmt.Sprint(i), 2)
			}
		}
		other.take("t", "for clean", 2) // it outlives the clean session
		serve(other)
		other.disconnect()

		kept = dial(1, "kept", resuming)
		m := kept.expect("t", "for kept", 2)
		p.s.equal("id and dup", []any{m.ID, m.Dup}, []any{id, true})
		kept.ack(mq.TypePubrec, id)
		kept.await(mq.TypePubrel, id)
		kept.ack(mq.TypePubcomp, id)
		serve(kept)
	})
}

func TestSessionWithARateHoardsNoSharedMessages(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		s := mqttSiteAt(t, c.Nodes[0])
		s.policy("slow", `{"max-delivery-rate": "1/h"}`)
		dial := func(id string) mqttClient {
			m := mq.Connect{Version: mq.V5, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
			resuming(&m)
			property(mq.ReceiveMaximum, 1)(&m)
			return mqttClient{must(testmqtt.Connect(must(c.Dial(t.Context(), c.Nodes[0].MQTT())), m)), s}
		}
		p, slow := dial("p"), dial("slow").subscribe(2, "$share/g/t")
		for _, payload := range []string{"delivered", "waits for the rate", "free"} {
			p.publish(message("t", payload, 2))
		}
		slow.take("t", "delivered", 2)
		time.Sleep(time.Minute)
		dial("other").subscribe(2, "$share/g/t").take("t", "free", 2)
	})
}

func TestSharedQoS2WaitsForTheUpgrade(t *testing.T) {
	t.Parallel()
	s := startMQTT(t, testcluster.UpgradedFrom(t, meta.Release03))
	c := s.dial("c", resuming).subscribe(2, "$share/g/t")
	s.dial("p").publish(message("t", "", 2))
	c.take("t", "", 1)
}
