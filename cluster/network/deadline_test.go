package network

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A connection may be idle and a request slow for any time, but a request must not stand still.
func TestInboundFollowsProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c, request := &inbound{Conn: near, silent: func() bool { return false }}, make([]byte, 5)
		go func() {
			for range request {
				time.Sleep(stallTimeout - time.Second)
				_, _ = far.Write([]byte{1})
			}
			_, _ = far.Read(make([]byte, 1))
			time.Sleep(time.Hour)
			_, _ = far.Write([]byte{1})
		}()
		if _, err := io.ReadFull(c, request); err != nil {
			t.Fatalf("a slow request: %v", err)
		}
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for range 2 { // the second read fails at once
			if _, err := io.ReadFull(c, request); !os.IsTimeout(err) || time.Since(began) != time.Hour+stallTimeout {
				t.Errorf("a request that stalls after an idle hour: %v after %v", err, time.Since(began))
			}
		}
	})
}

// The sender of a snapshot gives up on a receiver that hangs, however large the snapshot is.
func TestLongDeadlineFollowsProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		c := &progressConn{Conn: near}
		err := c.SetDeadline(time.Now().Add(5 * time.Hour))
		for i := 0; i < 5 && err == nil; i++ {
			time.Sleep(maxStall / 2)
			_, err = c.Write([]byte{1})
		}
		if err != nil {
			t.Fatalf("a slow snapshot: %v", err)
		}
		began := time.Now()
		if _, err := c.Read(make([]byte, 1)); !os.IsTimeout(err) || time.Since(began) != maxStall {
			t.Errorf("no answer: %v after %v, want a timeout after %v", err, time.Since(began), maxStall)
		}
	})
}

func TestSnapshotOfHungLeaderFails(t *testing.T) {
	t.Parallel()
	w := newTriangle(t, Options{})
	leader, member := w.nodes["a"].GroupTransport(1), w.nodes["b"].GroupTransport(1)
	body, source := io.Pipe()
	defer source.Close()
	go func() { _, _ = source.Write(make([]byte, 1<<20)) }()
	go func() {
		_ = leader.InstallSnapshot("b", "b", &raft.InstallSnapshotRequest{Size: 1 << 30}, new(raft.InstallSnapshotResponse), body)
	}()
	var rpc raft.RPC
	testwait.Returned(t, "the snapshot begins", func() { rpc = <-member.Consumer() })
	for _, wire := range w.wires {
		wire.Stall()
	}
	testwait.Returned(t, "the member gives up", func() {
		if _, err := io.Copy(io.Discard, rpc.Reader); !os.IsTimeout(err) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestAnsweredConnectionIsNotPolled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		polls := 0
		c := &inbound{Conn: near, silent: func() bool {
			polls++
			return false
		}}
		c.pending.Store(true)
		time.AfterFunc(time.Millisecond, func() { _, _ = c.Write([]byte{1}) }) // fails at the close
		time.AfterFunc(idleStep/2, func() { _ = far.Close() })
		if _, err := c.Read(make([]byte, 1)); err == nil || polls > 1 {
			t.Errorf("%d polls, then %v", polls, err)
		}
	})
}
