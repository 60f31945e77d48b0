package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/offer"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var UndoCommand = noun("undo", "", "Bring back messages that were purged, dropped or acknowledged, and deleted queues and streams",
	undoList, undoRestore, undoErase, undoDefault)

func (c *Call) undo() adminv1.UndoServiceClient { return adminv1.NewUndoServiceClient(c.conn) }

var keptColumns = output.Columns[*adminv1.Kept]{
	{Name: "queue", Get: func(k *adminv1.Kept) any { return k.GetQueue() }},
	{Name: "reason", Get: func(k *adminv1.Kept) any { return k.GetReason() }},
	{Name: "messages", Get: func(k *adminv1.Kept) any { return k.GetMessages() }},
	{Name: "first", Get: func(k *adminv1.Kept) any { return moment(k.GetFirst()) }},
	{Name: "last", Get: func(k *adminv1.Kept) any { return moment(k.GetLast()) }},
	{Name: "expires", Get: func(k *adminv1.Kept) any { return moment(k.GetExpires()) }},
	{Name: "bytes", Get: func(k *adminv1.Kept) any { return k.GetBytes() }, Extra: true},
	{Name: "waiting", Get: func(k *adminv1.Kept) any { return k.GetWaiting() }, Extra: true},
	{Name: "vhost", Get: func(k *adminv1.Kept) any { return k.GetVhost() }, Extra: true},
	{Name: "kind", Get: func(k *adminv1.Kept) any { return k.GetKind() }, Extra: true},
	{Name: "restore", Get: func(k *adminv1.Kept) any { return k.GetRestore().GetCommand() }, Extra: true},
}

var undoList = Verb{
	Use: "list [QUEUE]", Aliases: []string{"ls"}, Short: "List what can be brought back, and the commands for that",
	Columns: keptColumns.Names(), Example: "brokerctl undo list",
	Subject: "queue", Optional: true, Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: everyVHost,
	Run: inVHosts(func(c *Call, vhost string) error {
		columns := slices.Clone(keptColumns)
		for i := range columns {
			if columns[i].Name == "vhost" {
				columns[i].Extra = vhost != ""
			}
		}
		return listWithAdvice(c, columns, func(string) (p Page[*adminv1.Kept], _ error) {
			r, err := c.undo().ListKept(c.Ctx, &adminv1.ListKeptRequest{Vhost: vhost, Name: c.name})
			for _, g := range r.GetGaps() {
				c.Warn("%d messages of %q cannot be brought back: %s", g.GetMessages(), g.GetQueue(), g.GetCause())
			}
			for _, node := range r.GetUnreachableNodes() {
				c.Warn("node %s does not answer, and may have more", node)
			}
			p.Items = r.GetKept()
			return p, err
		}, keptAdvice)
	}),
}

func keptAdvice(k *adminv1.Kept) (string, *adminv1.RestoreOffer) {
	if k.GetRestore() == nil { // a node before 0.6.0
		return "", nil
	}
	return fmt.Sprintf("%s %q in %q, %d %s: to bring back all:", k.GetKind(), k.GetQueue(), k.GetVhost(), k.GetMessages(), k.GetReason()),
		k.GetRestore()
}

// listWithAdvice is List. Below the default table it prints the advice for each row, on standard error.
// A command gets a line of its own, because a column would be cut to the terminal's width.
func listWithAdvice[T any](c *Call, columns output.Columns[T], fetch Fetcher[T], advise func(T) (string, *adminv1.RestoreOffer)) error {
	var last Page[T]
	err := List(c, columns, func(token string) (_ Page[T], err error) {
		last, err = fetch(token)
		return last, err
	})
	if err != nil || c.Format != output.Table || len(c.Columns) > 0 || c.NoHeaders {
		return err
	}
	for _, item := range last.Items {
		text, restore := advise(item)
		if text != "" {
			fmt.Fprintf(c.Cmd.ErrOrStderr(), "\n%s\n", output.Clean(text))
		}
		if restore != nil {
			fmt.Fprintf(c.Cmd.ErrOrStderr(), "  %s\n", output.Clean(restore.GetCommand()))
		}
		which := "the latest burst"
		for _, b := range restore.GetBursts() {
			fmt.Fprintf(c.Cmd.ErrOrStderr(), "or only the %d of %s:\n  %s\n", b.GetMessages(), which, output.Clean(b.GetCommand()))
			which = "the burst before that"
		}
		for _, fix := range restore.GetCorrections() {
			fmt.Fprintf(c.Cmd.ErrOrStderr(), "or, if the key should have been %q:\n  %s\n", fix.GetRequest().GetRoutingKey(), output.Clean(fix.GetCommand()))
		}
	}
	return nil
}

