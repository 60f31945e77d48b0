package main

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

func offsetsIn(q *adminv1.Queue) []*adminv1.StoredOffset { return q.GetStream().GetOffsets() }

var streamsOffsets = verb{
	use: "offsets NAME", short: "List the offsets that a stream stores for its consumers",
	columns: offsetColumns.Names(),
	long: "offsets lists the last offset that each named consumer has processed. lag counts the messages after\n" +
		"it that are in the stream, and missed those that have been deleted.",
	example: "brokerctl streams offsets clicks",
	subject: "stream", args: atMost(1, "one name"), complete: completeStreams,
	run: func(c *call) error { return list(c, offsetColumns, ofStream(c, c.name, offsetsIn)) },
}

// streamPosition is a stored offset or a connected consumer.
type streamPosition struct {
	stream            *adminv1.Queue
	consumer, kind    string
	next, lag, missed uint64
}

func positionsIn(q *adminv1.Queue) (list []streamPosition) {
	for _, o := range offsetsIn(q) {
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

var streamsLag = verb{
	use: "lag [NAME]", short: "Show how far the consumers of one or all streams are behind",
	columns: lagColumns.Names(),
	long: "lag prints a line for each stored offset, whether or not its consumer is connected, and one for each\n" +
		"connected consumer. The first counts messages that are not processed, the second those not delivered.",
	example: "brokerctl streams lag\nbrokerctl streams lag clicks --output json",
	subject: "stream", optional: true, args: atMost(1, "one name"), complete: completeStreams, flags: everyVHost,
	run: inVHosts(func(c *call, vhost string) error {
		if c.name != "" && vhost == "" {
			return usagef("a stream and --all-vhosts are both given; use one")
		}
		if c.name != "" {
			return list(c, lagColumns, ofStream(c, c.name, positionsIn))
		}
		all := c.streamPages(&adminv1.ListQueuesRequest{Vhost: vhost, WithStreamDetails: true})
		return list(c, lagColumns, flatMap(all, func(q *adminv1.Queue) []streamPosition {
			if q.GetStream() == nil {
				c.warn("stream %q in virtual host %q has no leader, so its lag is unknown", q.GetName(), q.GetVhost())
			}
			return positionsIn(q)
		}))
	}),
}

// withConsumer adapts a command whose arguments are a stream and a consumer name.
func withConsumer(run func(c *call, consumer string) error) func(*call) error {
	return func(c *call) error {
		if err := c.need("NAME", "CONSUMER"); err != nil {
			return err
		}
		c.name = c.args[0]
		return run(c, c.args[1])
	}
}

var streamsResetOffset = verb{
	use: "reset-offset NAME CONSUMER", short: "Set where a named consumer resumes",
	long: "reset-offset stores the offset before a position, so that the consumer gets the message at that\n" +
		"position when it next subscribes. Stop the consumer first, or it will overwrite the offset." + positionHelp,
	example: "brokerctl streams reset-offset clicks billing --to last",
	args:    atMost(2, "a stream and a consumer"), complete: completeStreams,
	flags: func(fs *pflag.FlagSet) { fs.String("to", "", "position of the consumer's next message") },
	run: withConsumer(func(c *call, consumer string) error {
		if !c.changed("to") {
			return usagef("say with --to where the consumer resumes")
		}
		r, err := c.streams().ResetOffset(c.ctx, &adminv1.ResetOffsetRequest{Vhost: c.vhost, Name: c.name, Consumer: consumer, To: c.text("to")})
		if err != nil {
			return err
		}
		o := c.about(output.Member{Name: "consumer", Value: consumer}, output.Member{Name: "next_offset", Value: r.GetNextOffset()})
		return c.done(o, "consumer %q of stream %q resumes at offset %d", consumer, c.name, r.GetNextOffset())
	}),
}

var streamsDeleteOffset = verb{
	use: "delete-offset NAME CONSUMER", short: "Delete the stored offset of a consumer",
	example: "brokerctl streams delete-offset clicks billing --yes",
	args:    atMost(2, "a stream and a consumer"), complete: completeStreams,
	run: withConsumer(func(c *call, consumer string) error {
		if err := c.confirm("Delete the offset of %q in stream %q", consumer, c.name); err != nil {
			return err
		}
		if _, err := c.streams().DeleteOffset(c.ctx, &adminv1.DeleteOffsetRequest{Vhost: c.vhost, Name: c.name, Consumer: consumer}); err != nil {
			return err
		}
		return c.done(c.about(output.Member{Name: "consumer", Value: consumer}), "deleted the offset of %q in stream %q", consumer, c.name)
	}),
}
