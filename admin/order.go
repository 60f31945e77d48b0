package admin

import (
	"cmp"
	"iter"
	"slices"
	"strings"
)

// column extracts a sort key: a number, a text, or neither to sort by name.
type column[T any] struct {
	number func(T) float64
	text   func(T) string
	needs  statKind // of queues
}

// statKind says which stats of a queue an order needs. Later kinds cost more to obtain.
type statKind uint8

const (
	gauges   statKind = iota // numbers of messages and consumers
	holders                  // consumers that have the queue to themselves
	counts                   // messages that were counted, and their rates
	trends                   // of the last 30 seconds
	times                    // when something happened
	policies                 // that apply
	contents                 // what the messages are like
)

func (c *column[T]) of(item T) (number float64, text string) {
	if c.number != nil {
		number = c.number(item)
	}
	if c.text != nil {
		text = c.text(item)
	}
	return number, text
}

// order is the requested order of a list. by is nil for the order of the names.
type order[T any] struct {
	by         *column[T]
	descending bool
	offset     int
}

func newOrder[T any](columns map[string]column[T], by string, descending bool, offset uint32, p page) (o order[T], err error) {
	o.descending, o.offset = descending, int(offset)
	if offset > 0 && p.after != "" {
		return o, violation("offset", "want none together with a page_token")
	}
	if by == "" && !descending {
		return o, nil
	}
	c, known := columns[by]
	switch {
	case !known && by != "":
		return o, violation("order_by", "there is no order by %q", by)
	case p.after != "":
		return o, violation("page_token", "want none for a list with an order: it has an offset")
	}
	o.by = &c
	return o, shallow(p, o)
}

// ranked is an item with its sort key. place breaks ties.
type ranked[I any] struct {
	number float64
	text   string
	place  int
	item   I
}

// selection keeps the first items of an order. After its first cut, one comparison rejects most others.
type selection[I any] struct {
	most       int // at least 1
	descending bool
	kept       []ranked[I]
	full       bool // the first most of kept are in order
}

func (f *selection[I]) compare(a, b ranked[I]) int {
	c := cmp.Or(cmp.Compare(a.number, b.number), strings.Compare(a.text, b.text), cmp.Compare(a.place, b.place))
	if f.descending {
		return -c
	}
	return c
}

// places yields 0 to n-1 in tie-break order. Most queues tie, and are then rejected at once.
func (f *selection[I]) places(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range n {
			if f.descending {
				i = n - 1 - i
			}
			if !yield(i) {
				return
			}
		}
	}
}

// offer adds an item if it is among the first so far. Places must be unique.
func (f *selection[I]) offer(r ranked[I]) {
	if f.full && f.compare(r, f.kept[f.most-1]) > 0 {
		return
	}
	if f.kept = append(f.kept, r); len(f.kept) == 2*f.most {
		slices.SortFunc(f.kept, f.compare)
		f.kept, f.full = f.kept[:f.most], true
	}
}

// items returns what was kept, in order.
func (f *selection[I]) items() []I {
	slices.SortFunc(f.kept, f.compare)
	list := make([]I, min(len(f.kept), f.most))
	for i := range list {
		list[i] = f.kept[i].item
	}
	return list
}

// mergeOrdered merges the first items of several nodes into the requested page.
func mergeOrdered[T any](o order[T], p page, key func(T) string, parts [][]T) []T {
	top, place := selection[T]{most: o.offset + p.size, descending: o.descending}, 0
	for _, item := range sorted(slices.Concat(parts...), key) {
		number, text := o.by.of(item)
		top.offer(ranked[T]{number, text, place, item})
		place++
	}
	return top.items()[min(o.offset, place):]
}

// orderedRequest is a list request that may ask for an order and an offset.
type orderedRequest interface {
	listRequest
	GetOrderBy() string
	GetDescending() bool
	GetOffset() uint32
}

// readOrderedList is readList for a list that can be ordered by columns.
func readOrderedList[T any](r orderedRequest, columns map[string]column[T]) (page, order[T], *filter, error) {
	p, badPage := newPage(r.GetPageSize(), r.GetPageToken())
	o, badOrder := newOrder(columns, r.GetOrderBy(), r.GetDescending(), r.GetOffset(), p)
	f, badFilter := newFilter(r.GetNamePrefix(), r.GetNameRegex())
	return p, o, f, cmp.Or(badPage, badOrder, badFilter)
}
