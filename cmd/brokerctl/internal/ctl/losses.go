package ctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var lossColumns = output.Columns[*adminv1.LostMessages]{
	{Name: "status", Get: func(l *adminv1.LostMessages) any { return l.GetStatus() }},
	{Name: "vhost", Get: func(l *adminv1.LostMessages) any { return l.GetVhost() }},
	{Name: "kind", Get: func(l *adminv1.LostMessages) any { return l.GetKind() }, Extra: true},
	{Name: "name", Get: func(l *adminv1.LostMessages) any { return l.GetName() }},
	{Name: "reason", Get: func(l *adminv1.LostMessages) any { return l.GetReason() }},
	{Name: "messages", Get: func(l *adminv1.LostMessages) any { return l.GetMessages() }},
	{Name: "first", Get: func(l *adminv1.LostMessages) any { return moment(l.GetFirst()) }, Extra: true},
	{Name: "last", Get: func(l *adminv1.LostMessages) any { return moment(l.GetLast()) }},
	{Name: "cause", Get: func(l *adminv1.LostMessages) any { return l.GetCause() }},
	{Name: "routing_keys", Get: func(l *adminv1.LostMessages) any { return l.GetRoutingKeys() }},
	{Name: "nearest_binding", Get: func(l *adminv1.LostMessages) any { return l.GetNearestBinding() }},
	{Name: "clients", Get: func(l *adminv1.LostMessages) any { return l.GetClients() }},
	{Name: "restorable", Get: func(l *adminv1.LostMessages) any { return l.GetRestore().GetMessages() }, Extra: true},
	{Name: "restore", Get: func(l *adminv1.LostMessages) any { return l.GetRestore().GetCommand() }, Extra: true},
	{Name: "restore_note", Get: func(l *adminv1.LostMessages) any { return l.GetRestoreNote() }, Extra: true},
	{Name: "uncounted", Get: func(l *adminv1.LostMessages) any { return l.GetUncounted() }, Extra: true},
}

var LossesCommand = Verb{
	Use: "losses", Short: "Show the messages that reached neither a consumer nor a dead-letter queue, and why",
	Columns: lossColumns.Names(),
	Long: "losses covers all virtual hosts or that of --vhost, and deleted queues too. Only unexpected losses give warnings.\n" +
		"Below the table, each loss has the command that brings its messages back, or the reason why there is none.\n" +
		"If they were lost in several bursts, each of the last three also has a command of its own.",
	Example: "brokerctl losses --queue audit --since 7d",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		fs.String("since", "24h", "from this time on: a date, RFC 3339, or an age")
		fs.String("queue", "", "only this queue")
		fs.String("exchange", "", "only this exchange; amq.default is the default exchange")
	},
	Run:   func(c *Call) error { return listWithAdvice(c, lossColumns, c.losses, lossAdvice) },
	Verbs: []Verb{lossesIntend},
}

func lossAdvice(l *adminv1.LostMessages) (string, *adminv1.RestoreOffer) {
	r, note := l.GetRestore(), l.GetRestoreNote()
	switch {
	case r == nil && (note == "" || l.GetStatus() == "restored"): // a node before 0.6.0 has no note
		return "", nil
	case r == nil:
		return lossTitle(l) + ": no restore: " + note, nil
	case note != "":
		note = " (" + note + ")"
	}
	if l.GetReason() == "unroutable" {
		note += ", once a queue is bound for them"
	}
	return fmt.Sprintf("%s: to bring back %d%s:", lossTitle(l), r.GetMessages(), note), r
}

// lossTitle tells which row an advice is for, and when a longer loss began.
func lossTitle(l *adminv1.LostMessages) string {
	if l.GetVhost() == "" { // the cause names it
		return fmt.Sprintf("%q, %d %s (%s)", l.GetName(), l.GetMessages(), l.GetReason(), l.GetCause())
	}
	if l.GetUncounted() {
		return fmt.Sprintf("%q in %q, %s", l.GetName(), l.GetVhost(), l.GetReason())
	}
	text := fmt.Sprintf("%q in %q, %d %s", l.GetName(), l.GetVhost(), l.GetMessages(), l.GetReason())
	if l.GetLast().AsTime().Sub(l.GetFirst().AsTime()) > time.Second {
		text += " since " + moment(l.GetFirst()).Format(time.RFC3339)
	}
	if l.GetRestore() == nil && l.GetKind() == "queue" { // only an offer tells a stream from a queue
		return text
	}
	return cmp.Or(l.GetRestore().GetRequest().GetKind(), l.GetKind()) + " " + text
}

func (c *Call) losses(string) (p Page[*adminv1.LostMessages], _ error) {
	since, err := c.pastTime("since")
	if err != nil {
		return p, err
	}
	r, err := adminv1.NewLossServiceClient(c.conn).ListLosses(c.Ctx,
		&adminv1.ListLossesRequest{Vhost: c.ChosenVHost(), Queue: c.Text("queue"), Exchange: c.Text("exchange"), Since: since})
	if r.GetTruncated() {
		c.Warn("there are more losses; choose a --vhost or --queue, or a later --since")
	}
	c.warnOfGaps(r.GetGaps())
	p.Items = r.GetLosses()
	return p, err
}

var lossesIntend = Verb{
	Use: "intend", Short: "Mark the losses of a queue or an exchange as intended, so that they give no warning",
	Example: "brokerctl losses intend --queue 'prices.*' --reason overflow",
	Flags: func(fs *pflag.FlagSet) {
		fs.String("queue", "", "the queue; a final * stands for any ending")
		fs.String("exchange", "", "the exchange, likewise")
		fs.String("reason", "", "only losses with this reason")
		fs.Bool("past", false, "only the losses until now")
		fs.Bool("off", false, "remove the mark that the other flags have set")
	},
	Run: func(c *Call) error {
		if (c.Text("queue") == "") == (c.Text("exchange") == "") {
			return Usagef("give either --queue or --exchange")
		}
		var name []string
		intent := map[string]any{}
		for _, flag := range []string{"queue", "exchange", "reason"} {
			if v := c.Text(flag); v != "" {
				intent[flag], name = v, append(name, flag+"="+v)
			}
		}
		if c.Bool("past") {
			intent["until"], name = time.Now().UTC(), append(name, "past")
		}
		value, err := json.Marshal(intent)
		p, did := &adminv1.Parameter{Vhost: c.VHost, Component: "intended-loss", Name: strings.Join(name, ","), Value: string(value)}, "set"
		if c.Bool("off") {
			did, err = "removed", c.DeleteParameter(p)
		} else if err == nil {
			_, err = c.PutParameter(p)
		}
		if err != nil {
			return err
		}
		return c.done(ParameterColumns.Object(p), "%s the mark %q in virtual host %q", did, p.Name, p.Vhost)
	},
}

var queuesBooks = Verb{
	Use: "books NAME", Short: "Show how many messages have entered a queue, how many are there, and how the others have left",
	Example: "brokerctl queues books orders",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Run: func(c *Call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := adminv1.NewLossServiceClient(c.conn).GetBooks(c.Ctx, &adminv1.GetBooksRequest{Vhost: c.VHost, Name: c.name})
			o := output.Object{{Name: "since", Value: moment(r.GetSince())}, {Name: "entered", Value: r.GetEntered()}, {Name: "present", Value: r.GetPresent()}}
			for _, how := range slices.Sorted(maps.Keys(r.GetLeft())) {
				o = append(o, output.Member{Name: how, Value: r.GetLeft()[how]})
			}
			return o, err
		})
	},
}
