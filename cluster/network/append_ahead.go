package network

import (
	"bufio"
	"context"
	"net"
	"sync"

	"github.com/hashicorp/raft"
)

// A follower of the metadata applies committed entries while its disk still writes them, and answers
// afterwards (package raftlag). So on a connection of kindAppendAhead, neither end lets a request wait
// for the responses to earlier ones. Requests and responses are those of kindAppend.

// maxAhead bounds the unanswered requests on such a connection.
const maxAhead = 512

// serveAppendsAhead is serveAppends for kindAppendAhead.
func (s *raftStream) serveAppendsAhead(from *conn) {
	if handle := s.onAppend.Load(); handle != nil {
		serveAhead(s.life, s.accepted(from), *handle)
	}
}

// serveAhead handles the requests of c as they come, and answers them in their order. It closes c.
func serveAhead(ctx context.Context, c net.Conn, handle func(raft.RPC)) {
	ctx, cancel := context.WithCancel(ctx)
	due := make(chan chan raft.RPCResponse, maxAhead)
	var answering sync.WaitGroup
	answering.Go(func() {
		defer cancel()
		defer c.Close() // ends a read
		answerInOrder(ctx, appendEncoder{bufio.NewWriter(c)}, due)
	})
	defer answering.Wait()
	defer c.Close() // ends a write
	defer cancel()
	in := appendDecoder{in: bufio.NewReaderSize(c, appendBuffer)}
	for {
		m, err := in.request()
		if err != nil {
			return // the leader reports it
		}
		response := make(chan raft.RPCResponse, 1)
		select {
		case due <- response:
			handle(raft.RPC{Command: m, RespChan: response})
		case <-ctx.Done():
			return
		}
	}
}

func answerInOrder(ctx context.Context, out appendEncoder, due <-chan chan raft.RPCResponse) {
	for {
		var next chan raft.RPCResponse
		select {
		case next = <-due:
		case <-ctx.Done():
			return
		}
		select {
		case r := <-next:
			if out.response(r) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
