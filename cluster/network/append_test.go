package network

import (
	"bufio"
	"bytes"
	"errors"
	"net"
	"os"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func appendRequest(size int) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("id"), Addr: []byte("address")},
		Term: 4, PrevLogEntry: 1 << 40, PrevLogTerm: 2, LeaderCommitIndex: 5, Entries: []*raft.Log{
			{Index: 6, Term: 3, Data: bytes.Repeat([]byte{9}, size), Extensions: []byte{8}, AppendedAt: time.Unix(1, 2)},
			{Index: 7, Term: 4, Type: raft.LogNoop},
		}}
}

func TestAppendPipeline(t *testing.T) {
	t.Parallel()
	a, b := open(t, Options{Node: "a"}), serve(t, Options{Node: "b"})
	_, err := a.Probe(timeout(t), b.Addr().String())
	testmust.Succeed(t, err)
	from, to := a.GroupTransport(7).(raftTransport), b.GroupTransport(7).(raftTransport)
	defer from.Close()
	defer to.Close()
	got := make(chan any, 1)
	answer := &raft.AppendEntriesResponse{RPCHeader: appendRequest(1).RPCHeader, Term: 4, LastLog: 7, Success: true, NoRetryBackoff: true}
	from.SetAppendHandler(func(raft.RPC) {})
	to.SetAppendHandler(func(rpc raft.RPC) {
		got <- rpc.Command
		rpc.Respond(answer, nil)
	})
	p, err := from.AppendEntriesPipeline("b", "b")
	testmust.Succeed(t, err)
	defer p.Close()
	for _, size := range []int{1, appendBuffer - 1, appendBuffer, 5 << 20, 1} {
		m := appendRequest(size)
		_, err := p.AppendEntries(m, new(raft.AppendEntriesResponse))
		testmust.Succeed(t, err)
		f := <-p.Consumer()
		testmust.Succeed(t, f.Error())
		if !reflect.DeepEqual(<-got, m) || f.Request() != m || !reflect.DeepEqual(f.Response(), answer) {
			t.Errorf("a request of %d bytes or its response %+v was changed", size, f.Response())
		}
	}
}

// Whatever ends a pipeline, the sender is released although Raft reads no responses.
func TestAppendPipelineEnds(t *testing.T) {
	for name, response := range map[string]*raft.RPCResponse{
		"rejection":  {Response: &raft.AppendEntriesResponse{}},
		"later term": {Response: &raft.AppendEntriesResponse{Term: 5}},
		"error":      {Response: &raft.AppendEntriesResponse{Success: true}, Error: os.ErrInvalid},
		"silence":    nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			own, other := net.Pipe()
			go func() {
				for in := (appendDecoder{in: bufio.NewReader(other)}); in.err == nil; {
					if _, err := in.request(); err == nil && response != nil {
						_ = appendEncoder{bufio.NewWriter(other)}.response(*response)
					}
				}
			}()
			p := newAppendPipeline(own, maxInFlight)
			defer p.Close()
			time.Sleep(time.Hour) // an idle pipeline has no deadline
			var err error
			for range maxInFlight + 1 {
				_, err = p.AppendEntries(appendRequest(1), new(raft.AppendEntriesResponse))
			}
			f := <-p.Consumer()
			if err == nil || f.Response().Success || errors.Is(f.Error(), os.ErrDeadlineExceeded) != (response == nil) {
				t.Errorf("%s: sending: %v; response %+v, %v", name, err, f.Response(), f.Error())
			}
		})
	}
}

func TestRequestsRunAheadOfResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, other := net.Pipe()
		got := make(chan raft.RPC, 2*maxAhead)
		go serveAhead(t.Context(), other, func(rpc raft.RPC) { got <- rpc })
		p := newAppendPipeline(own, maxAhead)
		defer p.Close()
		go func() {
			for err := error(nil); err == nil; {
				_, err = p.AppendEntries(appendRequest(1), new(raft.AppendEntriesResponse))
			}
		}()
		synctest.Wait()
		if len(got) != maxAhead {
			t.Fatalf("%d requests are unanswered, want %d", len(got), maxAhead)
		}
		first, second := <-got, <-got
		second.Respond(&raft.AppendEntriesResponse{Success: true, LastLog: 1}, nil)
		synctest.Wait()
		first.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		for want := range uint64(2) {
			if r := (<-p.Consumer()).Response(); !r.Success || r.LastLog != want {
				t.Errorf("response %d is %+v", want, r)
			}
		}
		if err := (<-p.Consumer()).Error(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a request without a response ends with %v", err)
		}
	})
}

func TestMalformedAppends(t *testing.T) {
	var request, response bytes.Buffer
	testmust.Succeed(t, appendEncoder{bufio.NewWriter(&request)}.request(appendRequest(3)))
	testmust.Succeed(t, appendEncoder{bufio.NewWriter(&response)}.response(raft.RPCResponse{Response: &raft.AppendEntriesResponse{Success: true}}))
	decoder := func(b []byte) *appendDecoder { return &appendDecoder{in: bufio.NewReader(bytes.NewReader(b))} }
	for n := range request.Len() {
		if _, err := decoder(request.Bytes()[:n]).request(); err == nil {
			t.Errorf("%d bytes of a request are accepted", n)
		}
	}
	for n := range response.Len() {
		if m, err := decoder(response.Bytes()[:n]).response(); err == nil || m.Success {
			t.Errorf("%d bytes of a response are accepted", n)
		}
	}
	for _, b := range []string{"\x03\xff\xff\xff\xff\x7f", "\x03\x00\x00\x01\x01\x01\x01\xff\x7f"} {
		if _, err := decoder([]byte(b)).request(); !errors.Is(err, errMalformed) {
			t.Errorf("%q: %v, want %v", b, err, errMalformed)
		}
	}
}

// A field that a later version of the library adds must be added to the codec.
func TestCodecKnowsAllFields(t *testing.T) {
	for v, want := range map[any]int{&raft.RPCHeader{}: 3, &raft.Log{}: 6, &raft.AppendEntriesRequest{}: 7, &raft.AppendEntriesResponse{}: 5} {
		if got := reflect.TypeOf(v).Elem().NumField(); got != want {
			t.Errorf("%T has %d fields, want %d", v, got, want)
		}
	}
}

func TestIdlePipelineSendsOnlyNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, other := net.Pipe()
		go serveAhead(t.Context(), other, func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil) })
		p := newAppendPipeline(own, maxAhead)
		defer p.Close()
		send := func(committed uint64) error {
			m := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 9, PrevLogTerm: 1, LeaderCommitIndex: committed}
			_, err := p.AppendEntries(m, new(raft.AppendEntriesResponse))
			synctest.Wait()
			return err
		}
		for i, step := range []struct {
			pause     time.Duration
			committed uint64
			sent      bool
		}{
			{0, 8, true}, {time.Second, 8, false}, {time.Second, 9, true},
			{repeatEvery - time.Second, 9, false}, {time.Second, 9, true},
			{time.Second, 9, false}, {0, 9, true}, {0, 9, true}, // a leadership transfer
		} {
			time.Sleep(step.pause) // on the clock of synctest
			testmust.Succeed(t, send(step.committed))
			if sent := len(p.answers) > 0; sent != step.sent {
				t.Fatalf("request %d: sent %v, want %v", i, sent, step.sent)
			} else if sent {
				<-p.answers
			}
		}
		testmust.Succeed(t, other.Close())
		time.Sleep(time.Second) // likewise on that clock
		if send(9) == nil {
			t.Error("Raft does not learn that the follower has gone")
		}
	})
}
