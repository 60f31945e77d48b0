package protocols

import (
	"fmt"
	"strings"
	"testing"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestStoresShareTheNodesMemory(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	s, large := startMQTT(t, func(c *config.Config) { c.HTTP.Listen, c.MQTT.MaxStoreMemory = "127.0.0.1:0", 1<<20 }), strings.Repeat("x", 300_000)
	in := func(vhost string) mqttClient { return s.dial("c", resuming, credentials(vhost+":guest", "guest")) }
	for _, vhost := range []string{"a", "b", "modest"} {
		s.request("guest", "PUT /api/vhosts/"+vhost, "{}", "^20")
		s.request("guest", "PUT /api/permissions/"+vhost+"/guest", `{"configure":".*","write":".*","read":".*"}`, "^20")
	}
	for i, vhost := range []string{"a", "a", "b", "b", "a", "modest"} {
		refused := in(vhost).publish(retained(fmt.Sprint(i), large, 1)) == mq.QuotaExceeded
		s.equal(fmt.Sprint("refusal of message ", i), refused, i == 3 || i == 4)
	}
	s.request("guest", "GET /api/brokerd/doctor", "", "share of the node's memory")
	s.request("guest", "GET /metrics", "", `\nbrokerd_mqtt_store_memory_bytes 1\.?2`)

	s.stop()
	s.host.Config.MQTT.MaxStoreMemory /= 2
	s = s.restarted()
	c := in("a")
	for _, topic := range []string{"0", "1"} {
		c.subscribe(1, topic).take(topic, large, 1)
	}
	s.equal("a further message", c.publish(retained("6", large, 1)), mq.QuotaExceeded)
	s.equal("refusal of a smaller one for a topic", in("b").publish(retained("2", "x", 1)).Failed(), false)
	s.dial("p", resuming, credentials("a:guest", "guest")).publish(message("0", "QoS 2 goes on", 2))
	c.take("0", "QoS 2 goes on", 1)
}
