package ctl

import (
	"strconv"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var StreamsCommand = noun("streams", "stream", "Streams, their messages and the offsets of their consumers",
	streamsList, streamsStatus, streamsDeclare, streamsDelete, streamsTail, streamsTrim,
	streamsOffsets, streamsLag, streamsResetOffset, streamsDeleteOffset, superStreamsCommand)

// positionHelp is part of the help of the commands that take a position.
const positionHelp = "\n\nA position is first, last, next, an offset, -N for N messages before the end, a time such as\n" +
	"2026-01-31T12:00:00Z, or an age such as 90s, 12h or 7D."

func (c *Call) Streams() adminv1.StreamServiceClient { return adminv1.NewStreamServiceClient(c.conn) }

func completeStreams(c *Call, prefix string) ([]string, error) {
	r, err := c.Queues().ListQueues(c.Ctx, &adminv1.ListQueuesRequest{
		PageSize: completionItems, Vhost: c.VHost, NamePrefix: prefix, StreamsOnly: true})
	return NamesOf(r.GetQueues()), err
}

// streamPages lists streams. It checks the type itself, because an older node lists all queues.
func (c *Call) streamPages(r *adminv1.ListQueuesRequest) Fetcher[*adminv1.Queue] {
	r.StreamsOnly = true
	return c.QueuePages(r).Where(func(q *adminv1.Queue) bool { return q.GetType() == "stream" })
}

// GetStream returns a stream. It has no stats while it has no leader.
func (c *Call) GetStream(name string) (*adminv1.Queue, error) {
	r, err := c.Queues().GetQueue(c.Ctx, &adminv1.GetQueueRequest{Vhost: c.VHost, Name: name})
	if kind := r.GetQueue().GetType(); err == nil && kind != "stream" {
		err = client.Problemf(client.ExitData, "%q is a %s queue, not a stream", name, kind)
	}
	return r.GetQueue(), err
}

// OfStream returns the fetcher for rows about one stream, which must have a leader.
func OfStream[T any](c *Call, name string, rows func(*adminv1.Queue) []T) Fetcher[T] {
	return func(string) (Page[T], error) {
		q, err := c.GetStream(name)
		if err == nil && q.GetStream() == nil {
			err = client.Problemf(client.ExitUnavailable, "stream %q has no leader at the moment", name)
		}
		return Page[T]{Items: rows(q)}, err
	}
}

var streamColumns = output.Columns[*adminv1.Queue]{
	{Name: "name", Get: func(q *adminv1.Queue) any { return q.GetName() }},
	{Name: "vhost", Get: func(q *adminv1.Queue) any { return q.GetVhost() }},
	{Name: "messages", Get: func(q *adminv1.Queue) any {
		return knownStat(q, q.GetStream().GetNextOffset()-q.GetStream().GetFirstOffset()-q.GetStream().GetSkippedOffsets())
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
	{Name: "state", Get: func(q *adminv1.Queue) any { return Enum(q.GetState().String(), "QUEUE_STATE_") }},
	{Name: "leader", Get: func(q *adminv1.Queue) any { return q.GetLeader() }},
	{Name: "members", Get: func(q *adminv1.Queue) any { return q.GetMembers() }, Extra: true},
	{Name: "policy", Get: func(q *adminv1.Queue) any { return q.GetPolicy() }, Extra: true},
	messageRate[*adminv1.Queue]("publish_rate", (*adminv1.MessageRates).GetPublished),
	messageRate[*adminv1.Queue]("deliver_rate", deliverRate),
}

var streamsList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List streams with their size, offsets and highest lag",
	Columns: withOwner(streamColumns).Names(),
	Example: "brokerctl streams list\nbrokerctl streams list --all-vhosts --columns vhost,name,max_age,max_length_bytes",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
	},
	Run: inVHosts(func(c *Call, vhost string) error {
		return List(c, withOwner(streamColumns), c.streamPages(&adminv1.ListQueuesRequest{Vhost: vhost,
			NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	}),
}

var streamsStatus = Verb{
	Use: "status NAME", Aliases: []string{"show"}, Short: "Show a stream with its replicas, consumers and named publishers",
	Long: "status shows a stream with its replicas, consumers and named publishers. The commands add-member,\n" +
		"remove-member and transfer-leadership of brokerctl queues change its replicas.",
	Example: "brokerctl streams status clicks",
	Subject: "stream", Args: AtMost(1, "one name"), Complete: completeStreams,
	Run: func(c *Call) error {
		copyColumns, err := memberColumns.Select([]string{"node", "role", "online", "voter", "level", "fault"}, c.Format)
		if err != nil {
			return err
		}
		return c.showLive(func() (output.Object, error) {
			q, err := c.GetStream(c.name)
			if err != nil {
				return nil, err
			}
			members, err := c.MembersOf(c.name)("")
			shown := append(streamColumns.Object(q),
				output.Member{Name: "copies", Value: copyColumns.Objects(members.Items)},
				output.Member{Name: "positions", Value: positionColumns.Objects(positionsIn(q))},
				output.Member{Name: "publishers", Value: sequenceColumns.Objects(q.GetStream().GetSequences())})
			return andOwner(shown, q), err
		})
	},
}

// streamFlags adds the flags that streamArguments reads.
func streamFlags(fs *pflag.FlagSet) {
	fs.String("max-age", "", "delete messages older than this, such as 12h or 7D")
	fs.String("max-length-bytes", "", "delete the oldest messages beyond this size, such as 20GB")
	fs.Uint64("initial-cluster-size", 0, "number of replicas (default: 3, or all nodes if there are fewer)")
	fs.String("leader-locator", "", "how the leader is chosen: client-local or balanced")
	argumentFlag(fs)
}

// streamArguments returns the queue arguments of a new stream. maxAge may be empty.
func (c *Call) streamArguments(maxAge string) (map[string]*adminv1.Value, error) {
	args, err := c.arguments(definitions.Queues)
	if err != nil {
		return nil, err
	}
	if args == nil {
		args = map[string]*adminv1.Value{}
	}
	for name, s := range map[string]string{"x-max-age": rabbitAge(maxAge), "x-queue-leader-locator": c.Text("leader-locator")} {
		if s != "" {
			args[name] = &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: s}}
		}
	}
	number := func(flag string, n int64) {
		args["x-"+flag] = &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: n}}
	}
	for _, flag := range []string{"max-length-bytes", "stream-max-segment-size-bytes"} {
		if c.Changed(flag) {
			n, err := RabbitSize(c.Text(flag))
			if err != nil {
				return nil, Usagef("--%s: %w", flag, err)
			}
			number(flag, n)
		}
	}
	if flag := "initial-cluster-size"; c.Changed(flag) {
		number(flag, int64(c.Number(flag)))
	}
	return args, nil
}

