package preview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxItems bounds the effects that are listed.
const maxItems = 1000

// Figures returns the figures of a vhost's queues by id, with their bytes. A missing queue is down.
type Figures func(ctx context.Context, vhost string) map[uint64]*adminv1.Queue

// Cluster is what a preview sees.
type Cluster struct {
	// DeadLettered reports whether a queue may ever have sent dead letters. If it is nil, all may.
	DeadLettered func(context.Context, *meta.Queue) bool

	broker       *cluster.Broker
	state        *meta.State
	figures      Figures
	shortOfSpace func() bool // undo has no room
}

// Of returns the cluster of b as it is now. figures is called only if messages are at stake. If it is
// nil, all queues count as down.
func Of(b *cluster.Broker, figures Figures) Cluster {
	return Cluster{broker: b, state: b.State(), figures: figures, shortOfSpace: sync.OnceValue(b.Undo().Bins().Short)}
}

// Effects returns what the changes do. It fails only if ctx ends.
func (c Cluster) Effects(ctx context.Context, changes ...*Change) (*adminv1.Effects, error) {
	doomed, warnings := c.outright(changes)
	out := collect(func(add func(*effect)) (discarded uint64) {
		for _, change := range changes {
			if change.Removed {
				continue
			}
			v := c.compare(ctx, change)
			discarded += v.run(add)
			if w := v.betweenSteps(); w != "" {
				warnings = append(warnings, w)
			}
		}
		return discarded + c.report(doomed, add)
	})
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, strings.ToValidUTF8(w, "\uFFFD"))
	}
	if slices.ContainsFunc(changes, c.endsDowngrade) {
		out.Warnings = append(out.Warnings, c.DowngradeWarning())
	}
	if !slices.Contains(out.Warnings, ShortOfSpace) && c.mayDefeatUndo(out) {
		out.Warnings = append(out.Warnings, ShortOfSpace)
	}
	return out, ctx.Err()
}

// collect sums up the effects that each reports.
func collect(each func(add func(*effect)) (discarded uint64)) *adminv1.Effects {
	out := &adminv1.Effects{}
	add := func(e *effect) {
		if e.changed {
			out.Changed++
		}
		if e.Uncounted {
			out.Uncounted++
		}
		if e.endangered {
			out.Warnings = []string{ShortOfSpace}
		}
		out.UpTo = out.UpTo || e.UpTo
		e.Text = strings.Join(slices.Concat(e.says, e.costs, e.risks), "; ")
		if e.Text == "" {
			return
		}
		e.Warning = e.Warning || len(e.costs)+len(e.risks) > 0
		for _, s := range []*string{&e.Vhost, &e.Name, &e.Text} {
			*s = strings.ToValidUTF8(*s, "\uFFFD")
		}
		out.Items = append(out.Items, e.Effect)
		if len(out.Items) == 4*maxItems {
			out.Items = worst(out.Items)
		}
	}
	out.Discarded = each(add)
	out.Items = worst(out.Items)
	out.Summary = summary(out)
	return out
}

// Loss is what a change costs one queue, and the queues that get its dead letters.
type Loss struct {
	Discarded uint64 // of the messages that are there now
	UpTo      bool   // Discarded is an upper bound
	Uncounted bool   // an unknown number may be discarded as well
	Later     bool   // the queue gets a new way to lose messages
	Text      string
}

// Losses returns all queues that a change may cost messages, by name. It fails only if ctx ends.
func (c Cluster) Losses(ctx context.Context, change *Change) (map[string]Loss, error) {
	all := map[string]Loss{}
	c.compare(ctx, change).run(func(e *effect) {
		if e.Kind == "queue" && (e.Discarded > 0 || e.Uncounted || len(e.risks) > 0) {
			all[e.Name] = Loss{Discarded: e.Discarded, UpTo: e.UpTo, Uncounted: e.Uncounted, Later: len(e.risks) > 0,
				Text: strings.Join(slices.Concat(e.costs, e.risks), "; ")}
		}
	})
	return all, ctx.Err()
}

func summary(all *adminv1.Effects) string {
	discarded := figure(all.Discarded, all.UpTo)
	if all.Uncounted > 0 {
		discarded += fmt.Sprintf(", and maybe more, because %d of them cannot be counted", all.Uncounted)
	}
	return fmt.Sprintf("queues and exchanges that change: %d; messages discarded: %s", all.Changed, discarded)
}

func figure(n uint64, upTo bool) string {
	if upTo {
		return fmt.Sprint("up to ", n)
	}
	return fmt.Sprint(n)
}

// worst sorts effects, and keeps maxItems.
func worst(list []*adminv1.Effect) []*adminv1.Effect {
	lost := func(e *adminv1.Effect) uint64 {
		if e.Uncounted {
			return countless
		}
		return e.Discarded
	}
	weight := func(e *adminv1.Effect) int {
		if !e.Warning {
			return -1
		}
		return len(e.LostKeys)
	}
	slices.SortStableFunc(list, func(a, b *adminv1.Effect) int {
		return cmp.Or(cmp.Compare(lost(b), lost(a)), cmp.Compare(b.DeadLettered, a.DeadLettered), weight(b)-weight(a),
			strings.Compare(a.Vhost, b.Vhost), strings.Compare(b.Kind, a.Kind), strings.Compare(a.Name, b.Name))
	})
	return list[:min(len(list), maxItems)]
}
