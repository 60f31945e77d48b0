package protocols

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

type server struct {
	*node.Node
	t *testing.T
}

func startSTOMP(t *testing.T, edit ...func(*config.Config)) server {
	t.Parallel()
	c, free := testnode.Config(t.TempDir(), append(edit, testcluster.Patient)...), []string{"127.0.0.1:0"}
	c.STOMP.Listen, c.WebSTOMP.Listen = free, free
	return server{testnode.Run(t, node.Start, c), t}
}

func (s server) ok(err error) {
	s.t.Helper()
	testmust.Succeed(s.t, err)
}

func (s server) channel() *amqp.Channel {
	c, err := amqp.Dial("amqp://" + s.Addrs()[0])
	s.ok(err)
	s.t.Cleanup(func() { _ = c.Close() })
	ch, err := c.Channel()
	s.ok(err)
	return ch
}

// holds checks the number of ready messages in a queue, -1 if it does not exist.
func (s server) holds(queue string, want int) {
	s.t.Helper()
	q, err := s.channel().QueueDeclarePassive(queue, false, false, false, false, nil)
	if err != nil {
		q.Messages = -1
	}
	if q.Messages != want {
		s.t.Fatalf("%s has %d messages, want %d: %v", queue, q.Messages, want, err)
	}
}

type stompClient struct {
	server
	*teststomp.Client
}

func (s server) dial() stompClient {
	nc, err := net.Dial("tcp", s.ProtocolAddrs("stomp", false)[0])
	s.ok(err)
	s.t.Cleanup(func() { _ = nc.Close() })
	return stompClient{s, teststomp.New(nc)}
}

func (s server) connect() stompClient {
	c := s.dial()
	s.ok(c.Login("guest"))
	return c
}

// send writes frames of the form COMMAND|header|header||body.
func (c stompClient) send(frames ...string) stompClient {
	c.t.Helper()
	for _, f := range frames {
		head, body, _ := strings.Cut(f, "||")
		c.ok(c.Send(teststomp.Frame(head, body)))
	}
	return c
}

// expect checks that each part of want begins the command, a header or the body of the next frame.
// It returns the headers.
func (c stompClient) expect(want string) map[string]string {
	c.t.Helper()
	f, err := c.Next()
	c.ok(err)
	for part := range strings.SplitSeq(want, "|") {
		if got := teststomp.Format(f); !strings.Contains(got, "|"+part) {
			c.t.Fatalf("got %.500q, want %q", got, want)
		}
	}
	headers := make(map[string]string)
	for _, h := range f.Headers {
		headers[string(h.Name)] = string(h.Value)
	}
	return headers
}

func (c stompClient) ends(want string) {
	c.t.Helper()
	c.expect(want)
	if f, err := c.Next(); !errors.Is(err, io.EOF) {
		c.t.Fatalf("after %s: %s, %v; want the end", want, f, err)
	}
}

func (c stompClient) disconnect() {
	c.t.Helper()
	c.send("DISCONNECT|receipt:bye").ends("RECEIPT|receipt-id:bye")
}
