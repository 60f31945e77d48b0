package frontend

import (
	"bytes"
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestManyLargeBodies has more clients send large messages than there is room for at a time.
func TestManyLargeBodies(t *testing.T) {
	s := startServer(t, Options{Budget: budget.New(24<<20, time.Hour)})
	body := bytes.Repeat([]byte{1}, 2<<20)
	var wg sync.WaitGroup
	for range 6 {
		c := s.OpenChannel()
		c.Send(1, &wire.ConfirmSelect{})
		testfront.Expect[*wire.ConfirmSelectOk](c, 1)
		wg.Go(func() {
			for range 3 {
				c.Raw(largeMessage("nowhere", body, 100_000))
			}
		})
		defer func() {
			for tag := range uint64(3) {
				if ack := testfront.Expect[*wire.BasicAck](c, 1); ack.DeliveryTag != tag+1 {
					t.Errorf("got %+v", ack)
				}
			}
		}()
	}
	wg.Wait()
	testwait.Until(t, "without bodies on their way", func() bool {
		return s.Budget().Stats().Total == 0
	})
}

// Each transaction is larger than the share, and gets to its commit while the others wait.
func TestTransactionsTakeTurns(t *testing.T) {
	s := startServer(t, Options{Budget: budget.New(2<<20, time.Hour)})
	var clients []*testfront.Client
	var wg sync.WaitGroup
	for i, size := range []int{100, 100, 10_000, 100_000} {
		c := s.OpenChannel()
		c.Send(1, &wire.TxSelect{})
		testfront.Expect[*wire.TxSelectOk](c, 1)
		b := bytes.Repeat(largeMessage("nowhere", make([]byte, size), 50_000), 800_000/(size+heldOverhead))
		if clients = append(clients, c); i == 0 {
			c.Raw(b)
			testwait.Until(t, "the first has arrived", func() bool { return s.Budget().Used(budget.Transactions) > 750_000 })
		} else {
			wg.Go(func() { c.Raw(wire.AppendMethod(b, 1, &wire.TxCommit{})) })
		}
	}
	testwait.Until(t, "the others wait", func() bool { return s.Budget().Stats().Waiting == 3 })
	clients[0].Send(1, &wire.TxRollback{})
	wg.Wait()
	for _, c := range clients[1:] {
		testfront.Expect[*wire.TxCommitOk](c, 1)
	}
	testwait.Until(t, "all is given back", func() bool { return s.Budget().Stats().Total == 0 })
}

func TestInterleavedBodiesAreBounded(t *testing.T) {
	const size, channels = 100_000, 20
	s := startServer(t, Options{Budget: budget.New(1<<20, time.Hour), MaxMessageSize: size})
	c := s.Open()
	var b []byte
	for id := uint16(1); id <= channels; id++ {
		c.Channel(id)
		b = wire.AppendContentHeader(wire.AppendPublish(b, id, "", "q", false), id, wire.ClassBasic, size, nil)
		b = wire.AppendBody(b, id, make([]byte, size/2), 0)
	}
	c.Raw(b)
	c.ExpectClose(0, "RESOURCE_ERROR - the incomplete messages and transactions of the connection take more than 524288 bytes", 0)
}

func TestFlowShrinksWithTheNodesShare(t *testing.T) {
	b := budget.New(32<<20, time.Hour)
	r := &rations{budget: b, disk: roomOf(0)}
	one, other := &flow{limit: 16 << 20, rations: r}, &flow{limit: 16 << 20, rations: r}
	one.add(1 << 20)
	if other.Done(-8 << 20); one.full() {
		t.Error("a charge without memory stops another publisher")
	}
	if other.add(3 << 20); !one.full() {
		t.Error("a publisher goes on although the node's share is used up")
	}
	if other.Done(11 << 20); one.full() || b.Used(budget.InFlight) != 1<<20 {
		t.Errorf("%d bytes are in flight, want 1 MiB and room", b.Used(budget.InFlight))
	}
}

func TestTLSHandshakesWaitForMemory(t *testing.T) {
	s := startTLS(t, Options{Budget: budget.New(1<<20, time.Hour), HandshakeTimeout: time.Minute}, tls.NoClientCert)
	record := append([]byte{22, 3, 1, 0x40, 0, 1, 0, 0xff, 0}, make([]byte, 0x4000-4)...) // a quarter of a ClientHello
	for range 8 {
		nc, err := net.Dial("tcp", s.Addrs("AMQP", true)[0].String())
		check(err)
		defer nc.Close()
		_, err = nc.Write(bytes.Repeat(record, 3))
		check(err)
	}
	testwait.Until(t, "all but one wait", func() bool { return s.Budget().Stats().Waiting == 7 })
	s.dialTLS(clientTLS("")).Shake(testfront.UsualTune, testfront.AllCapabilities)
}
