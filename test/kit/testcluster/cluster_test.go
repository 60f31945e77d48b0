package testcluster

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func channel(t *testing.T, n *Node) *amqp.Channel {
	t.Helper()
	conn, err := n.c.DialAMQP(n.URL())
	check(t, err)
	ch, err := conn.Channel()
	check(t, err)
	check(t, ch.Confirm(false))
	return ch
}

func serves(n *Node) bool {
	r, err := n.c.HTTPClient().Get("http://" + n.HTTP() + "/health/ready")
	return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
}

// Each fault takes a node out of service, and costs no confirmed message.
func TestFaults(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*Node){
		"kill": (*Node).Kill, "hung disk": (*Node).HangDisk,
		"stop":      func(n *Node) { _ = n.Stop() },
		"partition": func(n *Node) { n.c.Isolate(n) },
		"power cut of all": func(n *Node) {
			for _, n := range n.c.Nodes {
				n.PowerCut()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Run(t, func(t *testing.T) { survive(t, fault) })
		})
	}
}

func survive(t *testing.T, fault func(*Node)) {
	const messages = 20
	c := Start(t, 3, SyncStore)
	n := c.Nodes[0]
	ch, admin := channel(t, n), n.Admin()
	queues := map[string]amqp.Table{"classic": nil, "quorum": nil, "stream": {"x-stream-offset": "first"}}
	for q := range queues {
		_, err := ch.QueueDeclare(q, true, false, false, false, amqp.Table{"x-queue-type": q})
		check(t, err)
		for i := range messages {
			d, err := ch.PublishWithDeferredConfirm("", q, false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte(strconv.Itoa(i))})
			if check(t, err); !d.Wait() {
				t.Fatalf("%s: message %d is not confirmed", q, i)
			}
		}
	}
	fault(n)
	if time.Sleep(20 * time.Second); serves(n) {
		t.Error("the node is ready during the fault")
	}
	c.Heal()
	n.MendDisk()
	check(t, c.StartAll())
	if time.Sleep(10 * time.Second); !serves(n) {
		t.Error("the node is not ready after the fault")
	}
	_, err := admin.ListNodes(t.Context(), &adminv1.ListNodesRequest{})
	check(t, err)
	ch = channel(t, c.Nodes[1])
	check(t, ch.Qos(messages, 0, false))
	for q, arguments := range queues {
		deliveries, err := ch.Consume(q, "", false, false, false, false, arguments)
		check(t, err)
		for i := range messages {
			select {
			case d := <-deliveries:
				if string(d.Body) != strconv.Itoa(i) {
					t.Fatalf("%s: got %q, want %d", q, d.Body, i)
				}
			case <-time.After(time.Minute):
				t.Fatalf("%s: message %d is lost", q, i)
			}
		}
	}
}

func TestMemoryIsPerNode(t *testing.T) {
	t.Parallel()
	Run(t, func(t *testing.T) {
		c := Start(t, 1)
		other := Start(t, 1)
		c.Nodes[0].UseMemory(1 << 50)
		time.Sleep(time.Second)
		if a, b := strings.Contains(c.Log(), "resource alarm"), strings.Contains(other.Log(), "resource alarm"); !a || b {
			t.Errorf("alarms: %v and %v, want only the first", a, b)
		}
	})
}
