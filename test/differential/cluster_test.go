//go:build e2e

package differential

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// cluster is three nodes of brokerd.
type cluster [3]node

type node struct {
	*broker
	*testproc.Process
}

// startCluster starts a cluster that a busy machine does not drive into a failover, and prepares it
// for the programs.
func startCluster(t *testing.T, l *logins, program string, env ...string) cluster {
	c := formCluster(t, l, program, func(p *testproc.Process, listen string) string {
		p.Env = append(append(p.Env, env...), "BROKERD_CLUSTER_FAILURE_TIMEOUT=5s", "BROKERD_CLUSTER_NODE_TIMEOUT=1m", "BROKERD_CLUSTER_COMMIT_TIMEOUT=30s")
		return listen
	})
	c[0].prepare(t)
	return c
}

// formCluster starts the nodes. setUp may change a node before it starts. It gets the node's
// cluster.listen, and returns the address at which the others reach it.
func formCluster(t *testing.T, l *logins, program string, setUp func(p *testproc.Process, listen string) string) (c cluster) {
	peers, err := testnet.FreeAddresses(len(c))
	testmust.Succeed(t, err)
	for i := range c {
		b, data := newBroker(t, l), t.TempDir()
		p := b.process(t, program)
		p.Env = append(p.Env, fmt.Sprintf("RABBITMQ_NODENAME=member%d@localhost", i), "BROKERD_DATA_DIR="+data, "BROKERD_CLUSTER_LISTEN="+peers[i])
		peers[i] = setUp(p, peers[i])
		c[i], b.data = node{b, p}, data
	}
	for _, n := range c {
		n.Env = append(n.Env, "BROKERD_CLUSTER_INITIAL="+strings.Join(peers, ","))
		testmust.Succeed(t, n.Start())
	}
	for _, n := range c {
		n.awaitReady(t, 0)
	}
	return c
}

// anyNode returns a broker whose clients use all nodes.
func (c cluster) anyNode() *broker {
	for _, n := range c {
		n.peers = []*broker{c[0].broker, c[1].broker, c[2].broker}
	}
	return c[0].broker
}

// awaitReady waits for the start that the log reports after offset, and connects to the admin API.
func (n node) awaitReady(t *testing.T, offset int) {
	testwait.Within(t, 2*patience, "a node starts", func() bool {
		if !n.Running() {
			t.Fatalf("the node has ended:\n%s", n.Log(offset))
		}
		return strings.Contains(n.Log(offset), "Server startup complete")
	})
	conn, err := client.Target{DataDir: n.data}.Dial()
	testmust.Succeed(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	n.queues = adminv1.NewQueueServiceClient(conn)
}

// restart gives one node after the other a program, each when no majority needs it.
func (c cluster) restart(t *testing.T, program string) {
	for _, n := range c {
		testmust.Succeed(t, (&side{broker: n.broker}).try(func(s *side) {
			until("majority without the node", func() bool {
				status, _ := s.call("guest", "GET", "health/checks/node-is-quorum-critical", nil)
				return status == http.StatusOK
			})
		}))
		n.restart(t, program)
	}
}

func (n node) restart(t *testing.T, program string) {
	n.Signal(syscall.SIGTERM)
	_, err := n.Wait(patience)
	testmust.Succeed(t, err)
	offset := len(n.Log(0))
	n.Program = program
	testmust.Succeed(t, n.Start())
	n.awaitReady(t, offset)
}

func (s *side) describe(queue string) *adminv1.Queue {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return must(s.queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: s.vhost, Name: queue})).GetQueue()
}

// awaitRest waits until a queue has no deliveries and no dead letters in flight. Without RabbitMQ
// as a barrier, two sides could agree on numbers that are about to change.
func (s *side) awaitRest(queue string) {
	until("rest in "+queue, func() bool {
		q := s.describe(queue)
		return q.GetMessagesUnacknowledged()+q.GetMessagesDlx() == 0
	})
}
