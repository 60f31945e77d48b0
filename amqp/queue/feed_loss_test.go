package queue

import (
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
)

func TestDamageIsNotFedAsConsumption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReadRig(t, block.TargetLen, block.ErrCorrupt, math.MaxInt32)
		source, lost := r.q.StandbySource(), []Range{{r.last, r.last}}
		copied := &CopyInventory{Present: []Range{{r.last - 2, r.last}}, Ends: []uint64{r.last + 1}}
		feed, err := source.OpenFeed(copied, new(Pins), false)
		if err != nil {
			t.Fatal(err)
		}
		r.q.call(func() {
			b, _ := r.q.backlog.locate(r.last)
			r.q.backlog.of(r.last).lose(b, 0, 0)
		})
		if _, _, err := feed.Read(math.MaxInt); err == nil {
			t.Error("the feed goes on after the loss")
		}
		_, err = source.OpenFeed(copied, new(Pins), false)
		if d, ok := errors.AsType[*Damage](err); !ok || !slices.Equal(d.Offsets, lost) {
			t.Fatalf("got %v, want the damage of %v", err, lost)
		}
		copied.Omit(lost)
		if feed, err = source.OpenFeed(copied, new(Pins), false); err != nil || len(feed.update.Gone) > 0 {
			t.Errorf("without the damaged message: got %v, want a feed that removes nothing", err)
		}
	})
}