func kindFlag(fs *pflag.FlagSet) {
	fs.String("kind", "", "only the queue, stream or exchange, if the name stands for several")
}

var undoRestore = Verb{
	Use: "restore QUEUE", Short: "Append kept messages to their queue, route unroutable ones again, or bring back a deleted object",
	Example: "brokerctl undo restore orders\nbrokerctl undo restore orders --reason acknowledged --since 1h --dry-run",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("reason", "", "only these reasons of undo list, losses or history, separated by commas (all but acknowledged)")
		fs.String("since", "", "only what left from this time on: a date, RFC 3339, or an age such as 10m")
		fs.String("until", "", "only what left up to this time")
		fs.String("to", "", "append them to this queue instead")
		fs.String("routing-key", "", "give unroutable messages this key instead of their own")
		fs.Bool("dry-run", false, "only count them")
		kindFlag(fs)
		messageFilterFlags(fs, true)
	},
	Run: runUndoRestore,
}

func runUndoRestore(c *Call) error {
	filter, badFilter := c.messageFilter()
	since, badSince := c.pastTime("since")
	until, badUntil := c.pastTime("until")
	if err := cmp.Or(badFilter, badSince, badUntil); err != nil {
		return err
	}
	r := &adminv1.RestoreKeptRequest{Vhost: c.VHost, Name: c.name, Since: since, Until: until, Filter: filter,
		Kind: c.Text("kind"), To: c.Text("to"), DryRun: c.Bool("dry-run")}
	if c.Changed("routing-key") {
		r.RoutingKey = new(c.Text("routing-key"))
	}
	if c.Text("reason") != "" {
		r.Reasons = strings.Split(c.Text("reason"), ",")
	}
	ctx, cancel := c.bounds()
	defer cancel()
	stream, err := c.undo().RestoreKept(ctx, r)
	if err != nil {
		return err
	}
	var last *adminv1.RestoreKeptResponse
	var restored atomic.Uint64
	stop := c.undoProgress("restoring", &restored)
	err = paging.Each(stream.Recv, func(step *adminv1.RestoreKeptResponse) error {
		last = step
		restored.Store(step.GetRestored())
		return nil
	})
	stop()
	c.WarnAll(besides(last.GetCheck(), last.GetWarnings()))
	if failures := c.checked(last.GetCheck()); err == nil {
		err = failures
	} else if failures != nil {
		c.WarnAll(last.GetCheck().GetFailures())
	}
	kind := cmp.Or(last.GetKind(), "queue")
	if kind == "exchange" && r.To != "" {
		kind = "queue"
	}
	text := fmt.Sprintf("%d messages to %s %q", last.GetRestored(), kind, cmp.Or(r.To, c.name))
	if last.GetDeclared() {
		text += ", and the " + kind + " itself"
	}
	if last.GetBindings() > 0 {
		text += fmt.Sprintf(", with %d bindings", last.GetBindings())
	}
	if r.DryRun {
		text = "would restore " + text
	} else if text = "restored " + text; err != nil && ctx.Err() != nil { // the node counts only after each batch
		c.Warn("%s, and perhaps more, before the interruption; the same command restores the rest", text)
	} else if err != nil && (last.GetRestored() > 0 || last.GetDeclared()) {
		c.Warn("%s before the failure", text)
	}
	if err != nil {
		return err
	}
	result := output.Object{{Name: "restored", Value: last.GetRestored()}, {Name: "declared", Value: last.GetDeclared()},
		{Name: "bindings", Value: last.GetBindings()}, {Name: "dry_run", Value: r.DryRun}}
	if last.GetUnroutable() > 0 {
		result = append(result, output.Member{Name: "unroutable", Value: last.GetUnroutable()})
	}
	return c.done(result, "%s", text)
}

// undoProgress says every logPause how far a command is, or what it waits for, until stop is called.
func (c *Call) undoProgress(what string, done *atomic.Uint64) (stop func()) {
	ctx, cancel := context.WithCancel(c.Ctx)
	end := (&progress{c: c, logged: true}).during(func(int) {
		text := fmt.Sprintf("%d messages so far", done.Load())
		if done.Load() == 0 {
			text = cmp.Or(c.undoObstacles(ctx), text)
		}
		if ctx.Err() == nil {
			c.Warn("%s: %s", what, text)
		}
	})
	return func() { cancel(); end() }
}

