//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"

	paho5 "github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMQTTClients runs everyday scenarios whose clients use different nodes.
func TestMQTTClients(t *testing.T) {
	t.Parallel()
	g, web := newGroup(t, 3), testnet.FreeAddress(t)
	var addresses []string
	for i, m := range g.nodes {
		addresses = append(addresses, testnet.FreeAddress(t))
		m.set("mqtt.listen", addresses[i])
	}
	g.nodes[2].set("web_mqtt.listen", web)
	g.start()

	t.Run("Paho Python", func(t *testing.T) {
		for path, want := range map[string]string{client(t, "paho_scenario.py"): "",
			"../../examples/mqtt/device.py": "office sees: online\noffice sees: offline\noffice sees: online\npump does: dose 5 ml\n"} {
			command, _, err := interpreter(debianPython(), "-c", "import paho.mqtt")(t, path)
			if err != nil {
				missing(t, "%v", err)
			}
			out, err := run(t, 2*patience, []string{"MQTT_ADDRESS=" + addresses[1]}, command[0], append(command[1:], addresses...)...)
			if err != nil || !strings.HasSuffix(out, want) {
				t.Errorf("%s: %v, it printed\n%s", path, err, out)
			}
		}
	})
	t.Run("mosquitto", func(t *testing.T) { mosquittoScenario(t, addresses) })
	t.Run("Paho Go 5", func(t *testing.T) { paho5Scenario(t, addresses) })
	t.Run("Paho Go 3", func(t *testing.T) { paho3Scenario(t, g, addresses, web) })
}

// mosquittoScenario has a session collect messages while it is offline, and reads a retained one.
func mosquittoScenario(t *testing.T, addresses []string) {
	if _, err := exec.LookPath("mosquitto_sub"); err != nil {
		missing(t, "%v", err)
	}
	for _, v := range []string{"mqttv31", "mqttv311", "mqttv5"} {
		for i, step := range []struct{ command, want string }{
			{"sub -c -i V -q 2 -t V/# -E", ""},
			{"pub -q 1 -t V/a -m one", ""},
			{"pub -q 2 -t V/b.c -m two -r", ""},
			{"sub -q 1 -t V/+ -C 1 -F %t,%p,%q,%r", "V/b.c,two,1,1\n"},
			{"sub -c -i V -t other -C 2 -F %p,%q,%r", "one,1,0\ntwo,2,0\n"},
		} {
			host, port, _ := net.SplitHostPort(addresses[i%3])
			words := strings.Fields("mosquitto_" + strings.ReplaceAll(step.command, "V", v))
			out, err := run(t, patience, nil, words[0], append(words[1:], "-V", v, "-h", host, "-p", port, "-u", "guest", "-P", "guest")...)
			if err != nil || out != strings.ReplaceAll(step.want, "V", v) {
				t.Fatalf("%v: %v, it printed %q, want %q", words, err, out, step.want)
			}
		}
	}
}

func expectEvent(t *testing.T, events <-chan string, want string) {
	t.Helper()
	var got string
	if testwait.Returned(t, want, func() { got = <-events }); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

// paho5Scenario sends messages with properties, and takes over a client id from another node.
func paho5Scenario(t *testing.T, addresses []string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	must := func(_ any, err error) { t.Helper(); testmust.Succeed(t, err) }
	connect := func(node int, id string) (*paho5.Client, chan string) {
		nc, err := net.Dial("tcp", addresses[node])
		must(nc, err)
		events := make(chan string, 10)
		c := paho5.NewClient(paho5.ClientConfig{Conn: nc, PacketTimeout: patience,
			OnServerDisconnect: func(d *paho5.Disconnect) { events <- fmt.Sprintf("disconnect %X", d.ReasonCode) }})
		c.AddOnPublishReceived(func(r paho5.PublishReceived) (bool, error) {
			events <- fmt.Sprint(r.Packet.Topic, " ", r.Packet.QoS, r.Packet.Properties.User, *r.Packet.Properties.SubscriptionIdentifier)
			return true, nil
		})
		must(c.Connect(ctx, &paho5.Connect{ClientID: id, CleanStart: true, KeepAlive: 60, UsernameFlag: true, Username: "guest",
			PasswordFlag: true, Password: []byte("guest"), WillMessage: &paho5.WillMessage{Topic: "five/will", QoS: 1}}))
		t.Cleanup(func() { _ = c.Disconnect(&paho5.Disconnect{}) })
		return c, events
	}
	watcher, seen := connect(0, "watcher")
	must(watcher.Subscribe(ctx, &paho5.Subscribe{Subscriptions: []paho5.SubscribeOptions{{Topic: "five/+", QoS: 2}},
		Properties: &paho5.SubscribeProperties{SubscriptionIdentifier: new(9)}}))
	device, ended := connect(1, "device")
	for qos := range byte(3) {
		must(device.Publish(ctx, &paho5.Publish{Topic: "five/a", QoS: qos, Properties: &paho5.PublishProperties{User: paho5.UserProperties{{Key: "k", Value: "v"}}}}))
		expectEvent(t, seen, fmt.Sprint("five/a ", qos, " [{k v}] 9"))
	}
	connect(2, "device")
	expectEvent(t, ended, "disconnect 8E")
	expectEvent(t, seen, "five/will 1 [] 9")
}

// paho3Scenario resumes a session over a WebSocket after its first node is killed.
func paho3Scenario(t *testing.T, g *group, addresses []string, web string) {
	wait := func(token paho3.Token) {
		t.Helper()
		if !token.WaitTimeout(patience) || token.Error() != nil {
			t.Fatalf("not done: %v", token.Error())
		}
	}
	const count = 300
	events := make(chan string, count)
	connect := func(url, id string) paho3.Client {
		c := paho3.NewClient(paho3.NewClientOptions().AddBroker(url).SetClientID(id).SetCleanSession(false).SetProtocolVersion(4).
			SetUsername("guest").SetPassword("guest").SetAutoReconnect(false).
			SetDefaultPublishHandler(func(_ paho3.Client, m paho3.Message) { events <- string(m.Payload()) }))
		testwait.Until(t, "connected", func() bool { token := c.Connect(); return token.Wait() && token.Error() == nil })
		t.Cleanup(func() { c.Disconnect(0) })
		return c
	}
	wait(connect("tcp://"+addresses[0], "meter").Subscribe("three/#", 2, nil))
	sender := connect("tcp://"+addresses[1], "sender")
	g.nodes[0].kill()
	var sent []paho3.Token
	for i := range count {
		sent = append(sent, sender.Publish("three", 2, false, fmt.Sprint(i)))
	}
	connect("ws://"+web+"/ws", "meter")
	for i, token := range sent {
		wait(token)
		expectEvent(t, events, fmt.Sprint(i))
	}
	for command, want := range map[string]string{"list_mqtt_connections": "sender\t{'MQTT',{3,1,1}}", "list_web_mqtt_connections": "meter\t{'Web MQTT',{3,1,1}}"} {
		if out, _ := g.nodes[1].ctl(command, "client_id", "protocol"); !strings.Contains(out, want) { // it also reports the lost node
			t.Errorf("%s printed %q, want %q", command, out, want)
		}
	}
}
