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
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/pcre"
)

const (
	defaultPage = 100
	maxPage     = 500
)

// list describes the items of a route, which are sorted by vhost and name.
type list[T any] struct {
	all  func() ([]T, error)
	name func(T) string // for the name filter; nil disables paging
	show func(T, *columns) *object
	// part, if set, fetches one page without building the rest.
	part func(selection) (items []T, matching int, err error)
	// orders reports whether part supports an order. total counts all items cheaply.
	orders func(by string) bool
	total  func() (int, error)
	far    bool // part can reach any page in name order
	named  bool // the natural order is by name alone
}

// selection is a page request to the admin API.
type selection struct {
	expr       string // RE2 for the names; empty for all
	by         string // empty for the order of the names
	descending bool
	skip, size int
}

// near reports whether the page is within the admin API's limit on offsets.
func (s *selection) near() bool { return s.skip+s.size <= fetched }

// page is the part of a list that a client asks for.
type page struct {
	number, size int
	name         pcre.Matcher // nil: all
	expr         string       // name as RE2; empty if it needs PCRE
}

// newPage parses the paging parameters. It returns nil if there are none.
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
		if err := c.checkPattern("name", p.expr); err != nil {
			return nil, err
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

// checkPattern refuses a regular expression for names that costs too much.
func (c *call) checkPattern(field, expr string) error {
	if err := pcre.CheckCost(expr, pcre.ForNames); err != nil && upgrade.CompiledBounds.In(c.state()) {
		return bad("%s: want a simpler regular expression; %v", field, err)
	}
	return nil
}

// skip returns the number of items on earlier pages, clamped against overflow.
func (p *page) skip() int { return (min(p.number, math.MaxInt/maxPage) - 1) * p.size }

func (p *page) answer(items []*object, matching, total int) (any, error) {
	pages := (matching + p.size - 1) / p.size
	if p.number > max(pages, 1) {
		return nil, &problem{nethttp.StatusBadRequest, "page_out_of_range", "Page out of range, page: " + strconv.Itoa(p.number) +
			" page size: " + strconv.Itoa(p.size) + ", len: " + strconv.Itoa(matching)}
	}
	return obj("total_count", total, "item_count", len(items), "filtered_count", matching, "page", p.number, "page_size", p.size,
		"page_count", pages, "items", items), nil
}

// patience bounds the time spent matching all names of a list.
const patience = time.Second

var errTooDear = bad("name: the expression takes too long for this list")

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

// answerList applies the client's filter, order, page and columns to a list.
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
	c.samples = 0 // samples made for sorting are not in the response
	if p == nil { // the list may be long, so build one object at a time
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

type order struct {
	by      string // a dotted path; empty for the natural order
	reverse bool
}

func (c *call) newOrder() (order, error) {
	reverse := c.query.Get("sort_reverse")
	if reverse != "" && reverse != "true" && reverse != "false" {
		return order{}, bad("sort_reverse: got %q, want true or false", reverse)
	}
	return order{c.query.Get("sort"), reverse == "true"}, nil
}

// sorted sorts stably.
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

// compare orders as Erlang does: numbers, atoms, then strings. A missing value counts as 0.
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

func where[T any](items iter.Seq[T], match func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for item := range items {
			if match(item) && !yield(item) {
				return
			}
		}
	}
}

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

// answerItems is answerList for a list without pages.
func answerItems[T any](c *call, items iter.Seq[T], show func(T, *columns) *object) (any, error) {
	return answerList(c, list[T]{all: collected(items), show: show})
}
