package protocols

import (
	"net"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestTransactionLimits(t *testing.T) {
	testwait.Long(t)
	const mib = 1 << 20
	s := startSTOMP(t, func(c *config.Config) { c.Memory.Limit = 64 << 30 }) // no alarm, whatever the process uses
	send := "SEND|destination:/topic/a|transaction:t||" + strings.Repeat("x", mib)
	hold := func(c stompClient, n int) stompClient {
		c.send("BEGIN|transaction:t")
		for range n {
			c.send(send)
		}
		return c
	}
	large := hold(s.connect(), 127)
	large.send("BEGIN|transaction:u|receipt:r").expect("RECEIPT")
	c := s.connect()
	for _, end := range []string{"COMMIT", "ABORT", "COMMIT"} {
		hold(c, 2).send(end + "|transaction:t|receipt:r").expect("RECEIPT")
	}
	large.send(send).ends("The open transactions hold more than 134217728")
	hold(c, 3).disconnect()
}

// An ACK of a tag that is not delivered yet must not make later ones ineffective.
func TestAckAhead(t *testing.T) {
	s := startSTOMP(t)
	c := s.connect().send("SUBSCRIBE|destination:q|ack:client")
	for _, suffix := range []string{"00", "", ""} {
		c.send("ACK|id:" + c.send("SEND|destination:q").expect("MESSAGE")["ack"] + suffix)
	}
	c.disconnect()
	s.holds("q", 0)
}

func TestBesideTakenPort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	testmust.Succeed(t, err)
	defer taken.Close()
	startSTOMP(t, func(c *config.Config) {
		c.MQTT.Listen, c.Dispensable = []string{taken.Addr().String()}, []string{"mqtt.listen"}
	}).connect().disconnect()
}

func TestOnlySendIsLarge(t *testing.T) {
	startSTOMP(t).connect().send("BEGIN|transaction:t||" + strings.Repeat("x", 300<<10)).ends("only a SEND frame")
}
