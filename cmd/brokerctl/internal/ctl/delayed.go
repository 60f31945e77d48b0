package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var DelayedCommand = noun("delayed", "", "Messages that wait for a retry in a queue, or for their time in an exchange",
	delayedCount, delayedList, delayedCancel, delayedRelease)

const delayedSubject = "queue or exchange"

func delayedFlags(fs *pflag.FlagSet) {
	fs.Bool("exchange", false, "NAME is an exchange of the type x-delayed-message, not a queue")
}

func delayedChoiceFlags(fs *pflag.FlagSet) {
	delayedFlags(fs)
	choiceFlags(fs)
}

func (c *Call) listDelayed(r *adminv1.ListDelayedMessagesRequest) (*adminv1.ListDelayedMessagesResponse, error) {
	r.Vhost, r.Name, r.Exchange = c.VHost, c.name, c.Bool("exchange")
	return c.Queues().ListDelayedMessages(c.Ctx, r)
}

func (c *Call) findDelayed(f *adminv1.MessageFilter, from *uint64) ([]*adminv1.Message, *uint64, error) {
	found, err := c.listDelayed(&adminv1.ListDelayedMessagesRequest{Filter: f, Offset: from, Count: 2, BodyBytes: 1})
	if err != nil {
		return nil, nil, err
	}
	return found.Messages, found.NextOffset, nil
}

var delayedCount = Verb{
	Use: "count NAME", Short: "Count delayed messages", Example: "brokerctl delayed count --exchange reminders",
	Subject: delayedSubject, Args: AtMost(1, "one name"), Flags: delayedFlags,
	Run: func(c *Call) error {
		r, err := c.listDelayed(&adminv1.ListDelayedMessagesRequest{Count: 1, BodyBytes: 1})
		if err != nil {
			return err
		}
		return c.done(append(c.about(), output.Member{Name: "messages", Value: r.GetTotal()}), "%d", r.GetTotal())
	},
}

var delayedColumns = output.Columns[*adminv1.Message]{
	{Name: "ref", Get: func(m *adminv1.Message) any { return m.GetRef() }},
	{Name: "due", Get: func(m *adminv1.Message) any { return moment(m.GetDue()) }},
	{Name: "routing_key", Get: func(m *adminv1.Message) any { return m.GetRoutingKey() }},
	{Name: "message_id", Get: func(m *adminv1.Message) any { return m.GetProperties().GetMessageId() }},
	{Name: "delivery_count", Get: func(m *adminv1.Message) any { return m.GetDeliveryCount() }, Extra: true},
	{Name: "properties", Get: func(m *adminv1.Message) any { return propertiesObject(m.GetProperties()) }, Extra: true},
	{Name: "body_size", Get: func(m *adminv1.Message) any { return m.GetBodySize() }, Extra: true},
	{Name: "body_encoding", Get: func(m *adminv1.Message) any { return bodyEncoding(m.GetBody()) }, Extra: true},
	{Name: "body", Get: func(m *adminv1.Message) any { return bodyText(m.GetBody()) }},
}

var delayedList = Verb{
	Use: "list NAME", Aliases: []string{"ls"}, Short: "Show delayed messages, in the order in which they are stored",
	Columns: delayedColumns.Names(), Example: "brokerctl delayed list --exchange reminders --columns message_id,body",
	Subject: delayedSubject, Args: AtMost(1, "one name"),
	Flags: func(fs *pflag.FlagSet) {
		delayedFlags(fs)
		fs.Uint64("from", 0, "where the last list said to go on")
		fs.Uint64("count", 100, "most messages to show, at most 1000")
		messageFilterFlags(fs, true)
	},
	Run: func(c *Call) (err error) {
		r := &adminv1.ListDelayedMessagesRequest{Offset: optional(c, "from", c.Number)}
		if r.Filter, err = c.messageFilter(); err != nil {
			return err
		}
		if r.Count, err = c.Bounded("count", 1000); err != nil {
			return err
		}
		found, err := c.listDelayed(r)
		if err != nil {
			return err
		}
		if found.NextOffset != nil {
			defer c.Warn("%d messages are delayed; go on with --from %d", found.GetTotal(), found.GetNextOffset())
		}
		return printRows(c, c.Out, delayedColumns, found.GetMessages(), c.width())
	},
}

var delayedCancel = Verb{
	Use: "cancel NAME", Short: "Delete one delayed message", Example: "brokerctl delayed cancel --exchange reminders --message-id order-17 --yes",
	Subject: delayedSubject, Args: AtMost(1, "one name"), Flags: delayedChoiceFlags,
	Question: "Delete this delayed message of %[1]q in virtual host %[2]q",
	Run:      func(c *Call) error { return c.deleteMessage(c.findDelayed) },
}

var delayedRelease = Verb{
	Use: "release NAME", Short: "Make one delayed message due now", Example: "brokerctl delayed release --exchange reminders --message-id order-17",
	Subject: delayedSubject, Args: AtMost(1, "one name"), Flags: delayedChoiceFlags,
	Run: func(c *Call) error {
		ref, err := c.choose(c.findDelayed)
		if err != nil {
			return err
		}
		if _, err := c.Queues().ReleaseMessage(c.Ctx, &adminv1.ReleaseMessageRequest{Vhost: c.VHost, Name: c.name, Exchange: c.Bool("exchange"), Ref: ref}); err != nil {
			return err
		}
		return c.done(c.aboutMessage(ref), "released the message in %q", c.name)
	},
}
