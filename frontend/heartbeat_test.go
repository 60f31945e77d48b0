package frontend

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestClientThatDoesNotRead has a consumer send heartbeats and read nothing.
func TestClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	s := startServer(t, Options{StallTimeout: time.Second, OutboxBytes: 64 << 20})
	c := s.OpenWith(wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 131072, Heartbeat: 1}, nil)
	c.Channel(1)
	c.Send(1, &wire.QueueDeclare{Exclusive: true})
	q := testfront.Expect[*wire.QueueDeclareOk](c, 1).Queue
	body := bytes.Repeat([]byte{1}, 1<<20)
	for range 32 { // more than the buffers of both sockets take
		c.Raw(largeMessage(q, body, 131064))
	}
	c.Send(1, &wire.BasicConsume{Queue: q, NoAck: true, ConsumerTag: "t"})
	testwait.Until(t, "disconnected", func() bool {
		_, _ = c.Conn.Write(wire.AppendHeartbeat(nil))
		return len(s.Connections()) == 0
	})
	if !bytes.Contains([]byte(s.logs.String()), []byte("client does not read what is sent to it")) {
		t.Errorf("logged %s", s.logs.String())
	}
}

// TestStall follows what is taken of a write, as it is seen every ten seconds with a limit of
// thirty.
func TestStall(t *testing.T) {
	for _, c := range []struct {
		name  string
		taken []int // -1: nothing is being written
		want  bool
	}{
		{"nothing", []int{5, 5, 5, 5}, true},
		{"a little", []int{5, 5, 5, 6, 6, 6}, false},
		{"nothing after a little", []int{5, 6, 6, 6, 6}, true},
		{"idle", []int{-1, -1, -1, -1, -1}, false},
		{"idle in between", []int{5, 5, -1, 5, 5, 5}, false},
	} {
		var s stall
		now := time.Unix(1, 0)
		got := slices.ContainsFunc(c.taken, func(n int) bool {
			now = now.Add(10 * time.Second)
			return s.lasts(uint64(max(n, 0)), n >= 0, now, 30*time.Second)
		})
		if got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// TestPauseIsNotTheClientsSilence runs the checks of a connection as after an hour of SIGSTOP.
func TestPauseIsNotTheClientsSilence(t *testing.T) {
	t.Parallel()
	for _, speaks := range []bool{true, false} {
		s := startServer(t, Options{})
		client := s.OpenWith(wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 131072, Heartbeat: 600}, nil)
		client.Channel(1)
		s.mu.Lock()
		c := slices.Collect(maps.Keys(s.conns))[0]
		s.mu.Unlock()
		speak := func() {
			reads := c.reads.Load()
			client.Raw(wire.AppendHeartbeat(nil))
			testwait.Until(t, "the heartbeat is read", func() bool { return c.reads.Load() > reads })
		}
		speak() // the reader has finished channel.open
		c.mu.Lock()
		c.monitor.Stop()
		c.monitor = time.NewTimer(time.Hour) // runs no check
		c.checkDue -= int64(time.Hour)
		c.mu.Unlock()
		c.lastRead.Add(-int64(time.Hour))

		if c.check(time.Minute); c.Cause() != nil {
			t.Fatal("the first check after the pause has dropped the client")
		}
		if speaks {
			speak()
		}
		if c.check(time.Minute); (c.Cause() == nil) != speaks {
			t.Errorf("speaks is %t, and the second check ends with %v", speaks, c.Cause())
		}
	}
}
