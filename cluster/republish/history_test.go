package republish

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// fakeHistory delivers what it has, in two pieces of which the later one comes first.
type fakeHistory struct {
	queue.Handle
	busy      int // so many readers come before
	messages  int // at most 2
	consumers int
	returned  int
}

func (h *fakeHistory) Consume(c *queue.Consumer) error {
	if h.busy > 0 {
		h.busy--
		return queue.ErrExclusiveUse
	}
	h.consumers++
	for i := c.Receiver.Reserve(c, h.messages); i > 0; i-- {
		var b block.Block
		b.Append(&block.Record{Properties: (&wire.Properties{}).Append(nil)})
		c.Receiver.Deliver(c, []queue.Piece{{First: uint64(i), Count: 1, Records: b.Records}})
	}
	return nil
}

func (h *fakeHistory) Cancel(*queue.Consumer) { h.consumers-- }

func (h *fakeHistory) Status() (queue.Status, error) { return queue.Status{Unacked: h.messages}, nil }

func (h *fakeHistory) Settle(s *queue.Settlement) {
	if s.Outcome == queue.Return {
		h.returned += len(s.Ranges)
	}
}

// A reader waits for its turn, takes the messages in order, and gives all of them back.
func TestReadHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHistory{busy: 3, messages: 2}
		pieces, err := readHistory(t.Context(), h)
		if err != nil || len(pieces) != 2 || pieces[0].First != 1 || pieces[1].First != 2 {
			t.Errorf("read %+v: %v", pieces, err)
		}
		if h.consumers != 0 || h.returned != 2 {
			t.Errorf("%d consumers are left, and %d messages were given back, want 0 and 2", h.consumers, h.returned)
		}
	})
}

// A reader that gets no turn gives up when its time is over.
func TestReadHistoryTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := readHistory(ctx, &fakeHistory{busy: 1 << 30}); !errors.Is(err, queue.ErrExclusiveUse) {
			t.Errorf("error %v, want %v", err, queue.ErrExclusiveUse)
		}
	})
}
