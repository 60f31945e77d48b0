package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The tests of this file sleep only on fake time.

// busyConn is the connection of a client that sends nothing while it works.
type busyConn struct {
	net.Conn
	busy atomic.Bool
}

func (c *busyConn) Write(b []byte) (int, error) {
	if c.busy.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func withHTTP(cfg *config.Config) { cfg.HTTP.Listen = onPort(cfg, "15672") }

func onPort(cfg *config.Config, port string) string {
	host, _, _ := net.SplitHostPort(cfg.AMQP.Listen[0])
	return net.JoinHostPort(host, port)
}

// wantPage matches what a user with guest's password gets from the first node.
func (c *three) wantPage(user, path, pattern string) {
	c.t.Helper()
	if _, body := get(c.t, c.node(0), path, user, "guest"); !regexp.MustCompile(pattern).MatchString(body) {
		c.t.Errorf("%s gets from %s: %.3000s\nwant %s", user, path, body, pattern)
	}
}

func (c *three) addTagged(tag string) {
	guest := c.state().User("guest")
	c.commit(meta.PutUser{User: meta.User{Name: tag, PasswordHash: guest.PasswordHash, HashAlgorithm: guest.HashAlgorithm, Tags: []string{tag}}})
}

func TestAQueueSaysWhyItsConsumersLeft(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, withHTTP)
		ch := c.channel(t, 0)
		ch.declare("jobs", nil)
		ch.send("", "jobs", nil, "long")
		worker := func(node int) (*busyConn, *channel) {
			socket := &busyConn{Conn: orPanic(c.Dial(t.Context(), c.addr(node)))}
			dial := func(string, string) (net.Conn, error) { return socket, nil }
			ch := newChannel(t, orPanic(amqp.DialConfig(c.Nodes[node].URL(), amqp.Config{Heartbeat: time.Second, Dial: dial})))
			take(t, orPanic(ch.Consume("jobs", "worker", false, false, false, false, nil)), 1)
			return socket, ch
		}
		for i := range 9 {
			socket, _ := worker(i % 3)
			socket.busy.Store(true)
			time.Sleep(5 * time.Second)
		}
		socket, _ := worker(0)
		const page = "/api/brokerd/queues/%2F/jobs"
		expectWarnings(t, c.Nodes[1], "^lost_consumers: .*'jobs' miss their heartbeats.* 9 consumers")
		c.wantFinding("failing_consumers", "missed its heartbeats: let the client")
		c.wantPage("guest", page, `"reason":"missed_heartbeats"[^}]*"count":9,[^}]*"messages_unacknowledged":9`)
		noError(t, socket.Close())

		for reason, leave := range map[string]func(*channel){
			`cancelled`:       func(ch *channel) { ch.must(ch.Cancel("worker", false)) },
			`closed`:          func(ch *channel) { ch.must(ch.Close()) },
			`error[^}]*tag 7`: func(ch *channel) { ch.must(ch.Ack(7, false)) },
			`connection_lost`: func(*channel) {},
		} {
			socket, ch := worker(2)
			leave(ch)
			time.Sleep(time.Second)
			noError(t, socket.Close())
			time.Sleep(time.Second)
			c.wantPage("guest", page, `"departures":\[{"reason":"`+reason)
		}
		_, err := c.channel(t, 1).QueueDeclare("jobs", true, false, false, false, amqp.Table{"x-max-length": 1})
		c.failsWith(err, "PRECONDITION_FAILED")
		c.wantFinding("queues_without_consumers", "could not declare.*x-max-length")

		script := c.channel(t, 1)
		take(t, orPanic(script.Consume("jobs", "debug", true, false, false, false, nil)), 1)
		time.Sleep(time.Second)
		script.must(script.Close())
		c.wantPage("guest", page, `automatic acknowledgement, so the messages that it took \(1\)`)

		c.addTagged("management")
		stranger := c.node(0).Admin().As(orPanic(c.node(0).Broker().AuthenticateExternal("management", true)), "test")
		r, _ := adminv1.NewConsumerServiceClient(stranger).ListConsumers(t.Context(),
			&adminv1.ListConsumersRequest{Vhost: "/", Queue: "jobs", Departures: true})
		if len(r.GetDepartures()) > 0 {
			t.Errorf("a stranger to the vhost sees %v", r)
		}
		time.Sleep(4 * time.Minute)
		expectWarnings(t, c.Nodes[1])
		orPanic(ch.QueueDelete("jobs", false, false, false))
		ch.declare("jobs", nil)
		c.wantPage("guest", page, `"departures":\[\]`)
	})
}

