package admin

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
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
	homes                    // the leader by name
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
	behind     *position // nil on the first page
}

// position is where a page of an ordered list ends. Like a key in the order of the names, it stays valid
// when items come and go.
type position struct {
	number    float64
	text, key string
}

// orderedToken begins the page tokens of ordered lists.
const orderedToken = 'o'

func (p position) token() string {
	b := binary.BigEndian.AppendUint64([]byte{orderedToken}, math.Float64bits(p.number))
	b = protowire.AppendString(b, p.text)
	return base64.RawURLEncoding.EncodeToString(append(b, p.key...))
}

func parseOrderedToken(token string) (*position, error) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err == nil && len(b) > 9 && b[0] == orderedToken {
		if text, n := protowire.ConsumeString(b[9:]); n > 0 {
			return &position{math.Float64frombits(binary.BigEndian.Uint64(b[1:])), text, string(b[9+n:])}, nil
		}
	}
	return nil, violation("page_token", "got %q, want next_page_token of the page before, in the same order", token)
}

// follows reports whether an item belongs to the requested page or a later one. key is called for ties.
func (o *order[T]) follows(number float64, text string, key func() string) bool {
	if o.behind == nil {
		return true
	}
	c := cmp.Or(cmp.Compare(number, o.behind.number), strings.Compare(text, o.behind.text))
	if c == 0 {
		c = strings.Compare(key(), o.behind.key)
	}
	return c != 0 && (c < 0) == o.descending
}

// newOrder returns the order and the page that r asks for.
func newOrder[T any](r orderedRequest, columns map[string]column[T]) (p page, o order[T], err error) {
	by, token := r.GetOrderBy(), r.GetPageToken()
	o.descending, o.offset = r.GetDescending(), int(r.GetOffset())
	if by == "" && !o.descending {
		if p, err = newPage(r.GetPageSize(), token); err == nil && o.offset > 0 && p.after != "" {
			err = violation("offset", "want none together with a page_token")
		}
		return p, o, err
	}
	if p, err = newPage(r.GetPageSize(), ""); err != nil {
		return p, o, err
	}
	c, known := columns[by]
	if !known && by != "" {
		return p, o, violation("order_by", "there is no order by %q", by)
	}
	o.by = &c
	if token == "" {
		return p, o, shallow(p, o)
	}
	o.offset = 0 // the first page has left those items out
	o.behind, err = parseOrderedToken(token)
	return p, o, err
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
	offered    int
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
	f.offered++
	if f.full && f.compare(r, f.kept[f.most-1]) > 0 {
		return
	}
	if f.kept = append(f.kept, r); len(f.kept) == 2*f.most {
		slices.SortFunc(f.kept, f.compare)
		f.kept, f.full = f.kept[:f.most], true
	}
}

// items returns what was kept, in order, and the token of the page after that. more says that there are
// items that were not offered.
func (f *selection[I]) items(key func(I) string, more bool) (list []I, next string) {
	slices.SortFunc(f.kept, f.compare)
	list = make([]I, min(len(f.kept), f.most))
	for i := range list {
		list[i] = f.kept[i].item
	}
	if len(list) > 0 && (more || f.offered > f.most) {
		last := f.kept[len(list)-1]
		next = position{last.number, last.text, key(last.item)}.token()
	}
	return list, next
}

// mergeOrdered merges the first items of several nodes into the requested page. more says that a node has
// further items.
func mergeOrdered[T any](o order[T], p page, key func(T) string, parts [][]T, more bool) (list []T, next string) {
	top := selection[T]{most: o.offset + p.size, descending: o.descending}
	for _, item := range sorted(slices.Concat(parts...), key) {
		number, text := o.by.of(item)
		top.offer(ranked[T]{number, text, top.offered, item})
	}
	list, next = top.items(key, more)
	return list[min(o.offset, len(list)):], next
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
	p, o, badOrder := newOrder(r, columns)
	f, badFilter := newFilter(r.GetNamePrefix(), r.GetNameRegex())
	return p, o, f, cmp.Or(badOrder, badFilter)
}