var streamsDeclare = Verb{
	Use: "declare NAME", Aliases: []string{"create"}, Short: "Create a stream, or check that the existing one has the same arguments",
	Example: "brokerctl streams declare payments --max-age 7D --max-length-bytes 20GB",
	Subject: "stream", Args: AtMost(1, "one name"), Flags: streamFlags,
	Run: func(c *Call) error {
		args, err := c.streamArguments(c.Text("max-age"))
		if err != nil {
			return err
		}
		r, err := c.Queues().DeclareQueue(c.Ctx, &adminv1.DeclareQueueRequest{
			Queue: &adminv1.Queue{Vhost: c.VHost, Name: c.name, Type: "stream", Durable: true, Arguments: args}})
		if err != nil {
			return err
		}
		return c.declared("stream", c.name, r.GetCreated())
	},
}

// about returns the result of a command about c.name, with further members.
func (c *Call) about(more ...output.Member) output.Object {
	return append(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}}, more...)
}

var streamsDelete = Verb{
	Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a stream with its messages and stored offsets",
	Example: "brokerctl streams delete clicks --yes",
	Flags:   foreverFlag,
	Removes: "stream",
	Subject: "stream", Args: AtMost(1, "one name"), Complete: completeStreams,
	Run: func(c *Call) error {
		if _, err := c.GetStream(c.name); err != nil {
			return err
		}
		if err := c.confirm("Delete stream %q in virtual host %q with its messages", c.name, c.VHost); err != nil {
			return err
		}
		r, err := c.Queues().DeleteQueue(c.Ctx, &adminv1.DeleteQueueRequest{Vhost: c.VHost, Name: c.name, Forever: c.Bool("forever")})
		if err != nil {
			return err
		}
		defer c.offerUndo("stream", "deleted", r.GetKeptSince())
		return c.done(c.about(), "deleted stream %q in virtual host %q", c.name, c.VHost)
	},
}