func TestDoctorAddsUpTheNodes(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, withHTTP)
		c.addTagged("monitoring")
		const doctor = "/api/brokerd/doctor"
		for i := range 6 {
			_, err := c.DialAMQP("amqp://guest:old@" + c.addr(i%3))
			c.failsWith(err, "403")
		}
		expectWarnings(t, c.Nodes[0], "^failing_clients: .*log in as 'guest': 6 errors")
		c.wantPage("guest", doctor, `"nodes":\["n0","n1","n2"\]`)

		c.Isolate(c.Nodes[2])
		time.Sleep(4 * time.Second)
		for node, want := range map[int]string{0: "node 'n2' cannot be reached", 2: "node 'n2' reaches no majority"} {
			r := orPanic(c.Nodes[node].Admin().Diagnose(t.Context(),
				&adminv1.DiagnoseRequest{Checks: []string{"failing_clients", "log", "missing_copies", "nodes", "quorum_majority"}}))
			if !strings.HasPrefix(r.GetFindings()[0].GetFinding(), want) {
				t.Errorf("node %d finds %v, want first %q", node, r, want)
			}
			if node == 2 && strings.Contains(r.String(), "cluster remove") {
				t.Errorf("the isolated node offers to remove others: %v", r)
			}
		}
		time.Sleep(80 * time.Second)
		c.Heal()
		time.Sleep(15 * time.Second)
		expectWarnings(t, c.Nodes[0])

		c.stop(2)
		c.Nodes[2].Config.Queue.DefaultType = "quorum"
		c.Nodes[2].Config.OnDisk = func() (*config.Config, error) { return nil, errors.New("a typo") }
		c.start(2)
		time.Sleep(10 * time.Second)
		expectWarnings(t, c.Nodes[0], "^settings: .*queue.default_type is classic on n0, n1; quorum on n2", "^restart: node 'n2'.*a typo")
		for _, check := range []string{"settings", "restart"} {
			c.wantPage("monitoring", doctor+"?check="+check, `"evidence":"only administrators`)
		}
		var warnings admin.Warnings
		nodes := adminv1.NewNodeServiceClient(c.node(0).Admin().As(guestOf(c.node(0)), "test"))
		steps := orPanic(nodes.DrainNode(warnings.In(t.Context()), &adminv1.DrainNodeRequest{Node: "n2"}))
		noError(t, paging.Each(steps.Recv, func(*adminv1.DrainNodeResponse) error { return nil }))
		if got := fmt.Sprint(warnings.All()); !strings.Contains(got, "'n2' would not start again: a typo") {
			t.Errorf("the drain warns of %s", got)
		}
	})
}

