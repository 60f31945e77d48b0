package ctl

import (
	"cmp"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var offsetColumns = output.Columns[*adminv1.StoredOffset]{
	{Name: "consumer", Get: func(o *adminv1.StoredOffset) any { return o.GetName() }},
	{Name: "offset", Get: func(o *adminv1.StoredOffset) any { return o.GetOffset() }},
	{Name: "lag", Get: func(o *adminv1.StoredOffset) any { return o.GetLag() }},
	{Name: "missed", Get: func(o *adminv1.StoredOffset) any { return o.GetMissed() }},
	{Name: "stored", Get: func(o *adminv1.StoredOffset) any { return moment(o.GetStored()) }},
}

var sequenceColumns = output.Columns[*adminv1.PublisherSequence]{
	{Name: "name", Get: func(p *adminv1.PublisherSequence) any { return p.GetName() }},
	{Name: "sequence", Get: func(p *adminv1.PublisherSequence) any { return p.GetSequence() }},
}

func OffsetsIn(q *adminv1.Queue) []*adminv1.StoredOffset { return q.GetStream().GetOffsets() }

var streamsOffsets = Verb{
	Use: "offsets NAME", Short: "List the offsets that a stream stores for its consumers",
	Columns: offsetColumns.Names(),
	Long: "offsets lists the last offset that each named consumer has processed. lag counts the messages after\n" +
		"it that are in the stream, and missed those that have been deleted.",
	Example: "brokerctl streams offsets clicks",
	Subject: "stream", Args: AtMost(1, "one name"), Complete: completeStreams,
	Run: func(c *Call) error { return List(c, offsetColumns, OfStream(c, c.name, OffsetsIn)) },
}

// streamPosition is a stored offset or a connected consumer.
type streamPosition struct {
	stream            *adminv1.Queue
	consumer, kind    string
	next, lag, missed uint64
}

func positionsIn(q *adminv1.Queue) (list []streamPosition) {
	for _, o := range OffsetsIn(q) {
		list = append(list, streamPosition{q, o.GetName(), "stored", uint64(o.GetOffset() + 1), o.GetLag(), o.GetMissed()})
	}
	for _, r := range q.GetStream().GetReaders() {
		list = append(list, streamPosition{q, cmp.Or(r.GetGroup(), r.GetTag()), "connected", r.GetNextOffset(), r.GetLag(), 0})
	}
	return list
}

var positionColumns = output.Columns[streamPosition]{
	{Name: "consumer", Get: func(p streamPosition) any { return p.consumer }},
	{Name: "kind", Get: func(p streamPosition) any { return p.kind }},
	{Name: "next_offset", Get: func(p streamPosition) any { return p.next }},
	{Name: "lag", Get: func(p streamPosition) any { return p.lag }},
	{Name: "missed", Get: func(p streamPosition) any { return p.missed }},
}

var lagColumns = append(output.Columns[streamPosition]{
	{Name: "stream", Get: func(p streamPosition) any { return p.stream.GetName() }},
	{Name: "vhost", Get: func(p streamPosition) any { return p.stream.GetVhost() }},
}, positionColumns...)

var streamsLag = Verb{
	Use: "lag [NAME]", Short: "Show how far the consumers of one or all streams are behind",
	Columns: lagColumns.Names(),
	Long: "lag prints a line for each stored offset, whether or not its consumer is connected, and one for each\n" +
		"connected consumer. The first counts messages that are not processed, the second those not delivered.",
	Example: "brokerctl streams lag\nbrokerctl streams lag clicks --output json",
	Subject: "stream", Optional: true, Args: AtMost(1, "one name"), Complete: completeStreams, Flags: everyVHost,
	Run: inVHosts(func(c *Call, vhost string) error {
		if c.name != "" && vhost == "" {
			return Usagef("a stream and --all-vhosts are both given; use one")
		}
		if c.name != "" {
			return List(c, lagColumns, OfStream(c, c.name, positionsIn))
		}
		all := c.streamPages(&adminv1.ListQueuesRequest{Vhost: vhost, WithStreamDetails: true})
		return List(c, lagColumns, FlatMap(all, func(q *adminv1.Queue) []streamPosition {
			if q.GetStream() == nil {
				c.Warn("stream %q in virtual host %q has no leader, so its lag is unknown", q.GetName(), q.GetVhost())
			}
			return positionsIn(q)
		}))
	}),
}

// withConsumer adapts a command whose arguments are a stream and a consumer name.
func withConsumer(run func(c *Call, consumer string) error) func(*Call) error {
	return func(c *Call) error {
		if err := c.Need("NAME", "CONSUMER"); err != nil {
			return err
		}
		c.name = c.Args[0]
		return run(c, c.Args[1])
	}
}

var streamsResetOffset = Verb{
	Use: "reset-offset NAME CONSUMER", Short: "Set where a named consumer resumes",
	Long: "reset-offset stores the offset before a position, so that the consumer gets the message at that\n" +
		"position when it next subscribes. Stop the consumer first, or it will overwrite the offset." + positionHelp,
	Example: "brokerctl streams reset-offset clicks billing --to last",
	Args:    AtMost(2, "a stream and a consumer"), Complete: completeStreams,
	Flags: func(fs *pflag.FlagSet) { fs.String("to", "", "position of the consumer's next message") },
	Run: withConsumer(func(c *Call, consumer string) error {
		if !c.Changed("to") {
			return Usagef("say with --to where the consumer resumes")
		}
		r, err := c.Streams().ResetOffset(c.Ctx, &adminv1.ResetOffsetRequest{Vhost: c.VHost, Name: c.name, Consumer: consumer, To: c.Text("to")})
		if err != nil {
			return err
		}
		o := c.about(output.Member{Name: "consumer", Value: consumer}, output.Member{Name: "next_offset", Value: r.GetNextOffset()})
		return c.done(o, "consumer %q of stream %q resumes at offset %d", consumer, c.name, r.GetNextOffset())
	}),
}

var streamsDeleteOffset = Verb{
	Use: "delete-offset NAME CONSUMER", Short: "Delete the stored offset of a consumer",
	Example: "brokerctl streams delete-offset clicks billing --yes",
	Args:    AtMost(2, "a stream and a consumer"), Complete: completeStreams,
	Run: withConsumer(func(c *Call, consumer string) error {
		if err := c.confirm("Delete the offset of %q in stream %q", consumer, c.name); err != nil {
			return err
		}
		if _, err := c.Streams().DeleteOffset(c.Ctx, &adminv1.DeleteOffsetRequest{Vhost: c.VHost, Name: c.name, Consumer: consumer}); err != nil {
			return err
		}
		return c.done(c.about(output.Member{Name: "consumer", Value: consumer}), "deleted the offset of %q in stream %q", consumer, c.name)
	}),
}
