package budget

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

type client struct {
	*Account
	owner   string
	excused bool
	gone    atomic.Bool
}

func (c *client) Describe() string { return c.owner }

func (c *client) Owner() string { return c.owner }
func (c *client) Excused() bool { return c.excused }
func (c *client) Evict()        { c.gone.Store(true); c.Close() }

func open(b *Budget, owner string) *client {
	c := &client{owner: owner}
	c.Account = b.Open(c)
	return c
}

// Messages of unknown size each hold a part and need more.
func TestGrowingMessagesAllFinish(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			const largest = 40 * mib // more than the share
			b := New(128*mib, Patience)
			var all sync.WaitGroup
			for i := range uint64(50) {
				all.Go(func() {
					c, r := open(b, ""), rand.New(rand.NewPCG(seed, i))
					for range 3 {
						for size := r.Int64N(largest); c.Total() < size; time.Sleep(time.Duration(r.IntN(1e6))) {
							c.Reserve(Arriving, min(size-c.Total(), 1+r.Int64N(c.Total()+mib)), nil)
							if n := b.Used(Arriving); n > b.Share(Arriving)+largest+50*Allowance {
								t.Errorf("seed %d: %d bytes are reserved", seed, n)
							}
						}
						c.Release(Arriving, c.Total())
					}
				})
			}
			all.Wait()
			if s := b.Stats(); s.Total != 0 || s.Waiting != 0 || s.Evicted != 0 {
				t.Errorf("seed %d: %+v in the end", seed, s)
			}
		})
	}
}

func TestEviction(t *testing.T) {
	for name, c := range map[string]struct {
		rate                        int // bytes a second
		excused, alone, aside, want bool
	}{
		"stopped": {want: true}, "trickling": {rate: 100, want: true}, "slow": {rate: 8 << 10},
		"excused": {excused: true}, "in nobody's way": {alone: true}, "set aside": {aside: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New(128*mib, Patience)
			holder, small := open(b, ""), open(b, "")
			holder.excused = c.excused
			if holder.Reserve(Arriving, 30*mib, nil); c.aside {
				holder.SetAside()
			}
			if !c.alone {
				go open(b, "").Reserve(Arriving, 30*mib, t.Context().Done())
			}
			if synctest.Wait(); !small.TryReserve(Transactions, mib) {
				t.Errorf("%s: a small reservation waits behind a large one", name)
			}
			for i := range 20 {
				if holder.gone.Load() && time.Duration(i)*time.Second < Patience {
					t.Errorf("%s: evicted after %d s", name, i)
				}
				time.Sleep(time.Second)
				holder.Arrived(c.rate)
			}
			if holder.gone.Load() != c.want || small.gone.Load() {
				t.Errorf("%s: evicted: %t, want %t; the small one: %t", name, holder.gone.Load(), c.want, small.gone.Load())
			}
		})
	}
}

func TestOtherUsersWaitForOneEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, begin := New(512*mib, Patience), time.Now()
		for range 100 {
			go open(b, "stops").Reserve(Arriving, 15*mib, t.Context().Done())
		}
		synctest.Wait()
		if open(b, "other").Reserve(Arriving, 100*mib, nil); time.Since(begin) != Patience {
			t.Errorf("waited for %v, want %v", time.Since(begin), Patience)
		}
	})
}

func TestCancelAndRaise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, cancel := New(128*mib, Patience), make(chan struct{})
		open(b, "").Reserve(Requests, 30*mib, nil)
		if close(cancel); open(b, "").Reserve(Requests, 30*mib, cancel) || b.Contended() {
			t.Error("a cancelled reservation is granted, or stays in the line")
		}
		go open(b, "").Reserve(Unpacking, 30*mib, nil)
		synctest.Wait()
		if b.SetMemory(512 * mib); b.Stats().Bytes["unpacking"] != 30*mib {
			t.Errorf("with a higher limit: %+v", b.Stats())
		}
	})
}

// Each busy client begins its next transaction before it commits the last, and so never holds nothing.
func TestOverlappingTransactionsGiveWay(t *testing.T) {
	for _, c := range []struct {
		busy    int
		size    int64
		within  time.Duration
		evicted uint64
	}{{1, 20 * mib, 2 * time.Second, 0}, {3, 9 * mib, 6 * time.Second, 0}, {1, 40 * mib, 7 * Patience, 1}} {
		synctest.Test(t, func(t *testing.T) {
			b, end := New(128*mib, Patience), make(chan struct{})
			var all sync.WaitGroup
			var stop atomic.Bool
			for range c.busy {
				all.Go(func() {
					a := open(b, "busy")
					defer a.Close()
					for a.Reserve(Transactions, c.size, nil); !stop.Load(); a.Release(Transactions, c.size) {
						a.Reserve(Transactions, c.size, nil)
						if a.Arrived(int(c.size)); b.Used(Transactions) > b.Share(Transactions)+2*c.size {
							t.Errorf("%+v: %d bytes are reserved", c, b.Used(Transactions))
						}
						time.Sleep(70 * time.Millisecond)
					}
				})
			}
			time.Sleep(time.Minute)
			time.AfterFunc(c.within, func() { close(end) })
			other := open(b, "other")
			if ok := other.Reserve(Arriving, 17*mib, end); !ok || b.Stats().Evicted != c.evicted {
				t.Errorf("%+v: reserved %v after %d evictions", c, ok, b.Stats().Evicted)
			}
			other.Close()
			stop.Store(true)
			all.Wait()
		})
	}
}
