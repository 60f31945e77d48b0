package main

import (
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var streamsCommand = noun("streams", "stream", "Streams, their messages and the offsets of their consumers",
	streamsList, streamsStatus, streamsDeclare, streamsDelete, streamsTail, streamsTrim,
	streamsOffsets, streamsLag, streamsResetOffset, streamsDeleteOffset, superStreamsCommand)

// positionHelp is part of the help of the commands that take a position.
const positionHelp = "\n\nA position is first, last, next, an offset, -N for N messages before the end, a time such as\n" +
	"2026-01-31T12:00:00Z, or an age such as 90s, 12h or 7D."

func (c *call) streams() adminv1.StreamServiceClient { return adminv1.NewStreamServiceClient(c.conn) }

func completeStreams(c *call, prefix string) ([]string, error) {
	r, err := c.queues().ListQueues(c.ctx, &adminv1.ListQueuesRequest{
		PageSize: completionItems, Vhost: c.vhost, NamePrefix: prefix, StreamsOnly: true})
	return namesOf(r.GetQueues()), err
}

// streamPages lists streams. It checks the type itself, because an older node lists all queues.
func (c *call) streamPages(r *adminv1.ListQueuesRequest) fetcher[*adminv1.Queue] {
	r.StreamsOnly = true
	return c.queuePages(r).where(func(q *adminv1.Queue) bool { return q.GetType() == "stream" })
}

// getStream returns a stream. It has no stats while it has no leader.
func (c *call) getStream(name string) (*adminv1.Queue, error) {
	r, err := c.queues().GetQueue(c.ctx, &adminv1.GetQueueRequest{Vhost: c.vhost, Name: name})
	if kind := r.GetQueue().GetType(); err == nil && kind != "stream" {
		err = client.Problemf(client.ExitData, "%q is a %s queue, not a stream", name, kind)
	}
	return r.GetQueue(), err
}

// ofStream returns the fetcher for rows about one stream, which must have a leader.
func ofStream[T any](c *call, name string, rows func(*adminv1.Queue) []T) fetcher[T] {
	return func(string) (page[T], error) {
		q, err := c.getStream(name)
		if err == nil && q.GetStream() == nil {
			err = client.Problemf(client.ExitUnavailable, "stream %q has no leader at the moment", name)
		}
		return page[T]{items: rows(q)}, err
	}
}

var streamColumns = output.Columns[*adminv1.Queue]{
	{Name: "name", Get: func(q *adminv1.Queue) any { return q.GetName() }},
	{Name: "vhost", Get: func(q *adminv1.Queue) any { return q.GetVhost() }},
	{Name: "messages", Get: func(q *adminv1.Queue) any {
		return knownStat(q, q.GetStream().GetNextOffset()-q.GetStream().GetFirstOffset())
	}},
	{Name: "bytes", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetStream().GetBytes()) }},
	{Name: "first_offset", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetStream().GetFirstOffset()) }},
	{Name: "next_offset", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetStream().GetNextOffset()) }},
	{Name: "first_time", Get: func(q *adminv1.Queue) any { return moment(q.GetStream().GetFirstTime()) }, Extra: true},
	{Name: "last_time", Get: func(q *adminv1.Queue) any { return moment(q.GetStream().GetLastTime()) }, Extra: true},
	{Name: "max_age", Get: func(q *adminv1.Queue) any { return q.GetStream().GetMaxAge() }, Extra: true},
	{Name: "max_length_bytes", Get: func(q *adminv1.Queue) any {
		if n := q.GetStream().GetMaxBytes(); n > 0 {
			return n
		}
		return nil
	}, Extra: true},
	{Name: "consumers", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetConsumers()) }},
	{Name: "lag", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetStream().GetLag()) }},
	{Name: "state", Get: func(q *adminv1.Queue) any { return enum(q.GetState().String(), "QUEUE_STATE_") }},
	{Name: "leader", Get: func(q *adminv1.Queue) any { return q.GetLeader() }},
	{Name: "members", Get: func(q *adminv1.Queue) any { return q.GetMembers() }, Extra: true},
	{Name: "policy", Get: func(q *adminv1.Queue) any { return q.GetPolicy() }, Extra: true},
	messageRate[*adminv1.Queue]("publish_rate", (*adminv1.MessageRates).GetPublished),
	messageRate[*adminv1.Queue]("deliver_rate", deliverRate),
}

