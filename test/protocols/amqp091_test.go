package protocols

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A silent client gets heartbeats, and is dropped after three intervals.
func TestHeartbeats(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.StartOne(t)
		c := &testfront.Client{T: t, Conn: must(memnet.Dial("tcp", n.AMQP())), Patience: testwait.Patience}
		defer c.Conn.Close()
		c.Shake(wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096, Heartbeat: 1}, nil)
		began := time.Now()
		got, _ := io.ReadAll(c.Conn) // a reset ends it too
		if silent := time.Since(began); silent != 3*time.Second {
			t.Errorf("dropped after %v, want three seconds", silent)
		}
		if !bytes.HasPrefix(got, wire.AppendHeartbeat(wire.AppendHeartbeat(nil))) {
			t.Errorf("got %x, want at least two heartbeats", got)
		}
	})
}
