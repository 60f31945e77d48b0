//go:build e2e && linux

package differential

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/client"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
)

// site is three nodes of either broker with default settings, and the means to disturb them.
type site struct {
	name  string
	nodes cluster
	// stall holds back the traffic between two nodes, or lets it go on. TCP does the same when a
	// network drops all packets for a while.
	stall func(a, b int, on bool)
	// limit sets a node's limit of "memory" or "disk" so that its alarm goes on, or off.
	limit func(node int, resource string, on bool)
}

func rabbitSite(t *testing.T) *site {
	servers := testrabbit.NewCluster(t, len(cluster{}), testrabbit.Options{Version: testrabbit.V4})
	s := &site{name: "RabbitMQ"}
	for i, server := range servers {
		s.nodes[i] = node{&broker{amqp: server.AMQP, http: server.HTTP}, server.Process()}
	}
	s.stall = func(a, b int, on bool) {
		either(on, servers[a].Stall, servers[a].Resume)(servers[b])
	}
	s.limit = func(node int, resource string, on bool) {
		if resource == "memory" {
			check(servers[node].Ctl("set_vm_memory_high_watermark", either(on, "0", "0.6")))
		} else {
			check(servers[node].Ctl("set_disk_free_limit", either(on, "1000000GB", "50MB")))
		}
	}
	return s
}

func brokerdSite(t *testing.T, l *logins, program string) *site {
	wires := testproc.NewWires()
	t.Cleanup(func() { testmust.Succeed(t, wires.Close()) })
	s := &site{name: "brokerd", nodes: formCluster(t, l, program, func(p *testproc.Process, listen string) string {
		address, err := wires.Add(p, listen)
		testmust.Succeed(t, err)
		p.Env = append(p.Env, "BROKERD_CLUSTER_ADVERTISE="+address)
		return address
	})}
	s.stall = func(a, b int, on bool) {
		if on {
			wires.Slow(a, b, time.Hour) // Mend ends the delay
		} else {
			wires.Mend(a, b)
		}
	}
	s.limit = func(node int, resource string, on bool) {
		settings := map[string]string{"store.min_free": either(on, "1000TiB", "configured")}
		if resource == "memory" {
			settings = map[string]string{"memory.limit": either(on, "0%", "configured")}
		}
		conn := must(client.Target{DataDir: s.nodes[node].data}.Dial())
		defer conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		must(adminv1.NewNodeServiceClient(conn).AdjustNode(ctx, &adminv1.AdjustNodeRequest{Node: fmt.Sprintf("member%d@localhost", node), Settings: settings}))
	}
	return s
}

// fault is what happens to one node on a bad day.
type fault struct {
	name   string
	effect effect
	// set returns when the fault is in effect, or when its cause is gone.
	set func(s *site, victim int, on bool)
}

type effect int

const (
	silences effect = iota // other nodes hear nothing, and must decide how long to wait
	blocks                 // publishers
	ends                   // the process; luck would decide about a message in flight, so none is
)

var faults = []fault{
	{"pause", silences, func(s *site, victim int, on bool) {
		s.nodes[victim].Signal(either(on, syscall.SIGSTOP, syscall.SIGCONT))
	}},
	{"isolation", silences, func(s *site, victim int, on bool) {
		s.stall(victim, (victim+1)%3, on)
		s.stall(victim, (victim+2)%3, on)
	}},
	{"cut link", silences, func(s *site, victim int, on bool) { s.stall(victim, (victim+1)%3, on) }},
	{"memory alarm", blocks, alarm("memory")},
	{"disk alarm", blocks, alarm("disk")},
	{"kill", ends, stop(syscall.SIGKILL)},
	{"restart", ends, stop(syscall.SIGTERM)},
}

// slowStart bounds the start and the shutdown of a node. RabbitMQ needs long on a busy machine.
const slowStart = 4 * time.Minute

func stop(signal syscall.Signal) func(*site, int, bool) {
	return func(s *site, victim int, on bool) {
		n := s.nodes[victim]
		if on {
			n.Signal(signal)
			must(n.Wait(slowStart))
			return
		}
		offset := len(n.Log(0))
		check(n.Start())
		if !pollFor(slowStart, func() bool { return !n.Running() || strings.Contains(n.Log(offset), "Server startup complete") }) || !n.Running() {
			check(fmt.Errorf("the node has not started:\n%s", n.Log(offset)))
		}
	}
}

func alarm(resource string) func(*site, int, bool) {
	return func(s *site, victim int, on bool) {
		s.limit(victim, resource, on)
		for _, n := range s.nodes {
			until("change of the alarm", func() bool {
				status, _ := (&side{broker: n.broker}).call("guest", "GET", "health/checks/alarms", nil)
				return status == either(on, http.StatusServiceUnavailable, http.StatusOK)
			})
		}
	}
}

// awaitHealth waits until each node can store a message on each node.
func (s *site) awaitHealth(ctx context.Context) {
	var err error
	healthy := pollFor(slowStart, func() bool {
		err = new(side).try(func(*side) {
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			var channels []*amqp.Channel
			for i, n := range s.nodes {
				ch := must(n.connect(ctx, home).Channel())
				check(ch.Confirm(false))
				must(ch.QueueDeclare(fmt.Sprint("health-", i), true, false, false, false, nil))
				channels = append(channels, ch)
			}
			for _, ch := range channels {
				for i := range s.nodes {
					q := must(ch.QueueDeclarePassive(fmt.Sprint("health-", i), true, false, false, false, nil))
					if !confirmed(must(ch.PublishWithDeferredConfirm("", q.Name, false, false, amqp.Publishing{}))) {
						check(fmt.Errorf("%s has refused a message", q.Name))
					}
				}
			}
		})
		return err == nil || ctx.Err() != nil
	})
	if !healthy || err != nil {
		check(fmt.Errorf("the cluster has not recovered: %w", err))
	}
}