// tailColumns are those of MessageColumns that have a meaning in a stream.
var tailColumns = func() (columns output.Columns[*adminv1.ReadStreamResponse]) {
	shown := map[string]bool{"offset": true, "routing_key": true, "enqueued": true, "body": true,
		"exchange": false, "properties": false, "body_size": false, "body_encoding": false}
	for _, c := range MessageColumns {
		if always, ok := shown[c.Name]; ok {
			columns = append(columns, output.Column[*adminv1.ReadStreamResponse]{Name: c.Name, Extra: !always,
				Get: func(r *adminv1.ReadStreamResponse) any { return c.Get(r.GetMessage()) }})
		}
	}
	return columns
}()

var streamsTail = Verb{
	Use: "tail NAME", Short: "Print the last messages of a stream, or those from a position on",
	Columns: tailColumns.Names(),
	Long:    "tail prints messages in order, whichever protocol published them. It stores no offset." + positionHelp,
	Example: "brokerctl streams tail clicks\n" +
		"brokerctl streams tail clicks --from 1h --body cart --output json\n" +
		"brokerctl streams tail clicks --from last --follow --count 1",
	Subject: "stream", Args: AtMost(1, "one name"), Complete: completeStreams,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("from", "-10", "position of the first message")
		fs.BoolP("follow", "f", false, "wait for new messages")
		watchFlags(fs)
		fs.Uint64("body-bytes", 0, "bytes of each body to show, up to 1 MiB (default: 64 KiB)")
		messageFilterFlags(fs, true)
	},
	Run: func(c *Call) (err error) {
		r := &adminv1.ReadStreamRequest{Vhost: c.VHost, Name: c.name, From: c.Text("from"), Follow: c.Bool("follow")}
		if r.Filter, err = c.messageFilter(); err != nil {
			return err
		}
		if r.BodyBytes, err = c.Bounded("body-bytes", 1<<20); err != nil {
			return err
		}
		return Follow(c, tailColumns, c.Streams().ReadStream, r, nil)
	},
}

var streamsTrim = Verb{
	Use: "trim NAME", Short: "Delete the messages of a stream before a position",
	Long:    "trim deletes the oldest messages on all replicas. The others keep their offsets." + positionHelp,
	Example: "brokerctl streams trim clicks --before 7D --dry-run\nbrokerctl streams trim clicks --before 2 --yes",
	Subject: "stream", Args: AtMost(1, "one name"), Complete: completeStreams,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("before", "", "position of the first message to keep; next deletes all")
		dryRunFlag(fs)
	},
	Run: func(c *Call) error {
		if !c.Changed("before") {
			return Usagef("name the first message to keep with --before")
		}
		in := &adminv1.TrimStreamRequest{Vhost: c.VHost, Name: c.name, Before: c.Text("before"), DryRun: true}
		r, err := c.Streams().TrimStream(c.Ctx, in)
		did := "would delete"
		if err == nil && !c.Bool("dry-run") {
			if err := c.confirm("Delete %d messages of stream %q in virtual host %q", r.GetMessages(), c.name, c.VHost); err != nil {
				return err
			}
			// Delete what was confirmed, even if the position has moved on since.
			in.Before, in.DryRun, did = strconv.FormatUint(r.GetFirstOffset(), 10), false, "deleted"
			r, err = c.Streams().TrimStream(c.Ctx, in)
		}
		if err != nil {
			return err
		}
		return c.done(c.about(output.Object{{Name: "messages", Value: r.GetMessages()}, {Name: "first_offset", Value: r.GetFirstOffset()},
			{Name: "dry_run", Value: in.DryRun}}...), "%s %d messages of stream %q before offset %d", did, r.GetMessages(), c.name, r.GetFirstOffset())
	},
}
