package network

import (
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// wholeEntries takes each entry for a shared body.
func wholeEntries(entry []byte) []bodypack.Span {
	if len(entry) == 0 {
		return nil
	}
	return []bodypack.Span{{Len: len(entry)}}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestCatchUpFromTheLogSendsABodyOnce(t *testing.T) {
	t.Parallel()
	a, b := open(t, Options{Node: "a"}), serve(t, Options{Node: "b"})
	_, err := a.Probe(timeout(t), b.Addr().String())
	testmust.Succeed(t, err)
	from, to := a.GroupTransport(7).(raftTransport), b.GroupTransport(7).(raftTransport)
	defer from.Close()
	defer to.Close()
	got := make(chan any, 1)
	from.SetBodyFinder(func() BodyFinder { return wholeEntries })
	to.SetAppendHandler(func(rpc raft.RPC) {
		got <- rpc.Command
		rpc.Respond(&raft.AppendEntriesResponse{LastLog: 7}, nil)
	})
	tagged := func() *raft.AppendEntriesRequest {
		m := appendRequest(worthDialing)
		*leaderField(m) = []byte("tag")
		return m
	}
	send := func() {
		m, answer := tagged(), new(raft.AppendEntriesResponse)
		testmust.Succeed(t, from.AppendEntries("b", "b", m, answer))
		if !reflect.DeepEqual(<-got, m) || !reflect.DeepEqual(m, tagged()) || answer.LastLog != 7 {
			t.Fatalf("the request or its response %+v was changed", answer)
		}
	}
	send()

	c, written := from.stream.catchUps["b"], 0
	c.out.Reset(writerFunc(func(b []byte) (int, error) {
		written += len(b)
		return c.Write(b)
	}))
	send()
	if written == 0 || written > 100 {
		t.Errorf("a request with a known body took %d bytes", written)
	}

	c.discard()
	send() // over a new connection, which knows no body
}
