package failover

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const sickDelay = 100 * time.Millisecond

// ward is a cluster whose sick node has led the metadata and the quorum queue "q".
type ward struct {
	*testing.T
	*testcluster.Cluster
	sick, well     *testcluster.Node
	onSick, onWell *amqp.Channel
}

func newWard(t *testing.T, edit ...func(*config.Config)) ward {
	w := ward{T: t, Cluster: testcluster.Start(t, 3, edit...)}
	i := slices.IndexFunc(w.Nodes, func(n *testcluster.Node) bool { return n.Broker().Meta().IsLeader() })
	w.sick, w.well = w.Nodes[i], w.Nodes[(i+1)%3]
	open := func(n *testcluster.Node) *amqp.Channel {
		conn := must(w.DialAMQP(n.URL()))
		t.Cleanup(func() { _ = conn.Close() })
		ch := must(conn.Channel())
		testmust.Succeed(t, ch.Confirm(false))
		return ch
	}
	w.onSick, w.onWell = open(w.sick), open(w.well)
	must(w.onSick.QueueDeclare("q", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
	return w
}

func (w ward) publish(ch *amqp.Channel, exchange, key string) {
	if !must(ch.PublishWithDeferredConfirm(exchange, key, true, false, amqp.Publishing{DeliveryMode: 2})).Wait() {
		w.Fatalf("a message to %q is refused", key)
	}
}

func (w ward) sickLeads() bool {
	b := w.sick.Broker()
	return b.Leaders().Led(b.State().Queue("/", "q").ID) != nil
}

func (w ward) shows(n *testcluster.Node, path, want string) {
	request := must(http.NewRequest(http.MethodGet, "http://guest:guest@"+n.HTTP()+path, nil))
	request.Close = true
	r := must(w.HTTPClient().Do(request))
	defer r.Body.Close()
	if body := string(must(io.ReadAll(r.Body))); !strings.Contains(body, want) {
		w.Errorf("%s lacks %s: %.500s", path, want, body)
	}
}

// checkRoutes requires that changes do not wait for the sick node, which still routes by them at once.
func (w ward) checkRoutes() {
	returns := w.onSick.NotifyReturn(make(chan amqp.Return, 10))
	for i := range 6 {
		began, key := time.Now(), fmt.Sprint(i/2)
		if i%2 == 0 {
			testmust.Succeed(w.T, w.onWell.QueueBind("q", key, "amq.direct", false, nil))
		} else {
			testmust.Succeed(w.T, w.onWell.QueueUnbind("q", key, "amq.direct", nil))
		}
		if w.publish(w.onWell, "", "q"); i > 0 && time.Since(began) >= sickDelay {
			w.Errorf("change %d and a confirm take %v", i, time.Since(began))
		}
		if w.publish(w.onSick, "amq.direct", key); len(returns) != (i+1)/2 {
			w.Fatalf("the sick node routes without change %d", i)
		}
	}
}

// checkSocket requires that the sick node's admin socket knows a queue as soon as it is declared.
func (w ward) checkSocket() {
	for i := range 3 {
		q := must(w.onWell.QueueDeclare(fmt.Sprint("new", i), true, false, false, false, nil))
		if _, err := w.sick.Admin().GetQueue(w.Context(), &adminv1.GetQueueRequest{Vhost: "/", Name: q.Name}); err != nil {
			w.Errorf("the sick node lacks a declared queue: %v", err)
		}
	}
}

// checkDeadLetters requires that a dead letter of the sick node takes a new route while changes go on.
func (w ward) checkDeadLetters() {
	must(w.onSick.QueueDeclare("dying", true, false, false, false, amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"}))
	must(w.onWell.QueueDeclare("dead", true, false, false, false, nil))
	letters := must(w.onWell.Consume("dead", "", true, false, false, false, nil))
	testmust.Succeed(w.T, w.onWell.QueueBind("dead", "", "amq.fanout", false, nil))
	w.publish(w.onWell, "", "dying")
	for range 20 {
		select {
		case <-letters:
			return
		case <-time.After(500 * time.Millisecond):
			must(w.onWell.QueueDeclare("", false, false, true, false, nil))
		}
	}
	w.Error("the dead letter does not arrive")
}

func TestSlowNode(t *testing.T) {
	testwait.Long(t)
	for _, resource := range []string{"disk", "network"} {
		t.Run(resource, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				w := newWard(t)
				for _, n := range w.Nodes {
					if resource == "disk" && n == w.sick {
						n.SlowDisk(sickDelay)
					} else if resource == "network" && n != w.sick {
						w.Slow(n, w.sick, sickDelay)
					}
				}
				if time.Sleep(15 * time.Second); w.sickLeads() || w.sick.Broker().Meta().IsLeader() {
					t.Fatal("the sick node still leads")
				}
				w.shows(w.sick, "/metrics", fmt.Sprintf("brokerd_slow{resource=%q} 1", resource))
				w.shows(w.well, "/api/nodes", fmt.Sprintf(`"slow":%q`, resource))
				found := must(w.well.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"slow_nodes"}})).GetFindings()
				if len(found) != 1 || found[0].GetFinding() != fmt.Sprintf("node '%s' is slowed by its %s", w.sick.Name, resource) {
					t.Errorf("the doctor finds %v", found)
				}
				w.checkRoutes()
				w.checkSocket()
				w.checkDeadLetters()
				w.Heal()
				w.sick.MendDisk()
				if time.Sleep(30 * time.Second); w.sickLeads() || !w.sick.Broker().Cluster().Current() {
					t.Error("the node leads too early, or still holds its clients back")
				}
				if time.Sleep(30 * time.Second); !w.sickLeads() {
					t.Error("the node does not get its queue back")
				}
			})
		})
	}
}

func TestSlowNodeWaitsForTheUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Start(t, 3, testcluster.UpgradedFrom(t, meta.Release04)).Nodes[0]
		n.SlowDisk(sickDelay)
		slow := func() bool {
			time.Sleep(10 * time.Second)
			return n.Broker().Cluster().Slow(n.Broker().NodeID())
		}
		before := slow()
		testmust.Succeed(t, n.FinishUpgrade(false))
		if after := slow(); before || !after {
			t.Errorf("the node counts as slow before upgrade finish: %t, and after it: %t", before, after)
		}
	})
}
