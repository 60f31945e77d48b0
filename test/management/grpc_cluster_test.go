package management

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Answers are for the whole cluster, whichever node is asked; nodes that do not answer are named.
func TestWholeCluster(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	a := startClustered(t, "a")
	st, err := adminv1.NewClusterServiceClient(a.local).ListNodes(context.Background(), &adminv1.ListNodesRequest{})
	must(t, err)
	b := startClustered(t, "b", st.GetNodes()[0].GetAddress())
	ctx := context.Background()
	for _, r := range []*rig{a, b} {
		testwait.Until(t, "the nodes see each other", func() bool {
			st, err := adminv1.NewClusterServiceClient(r.local).GetClusterStatus(ctx, &adminv1.GetClusterStatusRequest{})
			must(t, err)
			return len(st.GetNodes()) == 2 && len(st.GetUnreachableNodes()) == 0 && st.GetNodes()[0].GetState() == adminv1.NodeState_NODE_STATE_RUNNING &&
				st.GetNodes()[1].GetState() == adminv1.NodeState_NODE_STATE_RUNNING
		})
	}
	for _, c := range []struct {
		r    *rig
		name string
	}{{a, "on-a"}, {b, "on-b"}, {a, "on-a2"}} {
		_, ch := c.r.amqp()
		_, err := ch.QueueDeclare(c.name, true, false, false, false, nil)
		must(t, err)
		must(t, ch.Confirm(false))
		confirmed := ch.NotifyPublish(make(chan amqp.Confirmation, 1))
		must(t, ch.Publish("", c.name, false, false, amqp.Publishing{Body: []byte(c.name)}))
		<-confirmed
		_, err = ch.Consume(c.name, "", false, false, false, false, nil)
		must(t, err)
	}
	for _, r := range []*rig{a, b} {
		queues := adminv1.NewQueueServiceClient(r.local)
		testwait.Until(t, "the figures of all queues", func() bool {
			list, err := queues.ListQueues(ctx, &adminv1.ListQueuesRequest{PageSize: 2})
			must(t, err)
			more, err := queues.ListQueues(ctx, &adminv1.ListQueuesRequest{PageSize: 2, PageToken: list.GetNextPageToken()})
			must(t, err)
			all := append(list.GetQueues(), more.GetQueues()...)
			if len(all) != 3 || list.GetTotalSize() != 3 || more.GetNextPageToken() != "" {
				t.Fatalf("queues: %v, %v", list, more)
			}
			for i, want := range []string{"on-a", "on-a2", "on-b"} {
				if all[i].GetName() != want || all[i].GetMessagesUnacknowledged() != 1 || all[i].GetConsumers() != 1 || all[i].GetLeader() != want[3:4] {
					return false
				}
			}
			return true
		})
		connections, err := adminv1.NewConnectionServiceClient(r.local).ListConnections(ctx, &adminv1.ListConnectionsRequest{})
		must(t, err)
		channels, err := adminv1.NewChannelServiceClient(r.local).ListChannels(ctx, &adminv1.ListChannelsRequest{})
		must(t, err)
		consumers, err := adminv1.NewConsumerServiceClient(r.local).ListConsumers(ctx, &adminv1.ListConsumersRequest{Vhost: "/"})
		must(t, err)
		if len(connections.GetConnections()) != 3 || len(channels.GetChannels()) != 3 || len(consumers.GetConsumers()) != 3 {
			t.Errorf("clients: %v\n%v\n%v", connections, channels, consumers)
		}
		vhosts, err := adminv1.NewVHostServiceClient(r.local).ListVHosts(ctx, &adminv1.ListVHostsRequest{})
		must(t, err)
		if v := vhosts.GetVhosts()[0]; v.GetMessagesUnacknowledged() != 3 || v.GetConnections() != 3 {
			t.Errorf("vhost: %v", v)
		}
		node, err := adminv1.NewNodeServiceClient(r.local).GetNodeStatus(ctx, &adminv1.GetNodeStatusRequest{Node: "b"})
		must(t, err)
		if node.GetNode().GetName() != "b" || node.GetMessagesUnacknowledged() != 1 {
			t.Errorf("node b: %v", node)
		}
		for _, name := range []string{"on-a", "on-b"} {
			q, err := queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: name})
			must(t, err)
			if q.GetQueue().GetMessagesUnacknowledged() != 1 {
				t.Errorf("queue: %v", q)
			}
		}
	}
	for _, r := range []*rig{a, b} {
		ordersCluster(t, r)
	}
	// A queue that another node leads is looked into there.
	queues := adminv1.NewQueueServiceClient(a.local)
	_, err = a.node.Broker().Admin().PutPolicy(ctx, meta.Policy{VHost: "/", Name: "spread", Pattern: "^far", Definition: []byte(`{"queue-leader-locator":"balanced"}`)})
	must(t, err)
	for _, name := range []string{"far2", "far3", "far"} { // the node that is named counts
		_, err = queues.DeclareQueue(ctx, &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: "/", Name: name, Durable: true, Leader: "b"}})
		must(t, err)
		q, err := queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: name})
		must(t, err)
		if q.GetQueue().GetLeader() != "b" {
			t.Errorf("%s is led by %s, want b", name, q.GetQueue().GetLeader())
		}
		if name != "far" {
			_, err = queues.DeleteQueue(ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: name})
			must(t, err)
		}
	}
	out, err := adminv1.NewMessageServiceClient(a.local).PublishMessage(ctx, &adminv1.PublishMessageRequest{Vhost: "/", RoutingKey: "far", Body: []byte("x")})
	must(t, err)
	if !out.GetConfirmed() {
		t.Errorf("publish: %v", out)
	}
	peeked, err := queues.PeekMessages(ctx, &adminv1.PeekMessagesRequest{Vhost: "/", Name: "far"})
	must(t, err)
	if len(peeked.GetMessages()) != 1 {
		t.Errorf("peek: %v", peeked)
	}
	// A connection of the other node is closed from here.
	list, err := adminv1.NewConnectionServiceClient(a.local).ListConnections(ctx, &adminv1.ListConnectionsRequest{})
	must(t, err)
	for _, c := range list.GetConnections() {
		if c.GetNode() == "b" {
			_, err := adminv1.NewConnectionServiceClient(a.local).CloseConnection(ctx, &adminv1.CloseConnectionRequest{Name: c.GetName()})
			must(t, err)
		}
	}
	testwait.Until(t, "it is closed", func() bool { return b.node.Broker().VHostUsage("/").Connections == 0 })

	// Events of both nodes.
	watch, cancel := context.WithTimeout(ctx, testwait.Patience)
	defer cancel()
	events, err := adminv1.NewWatchServiceClient(a.local).WatchEvents(watch, &adminv1.WatchEventsRequest{Patterns: []string{"connection.created"}})
	must(t, err)
	_, err = events.Header()
	must(t, err)
	seen := make(chan string, 16)
	go func() {
		for {
			m, err := events.Recv()
			if err != nil {
				return
			}
			select {
			case seen <- m.GetNode():
			default:
			}
		}
	}()
	testwait.Until(t, "an event of the other node", func() bool {
		b.amqp()
		select {
		case node := <-seen:
			return node == "b"
		case <-time.After(50 * time.Millisecond):
			return false
		}
	})

	// Queues move, nodes are drained, and come back.
	_, err = queues.MoveQueue(ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "far", Node: "a"})
	must(t, err)
	moved, err := queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "far"})
	must(t, err)
	if q := moved.GetQueue(); q.GetLeader() != "a" || q.GetMessagesReady() != 1 {
		t.Errorf("moved queue: %v", q)
	}
	drain, err := adminv1.NewNodeServiceClient(b.local).DrainNode(ctx, &adminv1.DrainNodeRequest{Node: "a", Force: true})
	must(t, err)
	var last *adminv1.DrainNodeResponse
	for {
		m, err := drain.Recv()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				t.Fatalf("drain: %v", err)
			}
			break
		}
		last = m
	}
	if last.GetDone() != last.GetTotal() || last.GetTotal() == 0 {
		t.Errorf("drain: %v", last)
	}
	nodes, err := adminv1.NewClusterServiceClient(b.local).ListNodes(ctx, &adminv1.ListNodesRequest{NamePrefix: "a"})
	must(t, err)
	if n := nodes.GetNodes()[0]; n.GetState() != adminv1.NodeState_NODE_STATE_DRAINING || n.GetQueues() != 0 {
		t.Errorf("drained node: %v", n)
	}
	_, err = adminv1.NewNodeServiceClient(b.local).ResumeNode(ctx, &adminv1.ResumeNodeRequest{Node: "a"})
	must(t, err)
	for _, dry := range []bool{true, false} {
		spread, err := adminv1.NewClusterServiceClient(a.local).RebalanceQueues(ctx, &adminv1.RebalanceQueuesRequest{Vhost: "/", DryRun: dry})
		must(t, err)
		moves := 0
		for {
			m, err := spread.Recv()
			if err != nil {
				break
			}
			moves++
			if m.GetFrom() != "b" || m.GetTo() != "a" || m.GetError() != "" || m.GetTotal() != 2 {
				t.Errorf("move: %v", m)
			}
		}
		if moves != 2 {
			t.Errorf("%d moves, want 2 (dry run: %v)", moves, dry)
		}
	}

	// A node that is down is named, and its queues are known by the metadata.
	cancel()
	b.stop()
	queues = adminv1.NewQueueServiceClient(a.local)
	testwait.Until(t, "node b does not answer", func() bool {
		list, err := queues.ListQueues(ctx, &adminv1.ListQueuesRequest{})
		must(t, err)
		connections, err := adminv1.NewConnectionServiceClient(a.local).ListConnections(ctx, &adminv1.ListConnectionsRequest{})
		must(t, err)
		if len(list.GetQueues()) != 4 {
			t.Fatalf("queues: %v", list)
		}
		down := 0
		for _, q := range list.GetQueues() {
			if q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN && q.GetLeader() == "b" {
				down++
			}
		}
		return fmt.Sprint(list.GetUnreachableNodes(), connections.GetUnreachableNodes()) == "[b] [b]" && down == 2
	})
}

