//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// estate is a cluster whose MQTT clients leave wills on the topic of their id.
type estate struct {
	*group
	addresses map[*member]string
}

func newEstate(t *testing.T, nodes int, options ...groupOption) estate {
	e := estate{newGroup(t, nodes, options...), map[*member]string{}}
	for _, m := range e.nodes {
		e.addresses[m] = testnet.FreeAddress(t)
		m.set("mqtt.listen", e.addresses[m])
		m.set("http.listen", testnet.FreeAddress(t))
	}
	return e
}

func startEstate(t *testing.T, nodes int, options ...groupOption) estate {
	e := newEstate(t, nodes, options...)
	e.start()
	return e
}

func leavingWill(m *mq.Connect) {
	m.Will.Topic, m.Will.Payload, m.Will.QoS = append([]byte("state/"), m.ClientID...), []byte("gone"), 1
}

func retainingWill(m *mq.Connect) { leavingWill(m); m.Will.Retain = true }

func resumingSession(m *mq.Connect) {
	m.CleanStart, m.Properties = false, m.Properties.AddNumber(mq.SessionExpiry, 3600)
}

func delayingWill(seconds uint32) func(*mq.Connect) {
	return func(m *mq.Connect) {
		leavingWill(m)
		resumingSession(m)
		m.Will.Properties = m.Will.Properties.AddNumber(mq.WillDelay, seconds)
	}
}

