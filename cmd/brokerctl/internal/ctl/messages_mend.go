package ctl

import (
	"slices"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var MessagesCommand = noun("messages", "message", "Single messages", messagesHistory, messagesDelete, messagesMove, messagesEdit)

var peekColumns = slices.Concat(MessageColumns, output.Columns[*adminv1.Message]{
	{Name: "ref", Get: func(m *adminv1.Message) any { return m.GetRef() }, Extra: true},
})

const choiceHelp = "Name the message by an id that only it has, or by the ref from \"queues peek NAME --columns ref,body\". The other messages\n" +
	"keep their order, flags and delivery counts. A message that a consumer holds cannot be changed."

func choiceFlags(fs *pflag.FlagSet) {
	fs.String("ref", "", "the only message with this ref")
	fs.String("message-id", "", "the only message with this message_id")
	fs.String("correlation-id", "", "the only message with this correlation_id")
}

// A finder returns up to two messages that pass a filter, from an offset on, and where to go on.
type finder func(f *adminv1.MessageFilter, from *uint64) (_ []*adminv1.Message, next *uint64, _ error)

func (c *Call) findReady(f *adminv1.MessageFilter, from *uint64) ([]*adminv1.Message, *uint64, error) {
	r := &adminv1.PeekMessagesRequest{Vhost: c.VHost, Name: c.name, Filter: f, Count: 2, BodyBytes: 1}
	if from != nil {
		r.From, r.Offset = adminv1.PeekFrom_PEEK_FROM_OFFSET, *from
	}
	found, err := c.Queues().PeekMessages(c.Ctx, r)
	if err != nil || found.GetEnd() {
		return found.GetMessages(), nil, err
	}
	return found.Messages, &found.NextOffset, nil
}

// choose returns the ref of the one message that choiceFlags name.
func (c *Call) choose(finders ...finder) (ref string, _ error) {
	f := &adminv1.MessageFilter{MessageId: c.Text("message-id"), CorrelationId: c.Text("correlation-id")}
	if ref = c.Text("ref"); (ref == "") == (f.MessageId+f.CorrelationId == "") {
		return "", Usagef("name the message either by --ref, or by --message-id or --correlation-id")
	} else if ref != "" {
		return ref, nil
	}
	var refs []string
	for _, find := range finders {
		for from, more := (*uint64)(nil), true; more; more = from != nil {
			found, next, err := find(f, from)
			if from = next; err != nil {
				return "", err
			}
			for _, m := range found {
				refs = slices.Compact(append(refs, m.GetRef())) // a delayed one may have become ready
			}
			if len(refs) > 1 {
				return "", client.Problemf(ExitFailure, "several messages have that id, so nothing was done: choose one, such as --ref %s or --ref %s", refs[0], refs[1])
			}
		}
	}
	if len(refs) == 0 {
		return "", status.Errorf(codes.NotFound, "no message with that id waits in '%s'", c.name)
	}
	return refs[0], nil
}

func (c *Call) aboutMessage(ref string) output.Object {
	return append(c.about(), output.Member{Name: "ref", Value: ref})
}

var messagesDelete = Verb{
	Use: "delete QUEUE", Aliases: []string{"rm"}, Short: "Delete one message of a queue",
	Long:    "delete removes one ready or delayed message, and does not dead-letter it.\n" + choiceHelp,
	Example: "brokerctl messages delete orders --message-id order-17 --yes",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues, Flags: choiceFlags,
	Question: "Delete this message of queue %[1]q in virtual host %[2]q",
	Run:      func(c *Call) error { return c.deleteMessage(c.findDelayed, c.findReady) },
}

func (c *Call) deleteMessage(finders ...finder) error {
	ref, err := c.choose(finders...)
	if err != nil {
		return err
	}
	if _, err := c.Queues().DeleteMessage(c.Ctx, &adminv1.DeleteMessageRequest{Vhost: c.VHost, Name: c.name, Exchange: c.Bool("exchange"), Ref: ref}); err != nil {
		return err
	}
	return c.done(c.aboutMessage(ref), "deleted the message from %q", c.name)
}

func moveFlags(fs *pflag.FlagSet) {
	choiceFlags(fs)
	fs.String("to", "", "the queue that gets the message")
	fs.Bool("back", false, "send a dead letter back to the queue that it came from")
}

var messagesMove = Verb{
	Use: "move QUEUE", Short: "Move one message to the end of a queue",
	Long: "move deletes the original only after the target has confirmed the copy, and refuses a full target. The copy keeps its exchange\n" +
		"and routing key, and loses its user_id. Its TTL and delivery count start again.\n" + choiceHelp,
	Example: "brokerctl messages move orders --message-id order-17 --to orders.dead",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues, Flags: moveFlags,
	Run: func(c *Call) error { return c.moveMessage(&adminv1.MoveMessageRequest{ToQueue: c.Text("to")}) },
}

var messagesEdit = Verb{
	Use: "edit QUEUE", Short: "Change the body or headers of one message, and send it again",
	Long:    "edit is move with changes. Without --to or --back, the message goes to the end of its own queue.\n" + choiceHelp,
	Example: "brokerctl messages edit orders --message-id order-17 --body '{\"size\":42}' --header fixed-by=ann",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		moveFlags(fs)
		fs.String("body", "", "the new body")
		fs.String("body-file", "", "file with the new body, - for standard input")
		fs.StringArray("header", nil, "header to set, k=v or k:=JSON; k:=null removes it; repeatable")
	},
	Run: func(c *Call) (err error) {
		r := &adminv1.MoveMessageRequest{ToQueue: c.Text("to")}
		if !c.Changed("to") && !c.Bool("back") {
			r.ToQueue = c.name
		}
		if r.Body, err = c.body(); err != nil {
			return err
		}
		if r.SetHeaders, err = c.headers("header"); err != nil {
			return err
		}
		if r.Body == nil && len(r.SetHeaders) == 0 {
			return Usagef("say what to change: --body, --body-file or --header")
		}
		return c.moveMessage(r)
	},
}

func (c *Call) moveMessage(r *adminv1.MoveMessageRequest) (err error) {
	if r.Vhost, r.Name = c.VHost, c.name; c.Bool("back") == (r.ToQueue != "") {
		return Usagef("say where the message goes: either --to QUEUE or --back")
	}
	if r.Ref, err = c.choose(c.findDelayed, c.findReady); err != nil {
		return err
	}
	moved, err := c.Queues().MoveMessage(c.Ctx, r)
	if err != nil {
		return err
	}
	return c.done(append(c.aboutMessage(r.Ref), output.Member{Name: "to", Value: moved.GetQueue()}), "sent the message to the end of queue %q", moved.GetQueue())
}
