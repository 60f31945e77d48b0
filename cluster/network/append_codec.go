package network

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// A connection of kindAppend carries AppendEntries requests one way, and their responses the other
// way in the same order. A number is a uvarint, and a field is its length followed by its bytes.
//
//	request:  header, Term, PrevLogEntry, PrevLogTerm, LeaderCommitIndex, count, entries
//	entry:    Index, Term, Type, AppendedAt (Unix nanoseconds or 0), Extensions, Data
//	response: error text; if that is empty, header, Term, LastLog, Success, NoRetryBackoff
//	header:   ProtocolVersion, ID, Addr
//
// The deprecated field Leader is left out. It repeats Addr, because package raftfork tags no
// pipelined request.

const (
	maxEntries = 1024     // in one request; Raft allows no more
	maxData    = 1 << 30  // of an entry
	maxField   = 64 << 10 // any other field
	// appendBuffer is the size of the buffers on both sides. Longer data bypass them.
	appendBuffer = 128 << 10
)

var errMalformed = errors.New("malformed Raft message")

// appendEncoder writes messages. The Writer keeps the first error until Flush.
type appendEncoder struct{ *bufio.Writer }

func (e appendEncoder) numbers(list ...uint64) {
	b := e.AvailableBuffer()
	for _, n := range list {
		b = binary.AppendUvarint(b, n)
	}
	_, _ = e.Write(b)
}

func (e appendEncoder) field(b []byte) {
	e.numbers(uint64(len(b)))
	if len(b) >= appendBuffer {
		_ = e.Flush() // an empty Writer copies nothing of b
	}
	_, _ = e.Write(b)
}

func (e appendEncoder) header(h raft.RPCHeader) {
	e.numbers(uint64(h.ProtocolVersion))
	e.field(h.ID)
	e.field(h.Addr)
}

func (e appendEncoder) request(m *raft.AppendEntriesRequest) error {
	e.header(m.RPCHeader)
	e.numbers(m.Term, m.PrevLogEntry, m.PrevLogTerm, m.LeaderCommitIndex, uint64(len(m.Entries)))
	for _, l := range m.Entries {
		appended := uint64(0)
		if !l.AppendedAt.IsZero() {
			appended = uint64(l.AppendedAt.UnixNano())
		}
		e.numbers(l.Index, l.Term, uint64(l.Type), appended)
		e.field(l.Extensions)
		e.field(l.Data)
	}
	return e.Flush()
}

func (e appendEncoder) response(r raft.RPCResponse) error {
	e.putResponse(r)
	return e.Flush()
}

func (e appendEncoder) putResponse(r raft.RPCResponse) {
	m, ok := r.Response.(*raft.AppendEntriesResponse)
	if r.Error != nil || !ok {
		e.field(fmt.Append(nil, "entries refused: ", r.Error))
		return
	}
	e.field(nil)
	e.header(m.RPCHeader)
	e.numbers(m.Term, m.LastLog, bit(m.Success), bit(m.NoRetryBackoff))
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// appendDecoder reads messages. After an error its methods return zero values.
type appendDecoder struct {
	in   *bufio.Reader
	last raft.RPCHeader // the messages of a connection share its slices
	err  error
}

func (d *appendDecoder) number() (n uint64) {
	if d.err == nil {
		n, d.err = binary.ReadUvarint(d.in)
	}
	return n
}

func (d *appendDecoder) length(limit uint64) int {
	n := d.number()
	if d.err == nil && n > limit {
		d.err = errMalformed
	}
	if d.err != nil {
		return 0
	}
	return int(n)
}

// field reads a field. It returns known if that has the same bytes.
func (d *appendDecoder) field(known []byte) []byte { return d.take(d.length(maxField), known) }

func (d *appendDecoder) take(n int, known []byte) []byte {
	if n == 0 {
		return nil
	}
	if n <= d.in.Buffered() {
		b, _ := d.in.Peek(n)
		if string(b) != string(known) {
			known = append([]byte(nil), b...) // unlike make, it does not clear the memory first
		}
		_, _ = d.in.Discard(n)
		return known
	}
	b := make([]byte, n)
	_, d.err = io.ReadFull(d.in, b)
	return b
}

func (d *appendDecoder) header() raft.RPCHeader {
	d.last = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(d.number()), ID: d.field(d.last.ID), Addr: d.field(d.last.Addr)}
	return d.last
}

func (d *appendDecoder) request() (*raft.AppendEntriesRequest, error) {
	m := &raft.AppendEntriesRequest{RPCHeader: d.header(), Term: d.number(), PrevLogEntry: d.number(), PrevLogTerm: d.number(),
		LeaderCommitIndex: d.number()}
	entries := make([]raft.Log, d.length(maxEntries))
	m.Entries = make([]*raft.Log, len(entries))
	for i := range entries {
		l := &entries[i]
		l.Index, l.Term, l.Type = d.number(), d.number(), raft.LogType(d.number())
		if appended := d.number(); appended != 0 {
			l.AppendedAt = time.Unix(0, int64(appended))
		}
		l.Extensions, l.Data, m.Entries[i] = d.field(nil), d.take(d.length(maxData), nil), l
	}
	return m, d.err
}

func (d *appendDecoder) response() (raft.AppendEntriesResponse, error) {
	if text := d.field(nil); d.err == nil && len(text) > 0 {
		d.err = errors.New(string(text))
	}
	m := raft.AppendEntriesResponse{RPCHeader: d.header(), Term: d.number(), LastLog: d.number(), Success: d.number() == 1,
		NoRetryBackoff: d.number() == 1}
	if d.err != nil {
		return raft.AppendEntriesResponse{}, d.err // Raft looks at the response, not at the error
	}
	return m, nil
}
