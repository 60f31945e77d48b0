package leadership

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// TestMoveBetweenClocks moves messages from a node with another clock: what is left of their time
// stays the same.
func TestMoveBetweenClocks(t *testing.T) {
	t.Parallel()
	here := time.UnixMilli(1e12)
	for _, c := range []struct{ other, want time.Duration }{
		{0, 0}, {-clockNoise / 2, 0}, {clockNoise / 2, 0}, {-time.Hour, time.Hour}, {time.Hour, -time.Hour},
	} {
		got := ahead(&peerv1.Begin{Now: here.Add(c.other).UnixMilli()}, here)
		if got != c.want.Milliseconds() {
			t.Errorf("the other clock differs by %s: ahead of it by %d ms, want %s", c.other, got, c.want)
		}
		var b block.Block
		for _, left := range []int64{5000, 0} { // ms
			b.Append(&block.Record{Arrived: here.UnixMilli() - got, Deadline: here.UnixMilli() - got + left, Properties: []byte{0, 0}})
		}
		shiftTimes(b.Records, got)
		second := b.Records[block.RecordLen(b.Records):]
		if a, d := block.DeadlineOf(b.Records), block.DeadlineOf(second); a != here.UnixMilli()+5000 || d != here.UnixMilli() {
			t.Errorf("the other clock differs by %s: the messages live until %d and %d", c.other, a, d)
		}
	}
	if got := ahead(new(peerv1.Begin), here); got != 0 {
		t.Errorf("a node that does not tell its clock: ahead by %d ms", got)
	}
}
