package handle

import (
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/budget"
)

// debt is the part of a publisher's budget that is in use.
type debt int

func (d *debt) Done(n int) { *d -= debt(n) }
func (*debt) Behind(bool)  {}

// Each message comes from a new publisher, so only the refusals bound the memory.
func TestHoldKeepsToTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const memory = 8 << 20
		refused := 0
		o := &Options{Node: 1, Run: 1, Budget: budget.New(memory, 0), OnRefused: func(_ uint64, n int) { refused += n }}
		o.SetDefaults()
		q := New(theQueue, o)
		turn := q.Lose(nil)
		q.AwaitLeader(turn)
		debts := make([]debt, memory/heldOverhead/2)
		var free, slowed, stopped int
		for i := range debts {
			p := &queue.Publication{Flow: &debts[i]}
			p.Block.Append(&block.Record{Body: []byte("body")})
			debts[i] = debt(p.Block.Size())
			switch q.Publish(p); {
			case refused > 0:
			case debts[i] == 0:
				free++
			case debts[i] < memory:
				slowed++
			default:
				stopped++
			}
		}
		if used := o.Budget.Used(budget.InFlight); min(free, slowed, stopped, refused) < 400 || used < memory/5 || used > memory/4 {
			t.Errorf("%d free, %d slowed, %d stopped and %d refused in %d bytes", free, slowed, stopped, refused, used)
		}
		modest, before := New(theQueue+1, o), refused
		modest.SetVHost("modest")
		its := modest.Lose(nil)
		modest.AwaitLeader(its)
		var owed debt
		p := &queue.Publication{Flow: &owed}
		p.Block.Append(&block.Record{Body: []byte("body")})
		if modest.Publish(p); refused > before || owed >= memory {
			t.Errorf("another vhost: %d refused, %d bytes in flight", refused-before, owed)
		}
		modest.Abandon(its)
		if q.Abandon(turn); refused != len(debts)+1 || o.Budget.Used(budget.InFlight) != 0 {
			t.Errorf("%d of %d are counted, and %d bytes are left", refused, len(debts), o.Budget.Used(budget.InFlight))
		}
		for i, d := range debts {
			if d != 0 {
				t.Fatalf("publisher %d is left with %d bytes in flight", i, d)
			}
		}
	})
}
