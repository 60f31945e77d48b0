package peer

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

func TestChunksAreDecodedInPlace(t *testing.T) {
	t.Parallel()
	body := []byte("the body")
	first, next := &peerv1.Chunk{Total: 16, Data: body}, &peerv1.Chunk{Data: body}
	for _, sent := range []proto.Message{
		&peerv1.LinkRequest{Operations: []*peerv1.Operation{{Chunk: first}, {Publish: &peerv1.Publish{Tail: body}}, {Chunk: next}}},
		&peerv1.LinkResponse{Events: []*peerv1.Event{{Chunk: first}, {Deliver: &peerv1.Deliver{Tail: body}}, {Chunk: next}}, Done: []uint64{1, 2}},
	} {
		frame, _ := proto.Marshal(sent)
		got, want := proto.Clone(sent), proto.Clone(sent)
		for at := range frame {
			for _, flip := range []byte{1, 8, 128, 0} {
				b := bytes.Clone(frame)
				b[at] ^= flip
				sound := proto.Unmarshal(b, want) == nil
				if err := unmarshalLarge(b, got); sound != (err == nil) || (sound && !proto.Equal(got, want)) {
					t.Fatalf("%x: got %v, %v; want %v", b, got, err, want)
				}
			}
		}
		_ = unmarshalLarge(frame, got)
		clear(frame)
		if left, _ := proto.Marshal(got); bytes.Count(left, body) != 1 {
			t.Errorf("only the tail must be a copy: %v", got)
		}
	}
}
