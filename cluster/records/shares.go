package records

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// A Writer gives each tenant a stream of its own, its share. The stream with the Writer's plain name
// is the common share. Each share has the whole size limit, and balance holds them to it together.

const (
	// maxShares is the number of shares from which new tenants are spread over pooled ones.
	maxShares = 128
	pools     = 32
	// A node balances when it has stored this part of the size limit, or stores after this pause.
	balanceParts = 32
	balancePause = time.Minute
	// trimMark names the stored offset up to which balance has trimmed a stream.
	trimMark = "trimmed"
	// What follows the Writer's name in that of a share.
	ownInfix, poolInfix = "/tenant-", "/pool-"
)

func (s Stream) named(name string) Stream {
	s.Name = name
	return s
}

// namesOf returns the shares that may be a tenant's.
func (s Stream) namesOf(tenant string) (own, pooled string) {
	sum := sha256.Sum256([]byte(tenant))
	return fmt.Sprintf("%s%s%x", s.Name, ownInfix, sum[:12]), fmt.Sprint(s.Name, poolInfix, sum[0]%pools)
}

// shares returns the streams of w that exist.
func (w *Writer) shares(s *meta.State) (list []*meta.Queue) {
	for q := range s.RecordStreams() {
		if name, _, _ := strings.Cut(q.Name, "/"); name == w.opts.Name {
			list = append(list, q)
		}
	}
	return list
}

// Used reports whether any node has stored entries of w's kind.
func (w *Writer) Used() bool { return len(w.shares(w.store.opts.State())) > 0 }

// streamOf returns the share for a tenant's next entries. mu is held.
func (w *Writer) streamOf(tenant string) string {
	s := w.store.opts.State()
	if tenant == "" || s == nil || !upgrade.RecordShares.In(s) {
		return w.opts.Name
	}
	own, pooled := w.opts.namesOf(tenant)
	if s.RecordStream(own) != nil {
		return own
	}
	taken := map[string]bool{}
	for _, q := range w.shares(s) {
		taken[q.Name] = true
	}
	for name := range w.waiting.streamBacklogs {
		taken[name] = true
	}
	for _, r := range w.sealed {
		taken[r.Stream] = true
	}
	if taken[own] || len(taken) < maxShares {
		return own
	}
	return pooled
}

// balanceIfDue follows each round of run. After a failure the next round tries again.
func (w *Writer) balanceIfDue(ctx context.Context) {
	due := w.unbalanced >= w.opts.MaxBytes/balanceParts || time.Since(w.balanced) >= balancePause
	if due && ctx.Err() == nil && w.balance(ctx) == nil {
		w.balanced, w.unbalanced = time.Now(), 0
	}
}

// balance deletes the shares that nobody needs, and trims the largest until all fit the size limit.
// Several nodes may do so at once.
func (w *Writer) balance(ctx context.Context) error {
	s := w.store.opts.State()
	shares := w.shares(s)
	if len(shares) < 2 {
		return nil
	}
	orphaned, sizes := w.orphans(s), make([]int64, len(shares))
	for i, q := range shares {
		a, err := w.store.Call(ctx, q, stream.Request{Op: stream.OpStats})
		if err != nil {
			return err
		}
		// An entry that arrives during a deletion is lost, so an expired share stays if there is room.
		if expired := a.Stats.Next > 0 && a.Stats.First == a.Stats.Next; orphaned(q) || expired && len(shares) >= maxShares {
			_, err = w.store.opts.Propose(ctx, meta.DeleteQueue{Name: q.Name, ID: q.ID})
		} else {
			sizes[i] = a.Stats.Bytes
			_, err = w.store.ensure(ctx, w.opts.named(q.Name)) // an idle share follows the settings too
		}
		if err != nil {
			return err
		}
	}
	keep := Level(sizes, w.opts.MaxBytes)
	for i, q := range shares {
		if sizes[i] > keep {
			if _, err := w.store.Call(ctx, q, stream.Request{Op: stream.OpShrink, Name: trimMark, Offset: uint64(keep)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// orphans returns a test for the shares whose tenants no longer exist.
func (w *Writer) orphans(s *meta.State) func(*meta.Queue) bool {
	if w.opts.Tenants == nil {
		return func(*meta.Queue) bool { return false }
	}
	owned := map[string]bool{}
	for _, tenant := range w.opts.Tenants(s) {
		own, _ := w.opts.namesOf(tenant)
		owned[own] = true
	}
	return func(q *meta.Queue) bool { return strings.Contains(q.Name, ownInfix) && !owned[q.Name] }
}

// Level returns the greatest bound on each size with which their sum is within limit.
func Level(sizes []int64, limit int64) int64 {
	for i, size := range slices.Sorted(slices.Values(sizes)) {
		if equal := limit / int64(len(sizes)-i); size > equal {
			return equal
		}
		limit -= size
	}
	return math.MaxInt64
}

// trimmed reports whether the size limit, and not their age, has removed the records before stats.First.
func (w *Writer) trimmed(ctx context.Context, q *meta.Queue, stats stream.Stats) (bool, error) {
	if stats.First == 0 || stats.Bytes > w.opts.MaxBytes-2*maxBatch {
		return stats.First > 0, nil
	}
	a, err := w.store.Call(ctx, q, stream.Request{Op: stream.OpQueryOffset, Name: trimMark})
	return a.Found && a.Offset+1 >= stats.First, err
}
