package ctl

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
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// PageSize is the maximum, because a node scans the whole list for each page. Tests lower it.
var PageSize uint32 = paging.MaxSize

// Page is a part of a list as the node returns it.
type Page[T any] struct {
	Items       []T
	Next        string   // token of the next page, empty on the last one
	Unreachable []string // nodes that did not answer
}

type Fetcher[T any] func(token string) (Page[T], error)

// Each calls fn for every item, page by page, and returns the nodes that did not answer.
func (f Fetcher[T]) Each(fn func(T) error) (unreachable []string, _ error) {
	token := ""
	for {
		p, err := f(token)
		if err != nil {
			return nil, err
		}
		for _, n := range p.Unreachable {
			if !slices.Contains(unreachable, n) {
				unreachable = append(unreachable, n)
			}
		}
		for _, item := range p.Items {
			if err := fn(item); err != nil {
				return nil, err
			}
		}
		if p.Next == "" {
			return unreachable, nil
		}
		if p.Next == token {
			return nil, fmt.Errorf("the node returned the same page twice")
		}
		token = p.Next
	}
}

// pages returns the fetcher for a list method. It modifies request for each page.
func pages[Q paging.Request, R paging.Response, T any](c *Call, list paging.Method[Q, R], request Q, items func(R) []T) Fetcher[T] {
	return func(token string) (Page[T], error) {
		r, err := list(c.Ctx, paging.At(request, PageSize, token))
		p := Page[T]{Items: items(r), Next: r.GetNextPageToken()}
		if partial, ok := any(r).(interface{ GetUnreachableNodes() []string }); ok {
			p.Unreachable = partial.GetUnreachableNodes()
		}
		return p, err
	}
}

// Where returns a fetcher for the items of f that keep accepts.
func (f Fetcher[T]) Where(keep func(T) bool) Fetcher[T] {
	return func(token string) (Page[T], error) {
		p, err := f(token)
		p.Items = slices.DeleteFunc(p.Items, func(item T) bool { return !keep(item) })
		return p, err
	}
}

// FlatMap returns a fetcher for the rows that each item of f expands to.
func FlatMap[T, R any](f Fetcher[T], expand func(T) []R) Fetcher[R] {
	return func(token string) (Page[R], error) {
		p, err := f(token)
		rows := Page[R]{Next: p.Next, Unreachable: p.Unreachable}
		for _, item := range p.Items {
			rows.Items = append(rows.Items, expand(item)...)
		}
		return rows, err
	}
}

// printRows prints items that have been fetched already. A table is cut to width, unless that is 0.
func printRows[T any](c *Call, w io.Writer, columns output.Columns[T], items []T, width int) error {
	selected, err := columns.Select(c.Columns, c.Format)
	if err != nil {
		return UsageError(err)
	}
	fetch, err := sorted(c, columns, OnePage(items))
	if err != nil {
		return err
	}
	l := output.NewList(w, c.Format, selected.Names(), !c.NoHeaders)
	l.Fit(width)
	if _, err := fetch.Each(func(item T) error { return l.Row(selected.Values(item)) }); err != nil {
		return WriteProblem(err)
	}
	return WriteProblem(l.Close())
}

// List prints all items, page by page, as often as --watch wants it.
func List[T any](c *Call, columns output.Columns[T], fetch Fetcher[T]) error {
	selected, err := columns.Select(c.Columns, c.Format)
	if err != nil {
		return UsageError(err)
	}
	if fetch, err = sorted(c, columns, fetch); err != nil {
		return err
	}
	return c.Repeat(func(w io.Writer) error {
		l := output.NewList(w, c.Format, selected.Names(), !c.NoHeaders)
		l.Fit(c.width())
		rows := 0
		unreachable, err := fetch.Each(func(item T) error {
			rows++
			return WriteProblem(l.Row(selected.Values(item)))
		})
		if err != nil {
			return err
		}
		c.WarnUnreachable(unreachable)
		if rows == 0 && c.Tool != "" && c.Format == output.TSV {
			return nil // RabbitMQ's tools name no columns where there is nothing
		}
		return WriteProblem(l.Close())
	})
}

// width returns the width of the terminal or COLUMNS, or 0 for no limit, as with --columns.
func (c *Call) width() int {
	if len(c.Columns) > 0 {
		return 0
	}
	if f, ok := c.Out.(*os.File); ok {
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

func (c *Call) WarnUnreachable(nodes []string) {
	if len(nodes) > 0 {
		c.Warn("did not answer: %s; their entries are missing", strings.Join(nodes, ", "))
	}
}

// Show prints one object. --columns selects its members.
func (c *Call) Show(o output.Object) error { return c.ShowIn(c.Out, o) }

func (c *Call) ShowIn(w io.Writer, o output.Object) error {
	var members output.Columns[output.Object]
	for i, m := range o {
		members = append(members, output.Column[output.Object]{Name: m.Name, Get: func(o output.Object) any { return o[i].Value }})
	}
	selected, err := members.Select(c.Columns, c.Format)
	if err != nil {
		return UsageError(err)
	}
	return WriteProblem(output.Item(w, c.Format, selected.Object(o)))
}

// Repeat shows something once, or again and again with --watch.
func (c *Call) Repeat(show func(io.Writer) error) error {
	interval := time.Duration(c.watch)
	if interval == 0 {
		return show(c.Out)
	}
	if interval < 100*time.Millisecond {
		return Usagef("--watch %v is too short; the minimum is 100ms", interval)
	}
	screen := Terminal(c.Out)
	command := strings.TrimSpace(c.Cmd.CommandPath() + " " + strings.Join(c.Args, " "))
	for range tasks.Ticks(c.Ctx.Done(), interval) {
		var b bytes.Buffer // so that a screen changes at once
		if screen {
			fmt.Fprintf(&b, "\x1b[H\x1b[2JEvery %v: %s    %s\n\n", interval, output.Clean(command), time.Now().Format(time.TimeOnly))
		}
		if err := show(&b); err != nil {
			return err
		}
		if _, err := c.Out.Write(b.Bytes()); err != nil {
			return WriteProblem(err)
		}
	}
	return context.Canceled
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

// Enum turns a protobuf constant into a word, such as QUEUE_STATE_RUNNING into running.
func Enum(name, prefix string) string {
	name = strings.TrimPrefix(name, prefix)
	if name == "UNSPECIFIED" {
		return "unknown"
	}
	return strings.ToLower(name)
}

// showLive prints the object that get returns, once or repeatedly with --watch.
func (c *Call) showLive(get func() (output.Object, error)) error {
	return c.Repeat(func(w io.Writer) error {
		o, err := get()
		if err != nil {
			return err
		}
		return c.ShowIn(w, o)
	})
}

// messageRate shows messages per second, over the last seconds.
func messageRate[T interface{ GetRates() *adminv1.MessageRates }](name string, of func(*adminv1.MessageRates) float64) output.Column[T] {
	return output.Column[T]{Name: name, Get: func(x T) any { return Rounded(of(x.GetRates())) }, Extra: true}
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

// OnePage returns a fetcher for items that are already known.
func OnePage[T any](items []T) Fetcher[T] {
	return func(string) (Page[T], error) { return Page[T]{Items: items}, nil }
}