var streamsList = verb{
	use: "list", aliases: []string{"ls"}, short: "List streams with their size, offsets and highest lag",
	columns: streamColumns.Names(),
	example: "brokerctl streams list\nbrokerctl streams list --all-vhosts --columns vhost,name,max_age,max_length_bytes",
	flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
	},
	run: inVHosts(func(c *call, vhost string) error {
		return list(c, streamColumns, c.streamPages(&adminv1.ListQueuesRequest{Vhost: vhost,
			NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}))
	}),
}

var streamsStatus = verb{
	use: "status NAME", aliases: []string{"show"}, short: "Show a stream with its copies, consumers and named publishers",
	long: "status shows a stream with its copies, consumers and named publishers. The commands add-member,\n" +
		"remove-member and transfer-leadership of brokerctl queues change its copies.",
	example: "brokerctl streams status clicks",
	subject: "stream", args: atMost(1, "one name"), complete: completeStreams,
	run: func(c *call) error {
		copyColumns, err := memberColumns.Select([]string{"node", "role", "online", "voter", "level", "fault"}, c.format)
		if err != nil {
			return err
		}
		return c.showLive(func() (output.Object, error) {
			q, err := c.getStream(c.name)
			if err != nil {
				return nil, err
			}
			members, err := c.membersOf(c.name)("")
			return append(streamColumns.Object(q),
				output.Member{Name: "copies", Value: copyColumns.Objects(members.items)},
				output.Member{Name: "positions", Value: positionColumns.Objects(positionsIn(q))},
				output.Member{Name: "publishers", Value: sequenceColumns.Objects(q.GetStream().GetSequences())}), err
		})
	},
}

// streamFlags adds the flags that streamArguments reads.
func streamFlags(fs *pflag.FlagSet) {
	fs.String("max-age", "", "delete messages older than this, such as 12h or 7D")
	fs.String("max-length-bytes", "", "delete the oldest messages beyond this size, such as 20GB")
	fs.Uint64("initial-cluster-size", 0, "number of copies (3, or all nodes if there are fewer)")
	fs.String("leader-locator", "", "how the leader is chosen: client-local or balanced")
	argumentFlag(fs)
}

// streamArguments returns the queue arguments of a new stream. maxAge may be empty.
func (c *call) streamArguments(maxAge string) (map[string]*adminv1.Value, error) {
	args, err := c.table("argument")
	if err != nil {
		return nil, err
	}
	if args == nil {
		args = map[string]*adminv1.Value{}
	}
	for name, s := range map[string]string{"x-max-age": maxAge, "x-queue-leader-locator": c.text("leader-locator")} {
		if s != "" {
			args[name] = &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: s}}
		}
	}
	number := func(flag string, n int64) {
		args["x-"+flag] = &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: n}}
	}
	for _, flag := range []string{"max-length-bytes", "stream-max-segment-size-bytes"} {
		if c.changed(flag) {
			n, err := rabbitSize(strings.Replace(strings.ToUpper(c.text(flag)), "IB", "iB", 1)) // scripts write 20gb
			if err != nil {
				return nil, usagef("--%s: %w", flag, err)
			}
			number(flag, n)
		}
	}
	if flag := "initial-cluster-size"; c.changed(flag) {
		number(flag, int64(c.number(flag)))
	}
	return args, nil
}

var streamsDeclare = verb{
	use: "declare NAME", aliases: []string{"create"}, short: "Create a stream, or check that the existing one has the same arguments",
	example: "brokerctl streams declare payments --max-age 7D --max-length-bytes 20GB",
	subject: "stream", args: atMost(1, "one name"), flags: streamFlags,
	run: func(c *call) error {
		args, err := c.streamArguments(c.text("max-age"))
		if err != nil {
			return err
		}
		r, err := c.queues().DeclareQueue(c.ctx, &adminv1.DeclareQueueRequest{
			Queue: &adminv1.Queue{Vhost: c.vhost, Name: c.name, Type: "stream", Durable: true, Arguments: args}})
		if err != nil {
			return err
		}
		return c.declared("stream", c.name, r.GetCreated())
	},
}

// about returns the result of a command about c.name, with further members.
func (c *call) about(more ...output.Member) output.Object {
	return append(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.vhost}}, more...)
}

