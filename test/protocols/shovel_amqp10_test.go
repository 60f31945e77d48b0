package protocols

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// over10 adds to k the keys of an end that speaks AMQP 1.0 to this node.
func (s *shovelSite) over10(k keys, end, address string) keys {
	k[end+"-protocol"], k[end+"-address"], k[end+"-queue"] = "amqp10", address, nil
	k[end+"-uri"] = "amqp://guest:guest@" + s.Addrs()[0]
	return k
}

func TestAMQP10AckModes(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := startShovelSite(t)
			s.publish("", "from", numbered(300)...)
			s.set(s.over10(s.over10(keys{"ack-mode": mode, "src-prefetch-count": 7}, "src", "/queues/from"), "dest", "/queues/to"))
			s.must(s.Links().Restart(t.Context(), s.await(link.Running, "").Key)) // repeats nothing
			s.expect(s.consume("to"), 300)
			s.holds("from", 0)
		})
	}
}

func TestAMQP10KeepsWhatIsNotAccepted(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startShovelSite(t)
		s.publish("", "from", numbered(2)...)
		s.set(s.over10(keys{}, "dest", "/queues/small"))
		s.await(link.Failed, "amqp:not-found")
		s.set(s.over10(keys{}, "dest", "/exchanges/amq.fanout"))
		s.await(link.Blocked, "to no queue")
		s.declare("small", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		s.must(s.ch.QueueBind("small", "", "amq.fanout", false, nil))
		s.await(link.Blocked, "refuses the message")
		s.holds("from", 1)
		s.consume("small")
		s.holds("from", 0)
	})
}

func TestAMQP10LoopbackUsers(t *testing.T) {
	t.Parallel()
	s := startShovelSite(t, func(c *config.Config) { c.LoopbackUsers = []string{"guest", "inside"} })
	author := s.addUser("pat", ".*")
	s.addUser("inside", ".*")
	for login, refusal := range map[string]string{"guest:guest@": "only an administrator", "inside:hunter2@": "unauthorized"} {
		k := s.over10(keys{}, "src", "/queues/from")
		k["src-uri"] = "amqp://" + login + s.Addrs()[0]
		s.must(s.setAs(author, k))
		s.await(link.Failed, refusal)
		s.set(k)
		s.await(link.Running, "")
	}
}

func section(code uint64, value []byte) []byte {
	return append(wire10.AppendDescriptor(nil, code), value...)
}

func (s *shovelSite) dial10(a wire10.Attach) (*test10.Client, uint32) {
	c, err := test10.Dial(s.Addrs()[0], "guest")
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	handle, err := c.Attach(a)
	s.must(err)
	return c, handle
}

// TestAMQP10MessagesPassAsBytes sends what a library that decodes messages would change or refuse.
func TestAMQP10MessagesPassAsBytes(t *testing.T) {
	t.Parallel()
	describedKey, first := wire10.Begin(nil)
	describedKey = wire10.AppendBinary(wire10.AppendSymbol(append(describedKey, 0), "example:id"), []byte("7"))
	describedKey = wire10.EndMap(wire10.AppendSymbol(describedKey, "v"), first)
	long, first := wire10.Begin(nil)
	for range 70_000 {
		long = wire10.AppendUint(long, 7)
	}
	subject, _ := wire10.Begin(nil)
	subject = wire10.EndList(wire10.AppendString(append(subject, "\x40\x40\x40"...), "created"), first)
	bare := [][]byte{
		section(wire10.SectionValue, describedKey),
		section(wire10.SectionValue, wire10.EndList(long, first)),
		section(wire10.SectionValue, []byte("\x73\x00\x00\x00A")),    // a char
		section(wire10.SectionValue, []byte("\x74\x22\x50\x00\x01")), // a decimal
		slices.Concat(section(wire10.SectionProperties, subject), wire10.AppendData(nil, []byte("a")), wire10.AppendData(nil, []byte("b")),
			section(wire10.SectionFooter, []byte("\xc1\x05\x02\xa3\x01k\x41"))),
	}
	s := startShovelSite(t)
	in, handle := s.dial10(wire10.Attach{Target: &wire10.Terminus{Address: "/queues/from"}})
	for _, m := range bare {
		in.Send(wire10.Transfer{Handle: handle}, m)
	}
	s.must(in.Flush())
	s.holds("from", len(bare))
	k := s.over10(s.over10(keys{}, "src", "/queues/from"), "dest", "/queues/to")
	k["src-uri"] = k["src-uri"].(string) + "?max_frame_size=512"
	s.set(k)
	s.holds("to", len(bare))
	out, handle := s.dial10(wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: "/queues/to"}})
	out.Flow(handle, 0, 10, false)
	for i, want := range bare {
		_, got, err := out.Receive()
		var m wire10.Message
		s.must(cmp.Or(err, wire10.ParseMessage(got, &m)))
		if got = got[m.BareStart:]; !bytes.Equal(got, want) {
			t.Errorf("message %d: got %.60x, want %.60x", i, got, want)
		}
	}
	if got := s.await(link.Running, ""); got.Failures != 0 {
		t.Errorf("status: %+v", got)
	}
}

// TestAMQP10SourcesShareAConnection uses the sources as a migration does.
func TestAMQP10SourcesShareAConnection(t *testing.T) {
	t.Parallel()
	s := startShovelSite(t)
	u, err := link.ParseURI("amqp://guest:guest@" + s.Addrs()[0])
	s.must(err)
	c, err := s.Links().Dial(t.Context(), []link.URI{u}, link.DialOptions{Author: administrator, AMQP10: true})
	s.must(err)
	defer c.Close()
	if _, err := c.Source(t.Context(), link.Subscription{Queue: "none"}); !link.HasCode(err, wire.NotFound) {
		t.Fatalf("got %v, want not found", err)
	}
	s.declare("a/b c", amqp.Table{"x-queue-type": "stream"})
	for queue, arguments := range map[string]wire.Table{"from": nil, "a/b c": wire.Table{}.Set("x-stream-offset", wire.Int64(0))} {
		s.publish("", queue, numbered(2)...)
		source, err := c.Source(t.Context(), link.Subscription{Queue: queue, Prefetch: 1, Arguments: arguments})
		s.must(err)
		defer source.Close()
		for i := range 2 {
			batch, err := source.Receive(t.Context())
			if err != nil || len(batch) != 1 || string(batch[0].Body) != fmt.Sprint(i) || batch[0].RoutingKey != queue {
				t.Fatalf("%s: got %+v, %v, want message %d", queue, batch, err, i)
			}
			s.must(source.Ack(batch[0].Tag))
		}
		s.must(source.Cancel(t.Context()))
		if _, err := source.Receive(t.Context()); err != io.EOF {
			t.Errorf("%s: got %v, want EOF", queue, err)
		}
	}
}
