package admin

import (
	"cmp"
	"encoding/base64"
	"iter"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/paging"
)

// Bounds of lists.
const (
	defaultPage = 100
	maxPage     = paging.MaxSize
	MaxRegex    = 4096 // bytes of an expression
)

// page selects size items that follow the key after. Keys are immutable and order the list, so
// pages line up even if objects are created or deleted in between.
type page struct {
	size  int
	after string
}

func newPage(size uint32, token string) (p page, err error) {
	if size > maxPage {
		return p, violation("page_size", "got %d, want at most %d", size, maxPage)
	}
	p.size = int(cmp.Or(size, defaultPage))
	if token != "" {
		key, err := base64.RawURLEncoding.DecodeString(token)
		if err != nil || len(key) == 0 || key[0] != tokenVersion {
			return p, violation("page_token", "got %q, want next_page_token of the page before", token)
		}
		p.after = string(key[1:])
	}
	return p, nil
}

// tokenVersion begins page tokens.
const tokenVersion = 'k'

// token returns the token of a page, empty for the first one.
func (p *page) token() string {
	if p.after == "" {
		return ""
	}
	return pageToken(p.after)
}

func pageToken(key string) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{tokenVersion}, key...))
}

// keyOf joins the parts of a key. It sorts as the parts do.
func keyOf(parts ...string) string { return strings.Join(parts, "\x00") }

// take returns a page, the next page's token and the total. all must be sorted by key.
func take[T any](p page, all iter.Seq2[string, T]) (list []T, next string, total uint64) {
	last, more := "", false
	for key, item := range all {
		total++
		switch {
		case p.after != "" && key <= p.after:
		case len(list) < p.size:
			list = append(list, item)
			last = key
		default:
			more = true
		}
	}
	if more {
		next = pageToken(last)
	}
	return list, next, total
}

// sorted puts items in the order of their keys.
func sorted[T any](items []T, key func(T) string) iter.Seq2[string, T] {
	type keyed struct {
		key  string
		item T
	}
	list := make([]keyed, len(items))
	for i, item := range items {
		list[i] = keyed{key(item), item}
	}
	slices.SortStableFunc(list, func(a, b keyed) int { return strings.Compare(a.key, b.key) })
	return func(yield func(string, T) bool) {
		for _, k := range list {
			if !yield(k.key, k.item) {
				return
			}
		}
	}
}

type listRequest interface {
	paging.Request
	GetNamePrefix() string
	GetNameRegex() string
}

// readList returns the page and the name filter that r asks for.
func readList(r listRequest) (page, *filter, error) {
	p, badPage := newPage(r.GetPageSize(), r.GetPageToken())
	f, badFilter := newFilter(r.GetNamePrefix(), r.GetNameRegex())
	return p, f, cmp.Or(badPage, badFilter)
}

// takeMatching returns the page that r asks for of the items that match. all must be in the order of
// their keys. Only the items on the page are converted by show.
func takeMatching[I, T any](r listRequest, all iter.Seq[I], match func(*filter, I) bool, key func(I) string,
	show func(I) T) (list []T, next string, total uint64, err error) {
	p, f, err := readList(r)
	if err != nil {
		return nil, "", 0, err
	}
	items, next, total := take(p, func(yield func(string, I) bool) {
		for item := range all {
			if match(f, item) && !yield(key(item), item) {
				return
			}
		}
	})
	for _, item := range items {
		list = append(list, show(item))
	}
	return list, next, total, f.err
}

type listResponse interface {
	paging.Response
	GetTotalSize() uint64
}

// mergeAnswers makes one page of the pages that several nodes have returned. items extracts the
// items from an answer. Without an order, o.offset items are skipped in the order of the keys.
func mergeAnswers[R listResponse, T any](p page, o order[T], key func(T) string, items func(R) []T, own R, others []R) (list []T, next string, total uint64) {
	var parts [][]T
	more := false
	for _, one := range append([]R{own}, others...) {
		parts = append(parts, items(one))
		more = more || one.GetNextPageToken() != ""
		total += one.GetTotalSize()
	}
	if o.by != nil {
		list, next = mergeOrdered(o, p, key, parts, more)
		return list, next, total
	}
	list, next, _ = take(page{size: p.size + o.offset}, sorted(slices.Concat(parts...), key))
	if next == "" && more && len(list) > 0 {
		next = pageToken(key(list[len(list)-1]))
	}
	return list[min(o.offset, len(list)):], next, total
}
