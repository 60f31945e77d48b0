package undo

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
)

const (
	// A burst begins after a pause of burstPause, or of a burstShare of its own length if that is
	// more. So a hiccup does not divide a long one, and a day of steady traffic takes about 50 reads.
	burstPause, burstShare = 2 * time.Second, 4
	// Bursts returns up to maxBursts. It looks at up to burstTries, because some may be restored.
	maxBursts, burstTries = 3, 50
)

// Bursts divides the kept messages of s at their pauses, and returns the latest parts, latest first.
// It returns none if there is only one. Both times of s must be set.
func (f *Finder) Bursts(ctx context.Context, n Name, s Selection) (list []Found, _ error) {
	if s.Until.Sub(s.Since) <= burstPause {
		return nil, nil
	}
	bins := slices.DeleteFunc(f.binsOf(n, s.Reasons), bin.isCopy)
	all, err := f.b.count(ctx, bins, s)
	if err != nil {
		return nil, err
	}
	var offered uint64
	for try := 0; try < burstTries && len(list) < maxBursts && offered < all.Messages; try++ {
		burst, err := f.b.lastBurst(ctx, bins, s)
		if err != nil {
			return nil, err
		}
		if burst.Since.IsZero() || burst.Messages >= all.Messages {
			break
		}
		if burst.Messages > 0 {
			list = append(list, burst)
			offered += burst.Messages
		}
		s.Until = burst.Since.Add(-time.Millisecond)
	}
	return list, nil
}

// lastBurst returns the zero value if the bins have stored nothing in the time of s.
func (b *Bins) lastBurst(ctx context.Context, bins []bin, s Selection) (Found, error) {
	end, err := b.lastStored(ctx, bins, s.Until)
	if err != nil || end.Before(s.Since) {
		return Found{}, err
	}
	for begin := end; ; {
		pause := max(burstPause, end.Sub(begin)/burstShare)
		earlier, err := b.firstStored(ctx, bins, begin.Add(-min(pause, begin.Sub(s.Since))), begin)
		if err != nil {
			return Found{}, err
		}
		if earlier.Equal(begin) {
			return b.count(ctx, bins, Selection{Since: begin, Until: end})
		}
		begin = earlier
	}
}

// firstStored returns when the bins stored their first message from since on, or else until.
func (b *Bins) firstStored(ctx context.Context, bins []bin, since, until time.Time) (time.Time, error) {
	for _, v := range bins {
		t, err := b.storedAt(ctx, v, queue.Position{Kind: queue.AtTime, Time: since.UnixMilli()})
		if err != nil {
			return until, err
		}
		if !t.IsZero() && t.Before(until) {
			until = t
		}
	}
	return until, nil
}

// lastStored returns when the bins stored their last message up to a time, or zero.
func (b *Bins) lastStored(ctx context.Context, bins []bin, until time.Time) (last time.Time, _ error) {
	for _, v := range bins {
		a, err := b.locate(ctx, v, until.Add(time.Millisecond))
		if err != nil {
			return last, err
		}
		if a.Offset <= a.Stats.First {
			continue
		}
		t, err := b.storedAt(ctx, v, atOffset(a.Offset-1))
		if err != nil {
			return last, err
		}
		if t.After(last) && !t.After(until) { // the message may just have been erased
			last = t
		}
	}
	return last, nil
}

// storedAt returns when v stored its first message from a position on, or zero.
func (b *Bins) storedAt(ctx context.Context, v bin, from queue.Position) (time.Time, error) {
	a, err := b.store.Call(ctx, v.def, stream.Request{Op: stream.OpRead, From: from, Limit: 1, Packed: true})
	if err != nil || len(a.Runs) == 0 {
		return time.Time{}, err
	}
	return time.UnixMilli(block.ArrivedOf(a.Runs[0].Records)), nil
}
