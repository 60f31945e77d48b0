package stream

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire10"
)

func TestReadersGetJoinedData(t *testing.T) {
	m := wire10.AppendData(wire10.AppendData(nil, []byte("one ")), []byte("two"))
	var k Packer
	k.Add(Entry{Wire: append(binary.BigEndian.AppendUint32(nil, uint32(len(m))), m...)})
	shared := &extent{blocks: []block.StreamBlock{{Count: 1, Records: block.AppendRecord(nil, new(k.Record()))}}}
	var got []string
	for _, joins := range []bool{true, false} {
		s := New(Options{Name: "s", Log: &memoryLog{}, JoinsData: func() bool { return joins }})
		c, _ := s.newCursor(0, queue.Filter{}, false, func(p queue.Piece) int {
			var r block.Record
			if _, err := block.Parse(p.Records, p.Tail, &r); err != nil {
				t.Error(err)
			}
			got = append(got, string(r.Body))
			return p.Count
		})
		c.scan(shared)
	}
	if want := []string{"one two", string(m)}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