var streamsDelete = verb{
	use: "delete NAME", aliases: []string{"rm"}, short: "Delete a stream with its messages and stored offsets",
	example: "brokerctl streams delete clicks --yes",
	subject: "stream", args: atMost(1, "one name"), complete: completeStreams,
	run: func(c *call) error {
		if _, err := c.getStream(c.name); err != nil {
			return err
		}
		if err := c.confirm("Delete stream %q in virtual host %q with its messages", c.name, c.vhost); err != nil {
			return err
		}
		if _, err := c.deleteQueue(c.name, false, false); err != nil {
			return err
		}
		return c.done(c.about(), "deleted stream %q in virtual host %q", c.name, c.vhost)
	},
}

// tailColumns are those of messageColumns that have a meaning in a stream.
var tailColumns = func() (columns output.Columns[*adminv1.ReadStreamResponse]) {
	shown := map[string]bool{"offset": true, "routing_key": true, "enqueued": true, "body": true,
		"exchange": false, "properties": false, "body_size": false, "body_encoding": false}
	for _, c := range messageColumns {
		if always, ok := shown[c.Name]; ok {
			columns = append(columns, output.Column[*adminv1.ReadStreamResponse]{Name: c.Name, Extra: !always,
				Get: func(r *adminv1.ReadStreamResponse) any { return c.Get(r.GetMessage()) }})
		}
	}
	return columns
}()

var streamsTail = verb{
	use: "tail NAME", short: "Print the last messages of a stream, or those from a position on",
	columns: tailColumns.Names(),
	long:    "tail prints messages in order, whichever protocol published them. It stores no offset." + positionHelp,
	example: "brokerctl streams tail clicks\n" +
		"brokerctl streams tail clicks --from 1h --body cart --output json\n" +
		"brokerctl streams tail clicks --from last --follow --count 1",
	subject: "stream", args: atMost(1, "one name"), complete: completeStreams,
	flags: func(fs *pflag.FlagSet) {
		fs.String("from", "-10", "position of the first message")
		fs.BoolP("follow", "f", false, "wait for new messages")
		watchFlags(fs)
		fs.Uint64("body-bytes", 0, "bytes of each body to show (64 KiB), at most 1 MiB")
		messageFilterFlags(fs, true)
	},
	run: func(c *call) (err error) {
		r := &adminv1.ReadStreamRequest{Vhost: c.vhost, Name: c.name, From: c.text("from"), Follow: c.bool("follow")}
		if r.Filter, err = c.messageFilter(); err != nil {
			return err
		}
		if r.BodyBytes, err = c.bounded("body-bytes", 1<<20); err != nil {
			return err
		}
		return follow(c, tailColumns, c.streams().ReadStream, r, nil)
	},
}

var streamsTrim = verb{
	use: "trim NAME", short: "Delete the messages of a stream before a position",
	long:    "trim deletes the oldest messages on all copies. The others keep their offsets." + positionHelp,
	example: "brokerctl streams trim clicks --before 7D --dry-run\nbrokerctl streams trim clicks --before 2 --yes",
	subject: "stream", args: atMost(1, "one name"), complete: completeStreams,
	flags: func(fs *pflag.FlagSet) {
		fs.String("before", "", "position of the first message to keep; next deletes all")
		dryRunFlag(fs)
	},
	run: func(c *call) error {
		if !c.changed("before") {
			return usagef("name the first message to keep with --before")
		}
		in := &adminv1.TrimStreamRequest{Vhost: c.vhost, Name: c.name, Before: c.text("before"), DryRun: true}
		r, err := c.streams().TrimStream(c.ctx, in)
		did := "would delete"
		if err == nil && !c.bool("dry-run") {
			if err := c.confirm("Delete %d messages of stream %q in virtual host %q", r.GetMessages(), c.name, c.vhost); err != nil {
				return err
			}
			// Delete what was confirmed, even if the position has moved on since.
			in.Before, in.DryRun, did = strconv.FormatUint(r.GetFirstOffset(), 10), false, "deleted"
			r, err = c.streams().TrimStream(c.ctx, in)
		}
		if err != nil {
			return err
		}
		return c.done(c.about(output.Object{{Name: "messages", Value: r.GetMessages()}, {Name: "first_offset", Value: r.GetFirstOffset()},
			{Name: "dry_run", Value: in.DryRun}}...), "%s %d messages of stream %q before offset %d", did, r.GetMessages(), c.name, r.GetFirstOffset())
	},
}