func TestDoctorWatchesTLS(t *testing.T) {
	var made *certs.Created
	dir := t.TempDir()
	configured(t, func(cfg *config.Config) {
		made = orPanic(certs.Create(certs.Request{Dir: dir, Nodes: []string{"one"}, Valid: 1000 * time.Hour}))
		own := made.Nodes[0]
		withHTTP(cfg)
		cfg.AMQP.TLS.Listen, cfg.AMQP.TLS.Cert, cfg.AMQP.TLS.Key = []string{onPort(cfg, "5671")}, own.Cert, own.Key
		cfg.HTTP.TLSListen, cfg.HTTP.Cert, cfg.HTTP.Key = onPort(cfg, "15671"), own.Cert, own.Key
		cfg.Admin.Listen, cfg.Admin.Cert, cfg.Admin.Key = onPort(cfg, "8672"), own.Cert, own.Key
		cfg.Cluster.TLS = config.ClusterTLS{CA: made.CA, Cert: own.Cert, Key: own.Key}
		cfg.Links.TLS.CA = made.CA
	}, func(c *three, t *testing.T) {
		n := c.Nodes[0]
		for _, labels := range []string{`"ca",section="cluster.tls"`, `"ca",section="links.tls"`, `"certificate",section="http.tls"`} {
			c.wantPage("guest", "/metrics", `brokerd_certificate_expiry_timestamp_seconds{kind=`+labels)
		}
		c.wantPage("guest", "/api/brokerd/cluster", `"tls_listeners":\[{"protocol":"amqps".*"protocol":"https"`)
		eachPort := func(use func(net.Conn)) {
			for _, port := range []string{"5671", "15671", "8672"} {
				socket := orPanic(c.Dial(t.Context(), onPort(n.Config, port)))
				use(socket)
				time.Sleep(time.Second)
				_ = socket.Close()
			}
		}
		for range 4 {
			eachPort(func(net.Conn) {}) // as a load balancer checks
		}
		expectWarnings(t, n)
		for range 3 {
			eachPort(func(socket net.Conn) {
				c.failsWith(tls.Client(socket, &tls.Config{ServerName: "one", RootCAs: x509.NewCertPool()}).Handshake(), "unknown authority")
			})
		}
		expectWarnings(t, n, "^failed_handshakes: .*9 lines.*bad certificate")

		path := made.Nodes[0].Key
		key := orPanic(os.ReadFile(path))
		noError(t, os.WriteFile(path, nil, 0o600))
		time.Sleep(80 * time.Second)
		expectWarnings(t, n, "^restart: .*amqp.tls.key.*admin.tls.key")
		c.wantPage("guest", "/metrics", "\nbrokerd_restart_blocked 1")
		noError(t, os.WriteFile(path, key, 0o600))
		expectWarnings(t, n)
		c.wantPage("guest", "/metrics", "\nbrokerd_restart_blocked 0")
	})
}

func TestAStreamCountsTheAcksOfAllNodes(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, withHTTP)
		ch := c.channel(t, 0)
		ch.declare("log", amqp.Table{"x-queue-type": "stream"})
		for node := range 3 {
			c.channel(t, node).handleEach("log", "reader", 5, ackEvery(2))
		}
		ch.send("", "log", nil, make([]string, 20)...)
		time.Sleep(10 * time.Second)
		c.wantPage("guest", "/api/queues/%2F/log", `"ack":60,`)
	})
}

func TestDoctorSaysWhyConnectionsAreRefused(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 3, func(c *three, t *testing.T) {
		connect := func(node int, name string) error {
			dial := func(string, string) (net.Conn, error) { return c.Dial(t.Context(), c.addr(node)) }
			conn, err := amqp.DialConfig(c.Nodes[node].URL(), amqp.Config{Dial: dial, Properties: amqp.Table{"connection_name": name}})
			if err == nil {
				t.Cleanup(func() { _ = conn.Close() })
			}
			return err
		}
		refused := func() {
			time.Sleep(5 * time.Second)
			for range 5 {
				c.failsWith(connect(0, "checkout"), "NOT_ALLOWED")
			}
		}
		noError(t, errors.Join(connect(1, "leaky#1"), connect(2, "leaky#2"), connect(0, "modest")))
		for _, limit := range []meta.Parameter{{Component: "user-limits", Name: "guest"}, {VHost: "/", Component: "vhost-limits", Name: "limits"}} {
			limit.Value = []byte(`{"max-connections": 3}`)
			c.commit(meta.PutParameter{Parameter: limit})
			refused()
			c.wantFinding("failing_clients", "is reached[^;]*; client 'leaky#.' of user 'guest' at [^ ]+ holds 2, client 'modest'.*raise the limit")
		}
		orPanic(c.Nodes[1].Admin().DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "/"}))
		refused()
		c.wantChanges("failing_clients", "vhost '/' was deleted")
	})
}