// startClustered starts a node that has a cluster, or joins one.
func startClustered(t *testing.T, name string, join ...string) *rig {
	return start(t, func(c *config.Config) {
		c.Node.Name = name
		c.Cluster.Listen, c.Cluster.Join = "127.0.0.1:0", join
	})
}

// TestWaitingDeadLetters has dead letters wait for a node that is down: they are in the stats of
// their queue, its virtual host and its node.
func TestWaitingDeadLetters(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	ctx := context.Background()
	a := startClustered(t, "a")
	st, err := adminv1.NewClusterServiceClient(a.local).ListNodes(ctx, &adminv1.ListNodesRequest{})
	must(t, err)
	b := startClustered(t, "b", st.GetNodes()[0].GetAddress())
	_, far := b.amqp()
	_, err = far.QueueDeclare("far", true, false, false, false, nil)
	must(t, err)
	_, near := a.amqp()
	_, err = near.QueueDeclare("near", true, false, false, false, amqp.Table{"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "far"})
	must(t, err)
	b.stop()
	for range 3 {
		must(t, near.Publish("", "near", false, false, amqp.Publishing{Body: []byte("x")}))
	}
	testwait.Until(t, "three dead letters that wait", func() bool {
		q, err := adminv1.NewQueueServiceClient(a.local).GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "near"})
		must(t, err)
		return q.GetQueue().GetMessagesDlx() == 3
	})
	v, err := adminv1.NewVHostServiceClient(a.local).GetVHost(ctx, &adminv1.GetVHostRequest{Name: "/"})
	must(t, err)
	if n := v.GetVhost().GetMessagesDlx(); n != 3 {
		t.Errorf("%d in the virtual host, want 3", n)
	}
	node, err := adminv1.NewNodeServiceClient(a.local).GetNodeStatus(ctx, &adminv1.GetNodeStatusRequest{})
	must(t, err)
	if n := node.GetMessagesDlx(); n != 3 {
		t.Errorf("%d at the node, want 3", n)
	}
}

