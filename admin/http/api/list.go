package api

import (
	"cmp"
	"context"
	"iter"
	"math"
	nethttp "net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/internal/pcre"
)

// Sizes of pages.
const (
	defaultPage = 100
	maxPage     = 500
)

// list is what a route lists, in the order of virtual host and name.
type list[T any] struct {
	all  func() ([]T, error)
	name func(T) string // what the client's filter looks at; nil: the list has no pages
	show func(T, *columns) *object
	// part returns one page without making the rest, and counts what matches. nil: it is made from all.
	part func(selection) (items []T, matching int, err error)
	// orders says whether part knows an order, and total counts all items without making them.
	orders func(by string) bool
	total  func() (int, error)
	far    bool // part knows all pages in the order of the names, not only those in front
	named  bool // no two virtual hosts are in the list, so that it has the order of the names
}

// selection is a page as the admin API is to be asked for it.
type selection struct {
	expr       string // of package regexp, that names match; empty for all
	by         string // empty for the order of the names
	descending bool
	skip, size int
}

// near says whether a page can be had without those in front of it.
func (s *selection) near() bool { return s.skip+s.size <= fetched }

// page is the part of a list that a client asks for.
type page struct {
	number, size int
	name         pcre.Matcher // nil: all
	expr         string       // name for package regexp, if that knows it
}

// newPage reads the parameters of pages; nil if the client wants none.
func (c *call) newPage() (*page, error) {
	q := c.query
	if !q.Has("page") {
		return nil, nil
	}
	errInvalid := bad("Pagination parameters are invalid")
	p := &page{size: defaultPage}
	var err error
	if p.number, err = strconv.Atoi(q.Get("page")); err != nil {
		return nil, errInvalid
	}
	given := undefined
	if q.Get("page_size") != "" {
		given = q.Get("page_size")
		if p.size, err = strconv.Atoi(given); err != nil {
			return nil, errInvalid
		}
	}
	if p.number < 1 || p.size < 1 || p.size > maxPage {
		return nil, &problem{nethttp.StatusBadRequest, "invalid_pagination_parameters",
			"Invalid pagination parameters: page number " + strconv.Itoa(p.number) + ", page size " + given}
	}
	if name := q.Get("name"); name != "" {
		if q.Get("use_regex") != "true" {
			name = regexp.QuoteMeta(name)
		}
		p.expr = "(?i)" + name
		if len(p.expr) > admin.MaxRegex {
			return nil, bad("name: the expression has %d bytes, want at most %d", len(p.expr), admin.MaxRegex)
		}
		if p.name, err = pcre.Compile(p.expr); err != nil {
			return nil, errInvalid
		}
		if pcre.Needed(p.expr) {
			p.expr = ""
		}
	}
	return p, nil
}

// skip returns how many items are on the pages before. No list has more than it can count.
func (p *page) skip() int { return (min(p.number, math.MaxInt/maxPage) - 1) * p.size }

// answer returns the page as clients get it.
func (p *page) answer(items []*object, matching, total int) (any, error) {
	pages := (matching + p.size - 1) / p.size
	if p.number > max(pages, 1) {
		return nil, &problem{nethttp.StatusBadRequest, "page_out_of_range", "Page out of range, page: " + strconv.Itoa(p.number) +
			" page size: " + strconv.Itoa(p.size) + ", len: " + strconv.Itoa(matching)}
	}
	return obj("total_count", total, "item_count", len(items), "filtered_count", matching, "page", p.number, "page_size", p.size,
		"page_count", pages, "items", items), nil
}

// patience bounds the time that the expression of a client takes for all names of a list.
const patience = time.Second

var errTooDear = bad("name: the expression takes too long for this list")

// filter matches the names of a list.
type filter struct {
	ctx   context.Context // of the request
	expr  pcre.Matcher
	spent time.Duration
	err   error // set when time is up or the client is gone; from then on nothing matches
}

func (f *filter) match(name string) bool {
	if f.err == nil && (f.spent > patience || f.ctx.Err() != nil) {
		f.err = errTooDear
	}
	if f.err != nil {
		return false
	}
	begin := time.Now()
	defer func() { f.spent += time.Since(begin) }()
	return f.expr.MatchString(name)
}

