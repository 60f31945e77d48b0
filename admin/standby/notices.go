package standby

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
)

// noticeTime is how long a notice waits for the deletion that it announces.
const noticeTime = 10 * time.Minute

// heed acts on the primary's new notices. It must precede the change of progress.Known, by which it
// tells whose copy a queue is.
func (f *follower) heed(ctx context.Context, r *round) error {
	notices, noted := r.History.Notices, f.noted(&r.History)
	byKind := func(a, b string) int { return cmp.Compare(notices[a].Kind, notices[b].Kind) } // an erasure wins
	var records []kept
	lost := map[uint64][]uint64{} // the additions to kept.Targets, by copy
	f.erasing = false
	for _, name := range slices.SortedFunc(maps.Keys(notices), byKind) {
		n := notices[name]
		if noted[name] {
			continue
		}
		done := true
		if (n.Kind == meta.QueueLost || n.Kind == meta.QueueErased) && f.defs.QueueByID(n.Queue) != nil {
			done = r.At.Sub(n.At) > noticeTime
		} else if k, ok := f.recordFor(n); ok {
			if n.Kind == meta.QueueLost && !slices.Contains(k.Targets, n.Queue) && !slices.Contains(lost[k.Copy], n.Queue) {
				lost[k.Copy] = append(lost[k.Copy], n.Queue)
			}
			if k.Cause.isLoss() {
				k.Targets = slices.Concat(k.Targets, lost[k.Copy])
			}
			records = append(records, k)
		}
		if n.Kind == meta.UndoErased {
			var err error
			if done, err = f.eraseUndo(ctx, n); err != nil {
				return err
			}
			f.erasing = f.erasing || !done
		}
		if done {
			f.pair.Noted = append(f.pair.Noted, name)
		}
	}
	return f.keep(ctx, records...)
}

// noted returns progress.Noted as a set, once that has only the notices that the primary still stores.
func (f *follower) noted(h *history) map[string]bool {
	set := map[string]bool{}
	f.pair.Noted = slices.DeleteFunc(f.pair.Noted, func(name string) bool {
		_, set[name] = h.Notices[name]
		return h.Proven && !set[name]
	})
	return set
}

// orphaned reports whether the primary has deleted the source of a copy since progress.Known.
func (f *follower) orphaned(c *meta.Queue) bool {
	its := f.defs.AnyQueue(c.VHost, c.Name)
	return its == nil || its.ID > f.pair.Known
}

// recordFor returns what a notice means for the copy with its name, if anything.
func (f *follower) recordFor(n meta.Notice) (kept, bool) {
	c := f.s.broker.State().AnyQueue(string(n.VHost), string(n.Name))
	if c == nil {
		return kept{}, false
	}
	was, isKept := f.kept[c.ID]
	copied := n.Queue != 0 && n.Queue <= f.pair.Known // c is, or stands in for, the copy of n.Queue
	unwanted := isKept && !was.Cause.isLoss()
	loss := kept{Copy: c.ID, Source: n.Queue, Cause: lostMessages, Apart: was.Apart, Targets: was.Targets}
	if was.Apart { // the notice may be about a later queue with the name, whose erasure must not cover c
		loss.Source = was.Source
	}
	erasure := kept{Copy: c.ID, Stage: released, Cause: erased, Apart: true}
	switch n.Kind {
	case meta.QueueLost:
		loss.Cause = lostQueue
		return loss, copied && !unwanted && f.orphaned(c)
	case meta.MessagesLost:
		return loss, copied && !unwanted && (f.orphaned(c) || f.defs.QueueByID(n.Queue) != nil)
	case meta.QueueErased:
		return erasure, (copied || f.pair.Known == 0) && f.orphaned(c) && (!isKept || was.Source == n.Queue)
	case meta.UndoErased: // it covers a queue that was deleted before, whose copy has yet to reach undo
		return erasure, unwanted || (!isKept && !copied && f.orphaned(c) && !f.lostWith(c))
	}
	return kept{}, false
}

// lostWith reports whether the current round has a notice of a loss under the name of c.
func (f *follower) lostWith(c *meta.Queue) bool {
	for _, n := range f.history.Notices {
		if n.Kind.IsLoss() && string(n.VHost) == c.VHost && string(n.Name) == c.Name {
			return true
		}
	}
	return false
}

// eraseUndo erases what undo keeps under the name of n. A shelf may just be filling a bin, so it is
// done only if it has found none.
func (f *follower) eraseUndo(ctx context.Context, n meta.Notice) (done bool, _ error) {
	if !f.defs.HasVHost(meta.VHostIdentity{Name: string(n.VHost), ID: n.VHostID}) {
		return true, nil
	}
	own := f.s.broker.State()
	name := undo.Name{VHost: own.VHostIdentity(string(n.VHost)), Queue: string(n.Name)}
	var shelves []meta.Command
	for _, q := range name.Shelves(own) {
		shelves = append(shelves, meta.DeleteQueue{Name: q.Name, ID: q.ID})
	}
	if err := f.proposeAll(ctx, shelves); err != nil {
		return false, err
	}
	return len(shelves) == 0, f.s.broker.Undo().Bins().Erase(ctx, name)
}
