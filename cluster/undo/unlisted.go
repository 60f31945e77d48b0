package undo

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/records/losses"
)

// Unlisted returns the purges and deletions of a period whose messages the bins have, and that came
// after all losses of the Finder. A node that is down may have the only record of them. The other
// reasons of undo do not tell which loss it was, nor whether it needs attention.
func (f *Finder) Unlisted(ctx context.Context, match func(Name) bool, since, until time.Time) (list []*losses.Entry) {
	for n := range f.bins {
		if !match(n) {
			continue
		}
		for _, v := range f.binsOf(n, []string{"purged", Deleted}) {
			if e := f.unlistedIn(ctx, v, Selection{Reasons: []string{v.reason()}, Since: since, Until: until}); e != nil {
				list = append(list, e)
			}
		}
	}
	return list
}

// unlistedIn returns nil if there is nothing, or if v cannot be read.
func (f *Finder) unlistedIn(ctx context.Context, v bin, s Selection) *losses.Entry {
	all, err := f.b.count(ctx, f.binsOf(v.Name, s.Reasons), s)
	var listed uint64
	for _, e := range f.losses[v.Name] {
		if !slices.Contains(losses.KeptAs(e.Reason), v.reason()) {
			continue
		}
		listed += e.Messages - e.Credited
		if e.Last.After(s.Since) {
			s.Since = e.Last
		}
	}
	if err != nil || all.Messages <= listed { // a listed loss may have been stored late
		return nil
	}
	s.Since = s.Since.Add(findSkew)
	if s.Since.After(s.Until) {
		return nil
	}
	n, last, err := f.b.countIn(ctx, v, s)
	if err != nil || n == 0 {
		return nil
	}
	from := losses.Source{Place: v.Place(), Reason: v.reason(), Status: losses.Requested, Cause: "known only from what undo keeps"}
	e := &losses.Entry{Source: from, Messages: min(n, all.Messages-listed), First: last, Last: last}
	if v.isCopy() {
		e.Cause = losses.StreamDeleted
	} else if e.First, err = f.b.firstStored(ctx, []bin{v}, s.Since, last); err != nil {
		return nil
	}
	return e
}
