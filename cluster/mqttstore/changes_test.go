package mqttstore

import (
	"testing"

	"google.golang.org/protobuf/proto"

	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

func TestChangesKeepTheirFields(t *testing.T) {
	t.Parallel()
	for _, sent := range []op{
		{Kind: opRetain, Topic: "a/\xff", Record: record("x"), By: Author{1, 2}, IfOwned: true, Waited: 3, Received: 4},
		{Kind: opWrite, Write: Write{1, 2, 3, []byte("state"), []Message{{record("x"), []uint64{4, 5}}}}},
	} {
		b, err := proto.Marshal(encodeChange(&sent))
		want(t, "encoding", err, nil)
		var m enginev1.Change
		want(t, "decoding", proto.Unmarshal(b, &m), nil)
		want(t, "op", decodeChange(&m), sent)
	}
}

func TestChangesAreProtobufOnceAllNodesKnowThem(t *testing.T) {
	t.Parallel()
	for older, asGob := range map[bool]int{false: 0, true: 2} {
		e := lead(t, new(recorder), nil)
		way := &distant{leader: func() *Engine { return e }, open: make(chan struct{}), older: older}
		close(way.open)
		node := NewClient(way, nil)
		want(t, "retaining", node.RetainAll("/", []Retained{{"a", record("x")}}), nil)
		want(t, "a write without a claim", node.Write("/", Write{Session: 1}), ErrClaimed)
		want(t, "requests as gob", way.asGob.Load(), asGob)
		want(t, "topics", e.topics("#"), []string{"a"})
	}
}
