package replica

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMirror copies a queue to another group between changes of each kind. An engine would find the
// same in both then.
func TestMirror(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		from, to := newWorld(t, 21, 1<<20, nil), newWorld(t, 22, 1<<20, nil)
		const skipped = 9
		state := func(name uint64, value string) *block.Op {
			return &block.Op{Kind: block.OpState, Queue: queueID, Desc: block.Desc{Base: name, Size: uint32(len(value))}, Records: []byte(value)}
		}
		a, b, c, large := put(0, 3, 16), put(3, 2, 16), put(5, 70, 16), put(75, 1, 2*maxEntry)
		joined := put(0, 5, 16)
		joined.Kind, joined.Records, joined.Remove = block.OpReplace, slices.Concat(a.Records, b.Records), []block.Desc{a.Desc, b.Desc}
		steps := [][]*block.Op{
			{a, b, c, state(1, "one"), state(2, "two"), state(skipped, "seal")},
			{joined, large, {Kind: block.OpGone, Queue: queueID, Desc: c.Desc, Gone: []uint64{5, 1}}, state(1, "changed")},
			{{Kind: block.OpGone, Queue: queueID, Desc: c.Desc, Gone: []uint64{7, 1}}, {Kind: block.OpMark, Queue: queueID, Mark: 3 * firstMark}},
			{{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{c.Desc}}, {Kind: block.OpState, Queue: queueID, Remove: []block.Desc{{Base: 2}}}},
		}
		to.do(put(1000, 1, 16)) // left by an attempt before
		source := from.nodes[0].group
		var mirror *Mirror
		for i, ops := range steps {
			for _, op := range ops {
				from.do(op)
			}
			leader, r := from.leader(nil)
			applied := leader.group.Applied()
			r.ProposeNoop()
			testwait.Within(t, patience, "the member to have everything", func() bool { return source.Applied() >= applied })
			var copied int64
			fresh := false
			testwait.Within(t, patience, "a copy within one epoch", func() bool {
				if _, r := to.leader(nil); mirror == nil || mirror.to != r {
					mirror, fresh = NewMirror(source, r, queueID, skipped), true
				}
				var err error
				copied, err = mirror.Update(t.Context(), true)
				return err == nil
			})
			if i >= 2 && !fresh && copied != 0 {
				t.Errorf("step %d: %d bytes of blocks were copied again", i, copied)
			}
			want, got := source.member.recovered(queueID), mirror.to.Recovered(queueID)
			want.States = slices.DeleteFunc(want.States, func(s block.State) bool { return s.Desc.Base == skipped })
			if len(want.Blocks) == 0 || !reflect.DeepEqual(got, want) {
				t.Fatalf("step %d: the copy is %+v, want %+v", i, got, want)
			}
			for _, d := range want.Blocks {
				there, err := source.member.load(queueID, d)
				must(t, err)
				here, err := mirror.to.Load(queueID, d)
				must(t, err)
				if !bytes.Equal(here, there) {
					t.Errorf("step %d: block %+v has other records", i, d)
				}
			}
		}
	})
}
