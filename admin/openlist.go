package admin

import "sort"

// openList makes pages of what is open on this node, connections or channels. Stats are found out only of those that are shown, or that an
// order needs.
type openList[I, T any] struct {
	key    func(*I) string // its order is that of the items
	sketch func(*I) T      // with what they can be ordered by
	show   func(*I) T
}

// page returns a page of items, and counts all. Unless it is for the caller as it is, it has what is in front of it, too: other nodes may have
// what belongs there.
func (l *openList[I, T]) page(all []I, p page, o order[T], whole bool) (list []T, next string, total uint64) {
	var found []*I
	if o.by != nil {
		top := selection[*I]{most: o.offset + p.size, descending: o.descending}
		for i := range top.places(len(all)) {
			r := ranked[*I]{place: i, item: &all[i]}
			if o.by.number != nil || o.by.text != nil {
				r.number, r.text = o.by.of(l.sketch(&all[i]))
			}
			top.offer(r)
		}
		found = top.items()
	} else {
		from := 0
		if p.after != "" {
			from = sort.Search(len(all), func(i int) bool { return l.key(&all[i]) > p.after })
		}
		to := min(from+o.offset+p.size, len(all))
		for i := from; i < to; i++ {
			found = append(found, &all[i])
		}
		if to < len(all) && to > 0 {
			next = pageToken(l.key(&all[to-1]))
		}
	}
	if whole {
		found = found[min(o.offset, len(found)):]
	}
	for _, i := range found {
		list = append(list, l.show(i))
	}
	return list, next, uint64(len(all))
}

// shallow checks that nodes can be asked for all that is in front of a page.
func shallow[T any](p page, o order[T]) error {
	if o.offset+p.size > maxPage {
		return violation("offset", "got %d and a page_size of %d, want at most %d together", o.offset, p.size, maxPage)
	}
	return nil
}
