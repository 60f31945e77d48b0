package admin

import "sort"

// openList pages this node's connections or channels. It fetches stats only where needed.
type openList[I, T any] struct {
	key    func(*I) string // the items are sorted by it
	sketch func(*I) T      // fills in the fields to order by
	show   func(*I) T
}

// page returns a page and the total. Unless whole is set, it keeps the items before the offset,
// which are needed for merging with other nodes' pages.
func (l *openList[I, T]) page(all []I, p page, o order[T], whole bool) (list []T, next string, total uint64) {
	var found []*I
	if o.by != nil {
		top := selection[*I]{most: o.offset + p.size, descending: o.descending}
		for i := range top.places(len(all)) {
			r := ranked[*I]{place: i, item: &all[i]}
			if o.by.number != nil || o.by.text != nil {
				r.number, r.text = o.by.of(l.sketch(&all[i]))
			}
			if o.follows(r.number, r.text, func() string { return l.key(r.item) }) {
				top.offer(r)
			}
		}
		found, next = top.items(l.key, false)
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

// shallow checks that a page and all items before it fit into one answer from a node.
func shallow[T any](p page, o order[T]) error {
	if o.offset+p.size > maxPage {
		return violation("offset", "got %d and a page_size of %d, want at most %d together", o.offset, p.size, maxPage)
	}
	return nil
}