// ordersCluster asks for pages in other orders than that of the names: "on-a" and "on-a2" are led
// by a, "on-b" by b.
func ordersCluster(t *testing.T, r *rig) {
	t.Helper()
	ctx := context.Background()
	queues, connections := adminv1.NewQueueServiceClient(r.local), adminv1.NewConnectionServiceClient(r.local)
	for want, in := range map[string]*adminv1.ListQueuesRequest{
		"[on-b on-a2 on-a]": {Descending: true},
		"[on-a2 on-a]":      {Descending: true, PageSize: 2, Offset: 1},
		"[on-a2 on-b]":      {Offset: 1},
		"[on-b]":            {Offset: 1, NameRegex: "(?i)ON-A?B?$"},
		"[on-a on-a2 on-b]": {OrderBy: "messages_unacknowledged"}, // one each
		"[on-b on-a2]":      {OrderBy: "message_stats.publish", Descending: true, PageSize: 2},
		"[]":                {Offset: 3},
	} {
		list, err := queues.ListQueues(ctx, in)
		must(t, err)
		names := []string{}
		for _, q := range list.GetQueues() {
			names = append(names, q.GetName())
		}
		if fmt.Sprint(names) != want {
			t.Errorf("%v: %v, want %s", in, names, want)
		}
	}
	list, err := connections.ListConnections(ctx, &adminv1.ListConnectionsRequest{OrderBy: "node", Descending: true, PageSize: 2})
	must(t, err)
	if c := list.GetConnections(); len(c) != 2 || c[0].GetNode() != "b" || c[1].GetNode() != "a" || list.GetTotalSize() != 3 {
		t.Errorf("connections by node: %v", list)
	}
	_, err = queues.ListQueues(ctx, &adminv1.ListQueuesRequest{OrderBy: "colour"})
	wantCode(t, err, codes.InvalidArgument, "order_by")
}
