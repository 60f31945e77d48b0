package link

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/internal/budget"
)

func TestWindowShrinksWithTheNodesShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(ErrFenced)
		b, memory := &bench{t: t, deliveries: make(chan []Message, 4), result: make(chan error, 1)}, budget.New(16<<20, budget.Patience)
		for tag := range uint64(4) {
			b.deliveries <- []Message{{Tag: tag + 1, Body: make([]byte, 1<<20)}}
		}
		go func() { b.result <- Pump{Source: b, Sink: b, Mode: OnConfirm, Budget: memory}.Run(ctx) }()
		b.expect([]uint64{1, 2}, nil)
		b.answer(1, 1, nil)
		b.expect([]uint64{3}, []uint64{1})
		stop(ErrFenced)
		if <-b.result; memory.Used(budget.Links) != 0 {
			t.Errorf("%d bytes are left", memory.Used(budget.Links))
		}
	})
}
