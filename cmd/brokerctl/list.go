package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/term"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pageSize is the maximum, because a node scans the whole list for each page. Tests lower it.
var pageSize uint32 = paging.MaxSize

// page is a part of a list as the node returns it.
type page[T any] struct {
	items       []T
	next        string   // token of the next page, empty on the last one
	unreachable []string // nodes that did not answer
}

type fetcher[T any] func(token string) (page[T], error)

// each calls fn for every item, page by page, and returns the nodes that did not answer.
func (f fetcher[T]) each(fn func(T) error) (unreachable []string, _ error) {
	token := ""
	for {
		p, err := f(token)
		if err != nil {
			return nil, err
		}
		for _, n := range p.unreachable {
			if !slices.Contains(unreachable, n) {
				unreachable = append(unreachable, n)
			}
		}
		for _, item := range p.items {
			if err := fn(item); err != nil {
				return nil, err
			}
		}
		if p.next == "" {
			return unreachable, nil
		}
		if p.next == token {
			return nil, fmt.Errorf("the node returned the same page twice")
		}
		token = p.next
	}
}

// pages returns the fetcher for a list method. It modifies request for each page.
func pages[Q paging.Request, R paging.Response, T any](c *call, list paging.Method[Q, R], request Q, items func(R) []T) fetcher[T] {
	return func(token string) (page[T], error) {
		r, err := list(c.ctx, paging.At(request, pageSize, token))
		p := page[T]{items: items(r), next: r.GetNextPageToken()}
		if partial, ok := any(r).(interface{ GetUnreachableNodes() []string }); ok {
			p.unreachable = partial.GetUnreachableNodes()
		}
		return p, err
	}
}

// where returns a fetcher for the items of f that keep accepts.
func (f fetcher[T]) where(keep func(T) bool) fetcher[T] {
	return func(token string) (page[T], error) {
		p, err := f(token)
		p.items = slices.DeleteFunc(p.items, func(item T) bool { return !keep(item) })
		return p, err
	}
}

// flatMap returns a fetcher for the rows that each item of f expands to.
func flatMap[T, R any](f fetcher[T], expand func(T) []R) fetcher[R] {
	return func(token string) (page[R], error) {
		p, err := f(token)
		rows := page[R]{next: p.next, unreachable: p.unreachable}
		for _, item := range p.items {
			rows.items = append(rows.items, expand(item)...)
		}
		return rows, err
	}
}

// printRows prints items that have been fetched already. A table is cut to width, unless that is 0.
func printRows[T any](c *call, w io.Writer, columns output.Columns[T], items []T, width int) error {
	selected, err := columns.Select(c.columns, c.format)
	if err != nil {
		return usageError(err)
	}
	l := output.NewList(w, c.format, selected.Names(), !c.noHeaders)
	l.Fit(width)
	for _, item := range items {
		if err := l.Row(selected.Values(item)); err != nil {
			return writeProblem(err)
		}
	}
	return writeProblem(l.Close())
}

// list prints all items, page by page, as often as --watch wants it.
func list[T any](c *call, columns output.Columns[T], fetch fetcher[T]) error {
	selected, err := columns.Select(c.columns, c.format)
	if err != nil {
		return usageError(err)
	}
	return c.repeat(func(w io.Writer) error {
		l := output.NewList(w, c.format, selected.Names(), !c.noHeaders)
		l.Fit(c.width())
		rows := 0
		unreachable, err := fetch.each(func(item T) error {
			rows++
			return writeProblem(l.Row(selected.Values(item)))
		})
		if err != nil {
			return err
		}
		c.warnUnreachable(unreachable)
		if rows == 0 && c.tool != "" && c.format == output.TSV {
			return nil // RabbitMQ's tools name no columns where there is nothing
		}
		return writeProblem(l.Close())
	})
}

