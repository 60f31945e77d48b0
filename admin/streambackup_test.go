package admin

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// scriptedLeader answers each request with the next range of offsets, which excludes its end.
type scriptedLeader [][2]uint64

func (l *scriptedLeader) Call(stream.Request) (stream.Response, error) {
	first, next := (*l)[0][0], (*l)[0][1]
	*l = (*l)[1:]
	r := stream.Response{Offset: next, Stats: stream.Stats{Next: next}}
	if n := int(next - first); n > 0 {
		r.Runs = []stream.Run{{First: first, Count: n, Records: bytes.Repeat(block.AppendRecord(nil, &block.Record{}), n)}}
	}
	return r, nil
}

func TestSavingAStreamThatChanges(t *testing.T) {
	t.Parallel()
	for want, leader := range map[string]scriptedLeader{
		"from 0: 0+4 4+6": {{0, 4}, {4, 15}},  // messages after the snapshot are left out
		"from 7: 0+4 7+3": {{0, 4}, {7, 10}},  // retention overtakes the backup
		"from 10: 0+4":    {{0, 4}, {12, 15}}, // and passes its end
		"from 10:":        {{15, 15}},         // or empties the stream
	} {
		var out bytes.Buffer
		s, saved := openedStream{leader: &leader, def: &meta.Queue{}}, &adminv1.SavedStream{NextOffset: 10}
		err := s.saveBlocks(&blockWriter{send: func(b []byte) error { out.Write(b); return nil }}, 0, &adminv1.SavedQueue{Stream: saved})
		got := fmt.Sprintf("from %d:", saved.GetFirstOffset())
		for blocks := backup.NewBlocks(&out); err == nil; {
			var h block.Header
			if _, h, _, err = blocks.Next(); err == nil {
				got += fmt.Sprintf(" %d+%d", h.Base, h.Count)
			}
		}
		if got != want || !errors.Is(err, io.EOF) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

// damagedLeader cannot read, and does not know whether another member can.
type damagedLeader struct{}

func (damagedLeader) Call(stream.Request) (stream.Response, error) {
	return stream.Response{Damage: &block.DamageError{Next: 5, Repairable: true}}, stream.Refusal("damaged")
}

func TestStreamBackupWaitsForRepair(t *testing.T) {
	t.Parallel()
	s := openedStream{leader: damagedLeader{}, def: &meta.Queue{}}
	end := &adminv1.SavedQueue{Stream: &adminv1.SavedStream{NextOffset: 10}}
	if err := s.saveBlocks(nil, 0, end); status.Code(err) != codes.Unavailable || end.GetLost() > 0 {
		t.Errorf("got %v with %d lost, want an error that the client retries", err, end.GetLost())
	}
}

func TestStreamBackupRefusals(t *testing.T) {
	t.Parallel()
	s := openedStream{leader: &scriptedLeader{{0, 11}}}
	for what, err := range map[string]error{
		"a restore beside a publisher": s.advance(stream.Request{Op: stream.OpRestore}, 10),
		"a client without streams":     new(backupService).saveStream(t.Context(), nil, &adminv1.SaveQueueRequest{}, nil),
	} {
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("%s: got %v, want a refusal", what, err)
		}
	}
}