func (e estate) dial(m *member, id string, options ...func(*mq.Connect)) *testmqtt.Client {
	e.t.Helper()
	connect := mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
	for _, o := range options {
		o(&connect)
	}
	testmust.Succeed(e.t, m.proc.Listening(e.addresses[m]))
	c, err := testmqtt.Dial(e.addresses[m], connect)
	testmust.Succeed(e.t, err)
	e.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (e estate) publish(c *testmqtt.Client, id, body string, retain bool) {
	e.t.Helper()
	m := mq.Publish{ID: 1, Message: mq.Message{Topic: []byte("state/" + id), QoS: 1, Payload: []byte(body), Retain: retain}}
	testmust.Succeed(e.t, c.Send(m.Append(nil, mq.V5)))
	_, err := c.Await(mq.TypePuback)
	testmust.Succeed(e.t, err)
}

func (e estate) watch(m *member, id string, options ...func(*mq.Connect)) *testmqtt.Client {
	e.t.Helper()
	c := e.dial(m, id, options...)
	testmust.Succeed(e.t, c.Subscribe(1, "state/#"))
	return c
}

// expect reads the next messages, each given as "id payload", in any order.
func (e estate) expect(c *testmqtt.Client, want ...string) {
	e.t.Helper()
	var got []string
	for range want {
		m, err := c.Receive()
		if err != nil || m.QoS != 1 {
			e.t.Fatalf("after %q: %v with QoS %d, want %q with QoS 1", got, err, m.QoS, want)
		}
		got = append(got, fmt.Sprintf("%s %s", m.Topic[len("state/"):], m.Payload))
		testmust.Succeed(e.t, c.Send(mq.Ack{Type: mq.TypePuback, ID: m.ID}.Append(nil, mq.V5)))
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		e.t.Fatalf("got %q, want %q", got, want)
	}
}

// awaitWills waits until the given nodes, of which one leads the store, count n wills.
func (e estate) awaitWills(n int, nodes ...*member) {
	e.t.Helper()
	testwait.Within(e.t, patience, fmt.Sprint(n, " stored wills"), func() bool {
		sum := 0
		for _, m := range nodes {
			sum += int(m.metrics()["brokerd_mqtt_wills"])
		}
		return sum == n
	})
}

// The node that dies also leads the store, because its client is the first with a will.
func TestMQTTWillsOfKilledNode(t *testing.T) {
	t.Parallel()
	e := startEstate(t, 3)
	a, b, c := e.nodes[0], e.nodes[1], e.nodes[2]
	program, err := brokerctl()
	testmust.Succeed(t, err)
	control(t, program, b, "add_user", "banned", "secret")
	control(t, program, b, "set_permissions", "banned", ".*", ".*", ".*")
	e.dial(a, "plain", leavingWill)
	e.dial(a, "retained", retainingWill)
	e.dial(a, "delayed", delayingWill(1))
	e.dial(a, "resumed", delayingWill(3000))
	e.dial(a, "replaced", delayingWill(3000))
	e.dial(a, "banned", leavingWill, func(m *mq.Connect) { m.User, m.Password = []byte("banned"), []byte("secret") })
	e.dial(b, "bystander", leavingWill)
	polite := e.dial(a, "polite", leavingWill)
	e.awaitWills(8, e.nodes...)
	testmust.Succeed(t, polite.Send(mq.Ack{Type: mq.TypeDisconnect}.Append(nil, mq.V5)))
	e.awaitWills(7, e.nodes...)
	control(t, program, b, "set_permissions", "banned", ".*", "^$", ".*")
	watcher := e.watch(c, "watcher")

	a.kill()
	e.expect(watcher, "plain gone", "retained gone", "delayed gone")
	e.awaitWills(3, b, c)
	e.dial(b, "resumed", resumingSession)
	e.dial(b, "replaced")
	e.expect(watcher, "replaced gone")
	e.awaitWills(1, b, c)
	e.publish(e.dial(b, "last"), "last", "word", false)
	e.expect(watcher, "last word")
	e.expect(e.watch(b, "late"), "retained gone")
}

func TestMQTTWillsAfterCrashOfOnlyNode(t *testing.T) {
	t.Parallel()
	e := startEstate(t, 1)
	a := e.nodes[0]
	e.watch(a, "watcher", resumingSession)
	e.dial(a, "plain", leavingWill)
	e.dial(a, "retained", retainingWill)
	e.awaitWills(2, a)
	a.kill()
	a.start()
	e.expect(e.dial(a, "watcher", resumingSession), "plain gone", "retained gone")
	e.expect(e.watch(a, "late"), "retained gone")
}

// The returning node neither repeats a will nor undoes a deletion.
func TestMQTTWillsOfCutOffNode(t *testing.T) {
	t.Parallel()
	e := startEstate(t, 3, withWires)
	a, b, c := e.nodes[0], e.nodes[1], e.nodes[2]
	e.publish(e.dial(b, "first"), "first", "here", true)
	stranded, moved := e.dial(a, "stranded", leavingWill), e.dial(a, "moved", retainingWill)
	e.awaitWills(2, e.nodes...)
	watcher := e.watch(c, "watcher", resumingSession)
	e.expect(watcher, "first here")

	e.wires.isolate(a)
	unstored := e.dial(a, "unstored", retainingWill)
	e.expect(watcher, "stranded gone", "moved gone")
	for _, id := range []string{"moved", "unstored"} {
		e.publish(e.dial(b, id), id, "", true)
		e.expect(watcher, id+" ")
	}
	e.wires.reunite(a)
	for _, c := range []*testmqtt.Client{stranded, moved, unstored} {
		_, err := c.Next()
		if _, ok := errors.AsType[*mq.Error](err); !ok {
			t.Fatalf("after the partition: %v, want a DISCONNECT", err)
		}
	}
	for _, id := range []string{"stranded", "moved", "unstored"} {
		e.dial(a, id) // waits until the earlier connection has settled its will
	}
	e.publish(e.dial(a, "last"), "last", "word", true)
	e.expect(watcher, "last word")
	late := e.watch(b, "late")
	e.expect(late, "first here", "last word")
	e.publish(e.dial(b, "first"), "first", "again", false)
	e.expect(late, "first again")
}

func TestMQTTWillsNeedNoMajority(t *testing.T) {
	t.Parallel()
	e := startEstate(t, 3)
	a, b, c := e.nodes[0], e.nodes[1], e.nodes[2]
	e.dial(a, "first", leavingWill)
	e.awaitWills(1, e.nodes...)
	b.kill()
	c.kill()
	watcher := e.watch(a, "watcher")
	testmust.Succeed(t, e.dial(a, "leaving", leavingWill).Close())
	e.expect(watcher, "leaving gone")
	e.dial(a, "late", leavingWill)
	b.start()
	e.awaitWills(2, a, b)
}

func TestMQTTWillStaysStoredUntilItsConfirm(t *testing.T) {
	t.Parallel()
	e := newEstate(t, 3)
	for _, m := range e.nodes {
		m.set("cluster.silence_timeout", "10m")
	}
	e.start()
	a, b, c := e.nodes[0], e.nodes[1], e.nodes[2]
	device := e.dial(a, "device", leavingWill)
	e.awaitWills(1, e.nodes...)
	c.led("heir", nil)
	testmust.Succeed(t, openChannel(t, c.dial()).QueueBind("heir", "state.#", "amq.topic", false, nil))
	c.pause()
	testmust.Succeed(t, device.Close())
	e.dial(a, "device") // it is admitted when the confirm is overdue
	e.awaitWills(1, a, b)
	c.resume()
	e.awaitWills(0, e.nodes...)
	testwait.Within(t, patience, "the will", func() bool { return slices.Equal(c.takeAll("heir"), []string{"gone"}) })
}
