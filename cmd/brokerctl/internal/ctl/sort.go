package ctl

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/client/output"
)

// sortable reports whether v gets --sort-by: it prints a list that ends, and whose order says nothing.
func (v Verb) sortable() bool {
	name, _, _ := strings.Cut(v.Use, " ")
	return len(v.Columns) > 0 && slices.Contains([]string{"list", "lag", "offsets", "members", "losses"}, name)
}

// sortColumn returns the column of --sort-by, or "". kubectl's forms .name and {.name} work too.
func (c *Call) sortColumn() string { return strings.Trim(c.Text("sort-by"), "{.}") }

// sorted applies --sort-by. The fetcher then gets all pages before it returns the first item.
func sorted[T any](c *Call, columns output.Columns[T], fetch Fetcher[T]) (Fetcher[T], error) {
	if c.sortColumn() == "" {
		return fetch, nil
	}
	by, err := columns.Select([]string{c.sortColumn()}, c.Format)
	if err != nil {
		return nil, Usagef("--sort-by: %w", err)
	}
	return func(string) (all Page[T], err error) {
		all.Unreachable, err = fetch.Each(func(item T) error {
			all.Items = append(all.Items, item)
			return nil
		})
		slices.SortStableFunc(all.Items, func(a, b T) int { return compareCells(by[0].Get(a), by[0].Get(b)) })
		return all, err
	}, nil
}

// compareCells orders numbers and times by value, and all else by its text. A missing value comes first.
func compareCells(a, b any) int {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	switch {
	case x.Kind() != y.Kind():
		return cmp.Compare(x.Kind(), y.Kind())
	case x.CanInt():
		return cmp.Compare(x.Int(), y.Int())
	case x.CanUint():
		return cmp.Compare(x.Uint(), y.Uint())
	case x.CanFloat():
		return cmp.Compare(x.Float(), y.Float())
	}
	if first, ok := a.(time.Time); ok {
		second, _ := b.(time.Time)
		return first.Compare(second)
	}
	return strings.Compare(output.Text(a), output.Text(b))
}
