package replica

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/store/segment"
)

// A member asks another for blocks as package raftfence asks its questions: with a vote request of
// term 0, whose address is askFrames. Its ID holds a request. The response's Peers holds a range,
// followed by its frames if they are intact. Any member can answer, because only committed blocks
// are read.
const askFrames = "frames"

// request asks another member for the result of readLocal.
type request struct {
	id     segment.ID
	gap    segment.Range // in which target lies
	target segment.Target
	limit  int64
}

// maxFetch bounds request.limit.
const maxFetch = 1 << 20

var errUnanswered = errors.New("a member has not said whether it has these offsets")

// fetch returns verified frames from another member, which lie within r.gap. The error wraps a
// *segment.Damage if the members that know the block lack it too, and errUnanswered unless all know
// it.
func (s *streamStore) fetch(r request) (segment.Frames, error) {
	var e encoder
	e.numbers(r.id.Queue, r.id.Serial)
	e.extent(r.gap)
	e.numbers(uint64(r.target.Key), r.target.Value, uint64(r.limit))
	sources := s.sources()
	if len(sources) == 0 {
		return segment.Frames{}, &segment.Damage{Range: r.gap}
	}
	var shortest *segment.Damage
	var unanswered error
	for _, node := range sources {
		d := decoder{buf: s.ask(node, e.buf)}
		got := d.extent()
		if d.err != nil || got.From.Position >= r.gap.To.Position || got.To.Position <= r.gap.From.Position {
			unanswered = errUnanswered
			continue
		}
		data := d.buf[d.pos:]
		if f := r.id.Verify(got.From, data[:min(int64(len(data)), r.gap.To.Position-got.From.Position)]); len(f.Data) > 0 {
			s.source.Store(&node)
			return f, nil
		}
		if shortest == nil || got.To.Position < shortest.To.Position {
			shortest = &segment.Damage{Range: got}
		}
	}
	if shortest != nil {
		return segment.Frames{}, errors.Join(shortest, unanswered)
	}
	return segment.Frames{}, unanswered
}

// sources returns the other members. The one that answered last, or else the leader, comes first.
func (s *streamStore) sources() (nodes []string) {
	first := s.g.Leader()
	if last := s.source.Load(); last != nil {
		first = *last
	}
	for _, m := range s.g.Members() {
		switch m.Node {
		case s.g.opts.Node:
		case first:
			nodes = slices.Insert(nodes, 0, m.Node)
		default:
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// ask returns another member's answer, or nil. Close does not wait for a hung member.
func (s *streamStore) ask(node string, arguments []byte) []byte {
	answer := make(chan []byte, 1)
	go func() { // ends with the transport
		m := raft.RequestVoteRequest{RPCHeader: anonymous}
		m.Addr, m.ID = []byte(askFrames), arguments
		var response raft.RequestVoteResponse
		if s.g.opts.Transport.RequestVote(raft.ServerID(node), raft.ServerAddress(node), &m, &response) != nil {
			response.Peers = nil
		}
		answer <- response.Peers
	}()
	select {
	case b := <-answer:
		return b
	case <-s.g.stop:
		return nil
	}
}

// answer reports whether m asks for blocks, and if so responds to it.
func (s *streamStore) answer(m raft.RPC) bool {
	c, ok := m.Command.(*raft.RequestVoteRequest)
	if !ok || c.Term != 0 || string(c.Addr) != askFrames {
		return false
	}
	// Raft's messages must not wait for the disk.
	s.answering.Go(func() { m.Respond(&raft.RequestVoteResponse{RPCHeader: anonymous, Peers: s.serve(c.ID)}, nil) })
	return true
}

// serve returns the answer to an encoded request, or nil if this member has none.
func (s *streamStore) serve(arguments []byte) []byte {
	d := decoder{buf: arguments}
	r := request{id: segment.ID{Queue: d.number(), Serial: d.number()}, gap: d.extent(),
		target: segment.Target{Key: segment.Key(d.number()), Value: d.number()}, limit: int64(min(d.number(), maxFetch))}
	if d.err != nil {
		return nil
	}
	f, st, err := s.readLocal(r.id.Queue, r.target, min(r.limit, r.gap.Bytes()))
	if len(f.Data) > 0 && f.From.Position < r.gap.From.Position { // the asker has trimmed more
		f.Buffer.Done()
		f, st, err = s.readLocal(r.id.Queue, atOffset(r.gap.From.Offset), r.limit)
	}
	defer f.Buffer.Done()
	if damage, ok := errors.AsType[*segment.Damage](err); ok && s.replayed() {
		f.Range = damage.Range
	}
	if st.id != r.id || f.Bytes() == 0 {
		return nil
	}
	var e encoder
	e.extent(f.Range)
	return append(e.buf, f.Data...)
}