// width returns the width of the terminal or COLUMNS, or 0 for no limit, as with --columns.
func (c *call) width() int {
	if len(c.columns) > 0 {
		return 0
	}
	if f, ok := c.out.(*os.File); ok {
		width, _, err := term.GetSize(int(f.Fd()))
		switch {
		case err == nil:
			return width
		case !term.IsTerminal(int(f.Fd())):
			return 0 // scripts and files get all
		}
	}
	width, _ := strconv.Atoi(os.Getenv("COLUMNS"))
	return max(width, 0)
}

func (c *call) warnUnreachable(nodes []string) {
	if len(nodes) > 0 {
		c.warn("did not answer: %s; what they would have said is missing", strings.Join(nodes, ", "))
	}
}

// show prints one object. --columns selects its members.
func (c *call) show(o output.Object) error { return c.showIn(c.out, o) }

func (c *call) showIn(w io.Writer, o output.Object) error {
	var members output.Columns[output.Object]
	for i, m := range o {
		members = append(members, output.Column[output.Object]{Name: m.Name, Get: func(o output.Object) any { return o[i].Value }})
	}
	selected, err := members.Select(c.columns, c.format)
	if err != nil {
		return usageError(err)
	}
	return writeProblem(output.Item(w, c.format, selected.Object(o)))
}

// repeat shows something once, or again and again with --watch.
func (c *call) repeat(show func(io.Writer) error) error {
	interval := time.Duration(c.watch)
	if interval == 0 {
		return show(c.out)
	}
	if interval < 100*time.Millisecond {
		return usagef("--watch %v is too often, at least 100ms", interval)
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	screen := terminal(c.out)
	command := strings.TrimSpace(c.cmd.CommandPath() + " " + strings.Join(c.args, " "))
	for {
		var b bytes.Buffer // so that a screen changes at once
		if screen {
			fmt.Fprintf(&b, "\x1b[H\x1b[2JEvery %v: %s    %s\n\n", interval, output.Clean(command), time.Now().Format(time.TimeOnly))
		}
		if err := show(&b); err != nil {
			return err
		}
		if _, err := c.out.Write(b.Bytes()); err != nil {
			return writeProblem(err)
		}
		select {
		case <-c.ctx.Done():
			return context.Canceled
		case <-ticker.C:
		}
	}
}

// filterFlags adds the filters that all lists have.
func filterFlags(fs *pflag.FlagSet, of string) {
	fs.String("prefix", "", "only those whose "+of+" starts with this")
	fs.String("regex", "", "only those whose "+of+" matches this regular expression (RE2)")
}

// moment converts a timestamp; nil becomes the zero time.
func moment(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

// enum turns a protobuf constant into a word, such as QUEUE_STATE_RUNNING into running.
func enum(name, prefix string) string {
	name = strings.TrimPrefix(name, prefix)
	if name == "UNSPECIFIED" {
		return "unknown"
	}
	return strings.ToLower(name)
}

// showLive prints the object that get returns, once or repeatedly with --watch.
func (c *call) showLive(get func() (output.Object, error)) error {
	return c.repeat(func(w io.Writer) error {
		o, err := get()
		if err != nil {
			return err
		}
		return c.showIn(w, o)
	})
}

// messageRate shows messages per second, over the last seconds.
func messageRate[T interface{ GetRates() *adminv1.MessageRates }](name string, of func(*adminv1.MessageRates) float64) output.Column[T] {
	return output.Column[T]{Name: name, Get: func(x T) any { return rounded(of(x.GetRates())) }, Extra: true}
}

// messageRates are the rate columns of queues, connections and channels.
func messageRates[T interface{ GetRates() *adminv1.MessageRates }]() output.Columns[T] {
	return output.Columns[T]{
		messageRate[T]("publish_rate", (*adminv1.MessageRates).GetPublished),
		messageRate[T]("deliver_rate", deliverRate),
		messageRate[T]("ack_rate", (*adminv1.MessageRates).GetAcknowledged),
		messageRate[T]("redeliver_rate", (*adminv1.MessageRates).GetRedelivered),
	}
}

func deliverRate(r *adminv1.MessageRates) float64 { return r.GetDelivered() + r.GetGot() }
