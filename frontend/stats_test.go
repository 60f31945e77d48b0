package frontend

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestStats does each thing that is counted a few times.
func TestStats(t *testing.T) {
	s := startServer(t, Options{})
	refused := s.Dial()
	refused.Raw([]byte(wire.ProtocolHeader))
	testfront.Expect[*wire.ConnectionStart](refused, 0)
	start := testfront.StartOk()
	start.Response = []byte("\x00guest\x00wrong")
	refused.Send(0, start)
	testfront.Expect[*wire.ConnectionClose](refused, 0)
	check(refused.Conn.Close())

	c := s.OpenChannel()
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	c.Raw(testfront.Publish(1, "", q, "plain"))
	c.Raw(testfront.Publish(1, "", "nowhere", "plain"))
	c.Raw(testfront.PublishWith(1, "", "nowhere", "plain", true, wire.Properties{}))
	testfront.Expect[*wire.BasicReturn](c, 1)
	c.Content(1)
	c.Send(1, &wire.ConfirmSelect{})
	testfront.Expect[*wire.ConfirmSelectOk](c, 1)
	for range 3 {
		c.Raw(testfront.Publish(1, "", q, "confirmed"))
		testfront.Expect[*wire.BasicAck](c, 1)
	}
	get := func(noAck bool) uint64 {
		c.Send(1, &wire.BasicGet{Queue: q, NoAck: noAck})
		tag := testfront.Expect[*wire.BasicGetOk](c, 1).DeliveryTag
		c.Content(1)
		return tag
	}
	get(true)
	c.Send(1, &wire.BasicNack{DeliveryTag: get(false), Requeue: true})
	c.Send(1, &wire.BasicConsume{Queue: q})
	testfront.Expect[*wire.BasicConsumeOk](c, 1)
	for range 3 {
		testfront.Expect[*wire.BasicDeliver](c, 1)
		c.Content(1)
	}
	c.Send(1, &wire.BasicAck{Multiple: true})
	c.Sync(1)
	c.Send(1, &wire.BasicGet{Queue: q})
	testfront.Expect[*wire.BasicGetEmpty](c, 1)
	c.Channel(2)
	c.Send(2, &wire.ChannelClose{})
	testfront.Expect[*wire.ChannelCloseOk](c, 2)

	want := Stats{
		Connections: 1, Channels: 1, Publishers: 1, ConnectionsOpened: 1, ChannelsOpened: 2, ChannelsClosed: 1,
		LoginsAccepted: 1, LoginsRefused: 1, HandshakesFailed: 1,
		Messages: msgstat.Counts{msgstat.Published: 6, msgstat.PublishedConfirm: 3, msgstat.Routed: 4, msgstat.Dropped: 1, msgstat.Returned: 1, msgstat.Confirmed: 3,
			msgstat.Delivered: 3, msgstat.Got: 1, msgstat.GotNoAck: 1, msgstat.GotNothing: 1, msgstat.Redelivered: 1, msgstat.Acknowledged: 3, msgstat.Rejected: 1},
		QueuesDeclared: 1,
	}
	got := s.Stats()
	if got.BytesRead == 0 || got.BytesWritten == 0 || got.Reads == 0 || got.Writes == 0 {
		t.Errorf("nothing was transferred: %+v", got)
	}
	got.BytesRead, got.BytesWritten, got.Reads, got.Writes = 0, 0, 0, 0
	if got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	check(c.Conn.Close())
	testwait.Until(t, "closed", func() bool {
		s := s.Stats()
		return s.Connections == 0 && s.Channels == 0 && s.Publishers == 0 && s.ConnectionsClosed == 1
	})
}

// renamed is a protocol under other names.
type renamed struct{ Protocol }

func (renamed) Names() *Names { return &Names{Service: "other", Label: "other"} }

func TestStatsByProtocol(t *testing.T) {
	s := startServer(t, Options{})
	check(s.Listen(t.Context(), renamed{AMQP}, nil, "127.0.0.1:0"))
	other := testfront.Endpoint{T: t, Addr: s.Addrs("other", false)[0].String()}
	for _, e := range []testfront.Endpoint{s.Endpoint, other, other} {
		c := e.OpenChannel()
		c.Raw(testfront.Publish(1, "", "nowhere", "x"))
		syncReader(c)
	}
	all := s.ProtocolStats()
	all["sum"] = ProtocolStats{Stats: s.Stats(), Sizes: s.Sizes()}
	for label, want := range map[string]uint64{"amqp091": 1, "other": 2, "sum": 3} {
		st := all[label]
		if sized, _, _ := st.Sizes.Buckets(); st.Messages[msgstat.Published] != want || st.LoginsAccepted != want || sized != want {
			t.Errorf("%s: %+v and %d sizes, want %d", label, st.Stats, sized, want)
		}
	}
}
