package network

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestRefusedWhileSending has Raft send more to a member whose answers it does not take any more.
func TestRefusedWhileSending(t *testing.T) {
	open := func() raftTransport {
		n, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		return raftTransport{n, new(raftStream)}
	}
	const count = 4
	from, to := open(), open()
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		for range count {
			rpc := <-to.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{}, nil) // without success
		}
	}()
	p, err := from.AppendEntriesPipeline("b", to.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	testwait.Returned(t, "sending", func() {
		for range count {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, new(raft.AppendEntriesResponse)); err != nil {
				t.Error(err)
			}
		}
	})
	testwait.Closed(t, "all to be answered", answered)
}