// answerList answers with a list, or a page of it, sorted and with the columns that the client wants.
func answerList[T any](c *call, l list[T]) (any, error) {
	order, err := c.newOrder()
	if err != nil {
		return nil, err
	}
	var p *page
	if l.name != nil {
		if p, err = c.newPage(); err != nil {
			return nil, err
		}
	}
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	showAll := func(items []T) []*object {
		objects := make([]*object, len(items))
		for i, item := range items {
			objects[i] = l.show(item, only)
		}
		return objects
	}
	if p != nil && l.part != nil && (p.name == nil || p.expr != "") && (order.by == "" || l.orders(order.by)) {
		want := selection{expr: p.expr, descending: order.reverse, skip: p.skip(), size: p.size}
		if order.by != "name" || !l.named {
			want.by = order.by
		}
		if want.near() || l.far && want.by == "" && !want.descending {
			items, matching, err := l.part(want)
			if err != nil {
				return nil, err
			}
			total := matching
			if p.expr != "" {
				if total, err = l.total(); err != nil {
					return nil, err
				}
			}
			return p.answer(showAll(items), matching, total)
		}
	}
	items, err := l.all()
	if err != nil {
		return nil, err
	}
	total := len(items)
	if p != nil && p.name != nil {
		f := filter{ctx: c.ctx(), expr: p.name}
		items = slices.DeleteFunc(items, func(item T) bool { return !f.match(l.name(item)) })
		if f.err != nil {
			return nil, f.err
		}
	}
	items = sorted(order, items, l.show)
	c.samples = 0 // those that sorting has looked at are not in the answer
	if p == nil { // which may be long, so the objects do not wait for each other
		out := []byte{'['}
		for i, item := range items {
			if i > 0 {
				out = append(out, ',')
			}
			out = appendJSON(out, l.show(item, only))
		}
		return rawJSON(append(out, ']')), nil
	}
	from := min(p.skip(), len(items))
	return p.answer(showAll(items[from:min(from+p.size, len(items))]), len(items), total)
}

// order is how a client wants a list sorted.
type order struct {
	by      string // a field, with the names of the objects that it is in; empty for the natural order
	reverse bool
}

func (c *call) newOrder() (order, error) {
	reverse := c.query.Get("sort_reverse")
	if reverse != "" && reverse != "true" && reverse != "false" {
		return order{}, bad("sort_reverse: got %q, want true or false", reverse)
	}
	return order{c.query.Get("sort"), reverse == "true"}, nil
}

// sorted sorts items; those that are equal stay as they are.
func sorted[T any](o order, items []T, show func(T, *columns) *object) []T {
	if o.by != "" {
		type keyed struct {
			key  any
			item T
		}
		only := newColumns(o.by)
		list := make([]keyed, len(items))
		for i, item := range items {
			list[i] = keyed{show(item, only).get(o.by), item}
		}
		slices.SortStableFunc(list, func(a, b keyed) int { return compare(a.key, b.key) })
		items = make([]T, len(list))
		for i := range list {
			items[i] = list[i].item
		}
	}
	if o.reverse {
		slices.Reverse(items)
	}
	return items
}

// compare orders values as Erlang does: numbers, then words that stand for something, then text. What is missing counts as 0.
func compare(a, b any) int {
	x, xText, xRank := rank(a)
	y, yText, yRank := rank(b)
	return cmp.Or(cmp.Compare(xRank, yRank), cmp.Compare(x, y), strings.Compare(xText, yText))
}

func rank(v any) (n float64, text string, rank int) {
	switch v := v.(type) {
	case nil:
	case int:
		n = float64(v)
	case int32:
		n = float64(v)
	case int64:
		n = float64(v)
	case uint32:
		n = float64(v)
	case uint64:
		n = float64(v)
	case float64:
		n = v
	case bool:
		return 0, strconv.FormatBool(v), 1
	case string:
		return 0, v, 2
	default:
		return 0, string(appendJSON(nil, v)), 3
	}
	return n, "", 0
}

// columns reads which fields the client wants.
func (c *call) columns() (*columns, error) {
	if !c.query.Has("columns") {
		return nil, nil
	}
	for part := range strings.SplitSeq(c.r.URL.RawQuery, "&") {
		if part == "columns" {
			return nil, bad("columns: want names with commas between them")
		}
	}
	return newColumns(c.query.Get("columns")), nil
}

// collected returns a list.all for the items of a sequence.
func collected[T any](items iter.Seq[T]) func() ([]T, error) {
	return func() ([]T, error) { return slices.Collect(items), nil }
}

// where yields the items that match.
func where[T any](items iter.Seq[T], match func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for item := range items {
			if match(item) && !yield(item) {
				return
			}
		}
	}
}

// concat yields the items of one sequence after the other.
func concat[T any](parts ...iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, part := range parts {
			for item := range part {
				if !yield(item) {
					return
				}
			}
		}
	}
}

// prepend yields first, and then the rest.
func prepend[T any](first T, rest iter.Seq[T]) iter.Seq[T] {
	return concat(slices.Values([]T{first}), rest)
}

// inVHosts yields the items of each virtual host that the request is about.
func inVHosts[T any](c *call, items func(vhost string) iter.Seq[T]) iter.Seq[T] {
	var parts []iter.Seq[T]
	for vhost := range c.vhosts() {
		parts = append(parts, items(vhost))
	}
	return concat(parts...)
}