// undoObstacles describes what keeps a restore or an erasure from beginning.
func (c *Call) undoObstacles(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 2*logPause)
	defer cancel()
	r, err := c.undo().ListKept(ctx, &adminv1.ListKeptRequest{Vhost: c.VHost, Name: c.name})
	if err != nil {
		return "waiting for the nodes that keep the messages"
	}
	var list []string
	for _, k := range r.GetKept() {
		if k.GetWaiting() > 0 {
			list = append(list, fmt.Sprintf("waiting for %d messages (%s) to be stored", k.GetWaiting(), k.GetReason()))
		} else if k.GetFirst() == nil {
			list = append(list, "waiting for the deleted queue to be stored")
		}
	}
	for _, node := range r.GetUnreachableNodes() {
		list = append(list, fmt.Sprintf("node %s does not answer", node))
	}
	return strings.Join(list, "; ")
}

var undoErase = Verb{
	Use: "erase QUEUE", Short: "Erase all that is kept of a queue",
	Example: "brokerctl undo erase orders --yes",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags:    kindFlag,
	Removes:  "kept",
	Question: "Erase the kept messages of queue %[1]q in virtual host %[2]q",
	Run: func(c *Call) error {
		ctx, cancel := c.longBounds()
		defer cancel()
		stop := c.undoProgress("erasing", new(atomic.Uint64))
		r, err := c.undo().EraseKept(ctx, &adminv1.EraseKeptRequest{Vhost: c.VHost, Name: c.name, Kind: c.Text("kind")})
		if stop(); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "messages", Value: r.GetMessages()}}, "erased %d kept messages of queue %q", r.GetMessages(), c.name)
	},
}

var undoDefault = Verb{
	Use: "default [AGE]", Short: "Set how long lost messages are kept where no policy says so: in the cluster, or in --vhost",
	Example: "brokerctl undo default 1D\nbrokerctl undo default off --vhost /",
	Args:    AtMost(1, "one age"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("replay", "", "also keep acknowledged messages for this long, or off (default: as it is)")
		fs.String("unroutable", "", "also keep messages that reach no queue for this long, or off (default: as it is)")
	},
	Run: func(c *Call) error {
		if len(c.Args) == 0 && !c.Changed("replay") && !c.Changed("unroutable") {
			return Usagef("give an age such as 1D, or off")
		}
		p, where := &adminv1.Parameter{Vhost: c.ChosenVHost(), Name: meta.UndoDefaults}, "the cluster"
		if p.Vhost != "" {
			p.Component, where = meta.UndoDefaults, fmt.Sprintf("virtual host %q", p.Vhost)
		}
		old, err := c.parameters().GetParameter(c.Ctx, &adminv1.GetParameterRequest{Vhost: p.Vhost, Component: p.Component, Name: p.Name})
		if err != nil && status.Code(err) != codes.NotFound {
			return err
		}
		ages, _ := policy.ParseUndoDefaults([]byte(old.GetParameter().GetValue())) // invalid ones have no effect
		if ages == nil {
			ages = map[string]string{}
		}
		if len(c.Args) > 0 {
			ages["undo"] = rabbitAge(c.Args[0])
		}
		for flag, key := range map[string]string{"replay": policy.KeyReplay, "unroutable": policy.KeyUnroutable} {
			if c.Changed(flag) {
				ages[key] = rabbitAge(c.Text(flag))
			}
		}
		value, _ := json.Marshal(ages) // strings always encode
		p.Value = string(value)
		if _, err := c.PutParameter(p); err != nil {
			return err
		}
		result := output.Object{{Name: "vhost", Value: p.Vhost}, {Name: "undo", Value: ages["undo"]}, {Name: "replay", Value: ages["replay"]}}
		if age := ages[policy.KeyUnroutable]; age != "" {
			result = append(result, output.Member{Name: "unroutable", Value: age})
		}
		return c.done(result, "set the defaults of %s to %s", where, value)
	},
}

func foreverFlag(fs *pflag.FlagSet) { fs.Bool("forever", false, "keep nothing for undo restore") }

// offerUndo tells how to undo a purge or a deletion, if that is possible.
func (c *Call) offerUndo(kind, reason string, since *timestamppb.Timestamp) {
	if since != nil && c.Format == output.Table {
		r := &adminv1.RestoreKeptRequest{Vhost: c.VHost, Kind: kind, Name: c.name, Reasons: []string{reason}, Since: since}
		c.Warn("to take this back: %s", offer.Restore(c.ClusterID(), r))
	}
}
