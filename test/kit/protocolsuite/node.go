package protocolsuite

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Driver connects the suite to one protocol.
type Driver struct {
	// Title is the protocol's frontend.Names.Title.
	Title string
	// Protocol is served on a loopback address. It is nil for a client inside the node.
	Protocol frontend.Protocol
	// Envelope is what the protocol attaches to each of the client's messages, nil for nothing.
	Envelope []byte
	// Streams means that the protocol reaches only streams, and has no acknowledgements. It has no
	// error texts either, so the suite looks for them in the server's log.
	Streams bool
	// Topics means that the protocol publishes to amq.topic, and consumes only from queues with
	// sharedPrefix. It cannot reject, and is not told that another consumer has had a message.
	Topics bool
	// Dial logs in to the vhost "/". The user's password is its name. Without a name it logs in by
	// certificate, which Protocol must allow.
	Dial func(n *Node, user string) (Client, error)
}

// Client is one connection, used by one goroutine at a time. It either publishes or consumes. It
// must read only within its methods, fail after Patience without progress, and allocate nothing
// per message. Its errors contain the server's explanation.
type Client interface {
	// Publish sends n persistent messages to a queue and waits for their confirms.
	Publish(queue string, body []byte, n int) error
	// Consume subscribes to a queue with acknowledgements. A prefetch of 0 means no limit.
	Consume(queue string, prefetch uint16) error
	// Receive waits for the next message, which is valid until the next call.
	Receive() (Message, error)
	// Settle acknowledges or rejects all messages received so far.
	Settle(accept bool) error
	// Close drops the connection. It may be called twice.
	Close()
}

// Message is a delivery as a Client sees it.
type Message struct {
	Body        []byte
	Envelope    []byte // only if the message was published with the same protocol
	Redelivered bool
}

// Patience bounds each wait of a Client.
const Patience = time.Minute

// Node is a broker with a server in front of it.
type Node struct {
	Broker *cluster.Broker
	Server *frontend.Server

	t      *testing.T
	admin  *cluster.Access
	secure *tls.Config // of the next clients; nil for no TLS
	log    string      // the file with the server's log, for Driver.Streams
	stop   func()      // closes the broker, once
}

// openNode opens the broker in dir. It has no server yet.
func openNode(t *testing.T, dir string) *Node {
	n := &Node{t: t}
	b, stop, err := testnode.OpenBroker(dir, slog.New(slog.DiscardHandler), func(o *cluster.Options) {
		o.ReplicaDir = filepath.Join(dir, "replicas")
		o.Host = host{node: n}
	})
	n.must(err)
	n.Broker, n.stop = b, sync.OnceFunc(func() { n.must(stop()) })
	t.Cleanup(n.stop)
	n.admin, err = b.Act(context.Background(), nil, "/")
	n.must(err)
	return n
}

// serve starts a new server for the test t and returns the node as that test sees it.
func (n *Node) serve(t *testing.T, o frontend.Options, drivers ...Driver) *Node {
	own := *n
	own.t = t
	log := slog.DiscardHandler
	if drivers[0].Streams {
		own.log = filepath.Join(t.TempDir(), "log")
		f, err := os.Create(own.log)
		own.must(err)
		t.Cleanup(func() { _ = f.Close() })
		log = slog.NewTextHandler(f, nil)
	}
	s, err := frontend.New(o, n.Broker, slog.New(log))
	own.must(err)
	n.Server, own.Server = s, s
	t.Cleanup(func() { _ = s.Shutdown(t.Context(), "end of test") }) // the context is done: no waiting
	for _, d := range drivers {
		if d.Protocol != nil {
			own.must(s.Listen(t.Context(), d.Protocol, nil, "127.0.0.1:0"))
		}
	}
	return &own
}

func (n *Node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// refused checks that err contains text.
func (n *Node) refused(err error, text string) {
	n.t.Helper()
	if err == nil {
		n.t.Fatalf("got no error, want one with %q", text)
	}
	// The node may answer before it logs.
	testwait.Until(n.t, fmt.Sprintf("%q in the log, or in the error %q", text, err), func() bool {
		logged, _ := os.ReadFile(n.log) // empty without a file
		return strings.Contains(err.Error()+string(logged), text)
	})
}

func (n *Node) dial(d Driver, user string) Client {
	n.t.Helper()
	c, err := d.Dial(n, user)
	n.must(err)
	n.t.Cleanup(c.Close)
	return c
}

func (n *Node) consumer(d Driver, queue string, prefetch uint16) Client {
	n.t.Helper()
	c := n.dial(d, "guest")
	n.must(c.Consume(queue, prefetch))
	return c
}

// expect receives count messages with this body and returns the last.
func (n *Node) expect(c Client, body []byte, count int) (m Message) {
	n.t.Helper()
	for i := range count {
		var err error
		if m, err = c.Receive(); err != nil || !bytes.Equal(m.Body, body) {
			n.t.Fatalf("message %d: got %.20q of %d bytes, %v; want %.20q of %d", i, m.Body, len(m.Body), err, body, len(body))
		}
	}
	return m
}

// declare declares a queue and returns the number of its ready messages.
func (n *Node) declare(s cluster.QueueSpec) int {
	n.t.Helper()
	info, err := n.admin.DeclareQueue(s)
	n.must(err)
	return info.Messages
}

// declareFor declares a queue that any protocol can publish to and d can consume from, and returns
// its name. The second binding stands for an offline member, which keeps a shared queue alive.
func (n *Node) declareFor(d Driver, s cluster.QueueSpec) string {
	if d.Topics {
		s.Name = sharedPrefix + s.Name
	}
	n.declare(s)
	for _, key := range []string{topicOf(s.Name), s.Name} {
		n.must(n.admin.BindQueue(cluster.BindingSpec{Source: "amq.topic", Destination: s.Name, RoutingKey: key}))
	}
	return s.Name
}

func (n *Node) ready(queue string) int {
	return n.declare(cluster.QueueSpec{Name: queue, Passive: true})
}

// addUser adds a user who may read everything and write to what matches the pattern.
func (n *Node) addUser(name, write string) {
	_, err := n.Broker.Admin().PutUser(n.t.Context(), name, cluster.Secret{Password: name}, nil)
	n.must(err)
	_, err = n.Broker.Admin().SetPermission(n.t.Context(), meta.Permission{User: name, VHost: "/", Configure: ".*", Write: write, Read: ".*"})
	n.must(err)
}

// host lets the broker close the connections of the server.
type host struct {
	cluster.NoHost
	node *Node
}

func (h host) CloseConnections(match func(id uint64, vhost, user string) bool, reason error) {
	h.node.Server.CloseConnections(reason, func(c frontend.Connection) bool { return match(c.ID, c.VHost, c.User) })
}
