package ctl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var QueuesCommand = noun("queues", "queue", "Queues and the messages in them",
	queuesList, queuesShow, queuesBooks, queuesDeclare, queuesAlter, queuesDelete, queuesPurge, queuesMove, queuesConvert,
	queuesMembers, queuesAddMember, queuesRemoveMember, queuesGrow, queuesShrink, queuesTransferLeadership, queuesRecover,
	queuesGroups, queuesPeek, queuesGet, queuesPublish, queuesRedrive, queuesPause, queuesResume)

var QueueColumns = append(output.Columns[*adminv1.Queue]{
	{Name: "name", Get: func(q *adminv1.Queue) any { return q.GetName() }},
	{Name: "vhost", Get: func(q *adminv1.Queue) any { return q.GetVhost() }},
	{Name: "type", Get: func(q *adminv1.Queue) any { return cmp.Or(q.GetType(), "classic") }},
	{Name: "durable", Get: func(q *adminv1.Queue) any { return q.GetDurable() }},
	{Name: "auto_delete", Get: func(q *adminv1.Queue) any { return q.GetAutoDelete() }, Extra: true},
	{Name: "exclusive", Get: func(q *adminv1.Queue) any { return q.GetExclusive() }, Extra: true},
	{Name: "messages", Get: func(q *adminv1.Queue) any { return knownStat(q, queueMessages(q)) }},
	{Name: "messages_ready", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMessagesReady()) }},
	{Name: "messages_unacknowledged", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMessagesUnacknowledged()) }},
	{Name: "messages_delayed", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMessagesDelayed()) }, Extra: true},
	{Name: "messages_dlx", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMessagesDlx()) }, Extra: true},
	{Name: "consumers", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetConsumers()) }},
	{Name: "state", Get: queueState},
	{Name: "leader", Get: func(q *adminv1.Queue) any { return q.GetLeader() }},
	{Name: "members", Get: func(q *adminv1.Queue) any { return q.GetMembers() }, Extra: true},
	{Name: "online", Get: func(q *adminv1.Queue) any { return q.GetOnline() }, Extra: true},
	{Name: "memory", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMemoryBytes()) }, Extra: true},
	{Name: "policy", Get: func(q *adminv1.Queue) any { return q.GetPolicy() }, Extra: true},
	{Name: "operator_policy", Get: func(q *adminv1.Queue) any { return q.GetOperatorPolicy() }, Extra: true},
	{Name: "arguments", Get: func(q *adminv1.Queue) any { return client.PlainTable(q.GetArguments()) }, Extra: true},
	{Name: "message_bytes", Get: func(q *adminv1.Queue) any {
		return knownStat(q, q.GetMessageBytesReady()+q.GetMessageBytesUnacknowledged())
	}, Extra: true},
	{Name: "message_bytes_ready", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMessageBytesReady()) }, Extra: true},
	{Name: "message_bytes_unacknowledged", Get: func(q *adminv1.Queue) any { return knownStat(q, q.GetMessageBytesUnacknowledged()) }, Extra: true},
	{Name: "exclusive_consumer_tag", Get: func(q *adminv1.Queue) any { return q.GetExclusiveConsumerTag() }, Extra: true},
	{Name: "single_active_consumer_tag", Get: func(q *adminv1.Queue) any { return q.GetSingleActiveConsumerTag() }, Extra: true},
	{Name: "oldest_message_ms", Get: func(q *adminv1.Queue) any { return rounded(cmp.Or(q.GetWaits(), &adminv1.QueueWaits{}).OldestMs) }, Extra: true},
	{Name: "wait_ms", Get: func(q *adminv1.Queue) any { return rounded(cmp.Or(q.GetTrend(), &adminv1.QueueTrend{}).WaitMs) }, Extra: true},
	{Name: "idle_since", Get: func(q *adminv1.Queue) any { return moment(q.GetIdleSince()) }, Extra: true},
	{Name: "id", Get: func(q *adminv1.Queue) any { return q.GetId() }, Extra: true},
	{Name: "pinned_leader", Get: func(q *adminv1.Queue) any { return q.GetPinnedLeader() }, Extra: true},
	{Name: "pinned_members", Get: func(q *adminv1.Queue) any { return q.GetPinnedMembers() }, Extra: true},
}, messageRates[*adminv1.Queue]()...)

func queueMessages(q *adminv1.Queue) uint64 {
	return q.GetMessagesReady() + q.GetMessagesUnacknowledged() + q.GetMessagesDelayed() + q.GetMessagesDlx()
}

// knownStat returns n, or nil if the queue's node is down, so that it does not look empty.
func knownStat(q *adminv1.Queue, n uint64) any {
	if q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN {
		return nil
	}
	return n
}

func (c *Call) Queues() adminv1.QueueServiceClient { return adminv1.NewQueueServiceClient(c.conn) }

func needsContents(column string) bool {
	return strings.HasPrefix(column, "message_bytes") || strings.HasSuffix(column, "_ram") ||
		column == "messages_persistent" || column == "head_message_timestamp"
}

// QueuePages asks for byte counts only if they are shown, because counting disturbs the queues.
func (c *Call) QueuePages(request *adminv1.ListQueuesRequest) Fetcher[*adminv1.Queue] {
	return func(token string) (Page[*adminv1.Queue], error) {
		request.CountBytes = len(c.Columns) == 0 && (c.Format == output.JSON || c.Format == output.YAML) ||
			slices.ContainsFunc(c.Columns, needsContents) || needsContents(c.sortColumn())
		request.WithPolicyDefinition = slices.Contains(c.Columns, PolicyDefinitionColumn)
		return pages(c, c.Queues().ListQueues, request, (*adminv1.ListQueuesResponse).GetQueues)(token)
	}
}

var queuesList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List queues with their stats",
	Columns: withOwner(QueueColumns).Names(),
	Example: "brokerctl queues list\n" +
		"brokerctl queues list --all-vhosts --with-messages --columns vhost,name,messages\n" +
		"brokerctl queues list --regex '^orders' --output json",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.String("node", "", "only those that this node leads (name or id)")
		fs.Bool("with-messages", false, "only those that hold messages")
	},
	Run: inVHosts(func(c *Call, vhost string) error {
		return List(c, withOwner(QueueColumns), c.QueuePages(&adminv1.ListQueuesRequest{Vhost: vhost, NamePrefix: c.Text("prefix"),
			NameRegex: c.Text("regex"), Node: c.Text("node"), WithMessages: c.Bool("with-messages")}))
	}),
}

var departureColumns = output.Columns[*adminv1.ConsumerDeparture]{
	{Name: "last", Get: func(x *adminv1.ConsumerDeparture) any { return moment(x.GetSeries().GetLast()) }},
	{Name: "reason", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetReason() }},
	{Name: "count", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetSeries().GetCount() }},
	{Name: "unacknowledged", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetMessagesUnacknowledged() }},
	{Name: "user", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetUser() }},
	{Name: "host", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetHost() }},
	{Name: "client_name", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetClientName() }},
	{Name: "detail", Get: func(x *adminv1.ConsumerDeparture) any { return x.GetDetail() }},
}

var queuesShow = Verb{
	Use: "show NAME", Aliases: []string{"get-info", "describe"}, Short: "Show a queue, its settings and where they come from",
	Example: "brokerctl queues show orders\nbrokerctl queues show --name orders --output yaml",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Run: func(c *Call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := c.Queues().GetQueue(c.Ctx, &adminv1.GetQueueRequest{Vhost: c.VHost, Name: c.name})
			if err != nil {
				return nil, err
			}
			left, err := adminv1.NewConsumerServiceClient(c.conn).ListConsumers(c.Ctx,
				&adminv1.ListConsumersRequest{Vhost: c.VHost, Queue: c.name, Departures: true})
			o := QueueColumns.Object(r.GetQueue())
			o = append(o, output.Member{Name: "bindings", Value: r.GetBindings()},
				output.Member{Name: "settings", Value: effectiveColumns.Objects(r.GetSettings())},
				output.Member{Name: "departures", Value: departureColumns.Objects(left.GetDepartures())})
			if err != nil {
				return nil, err
			}
			return c.withFormer(andOwner(o, r.GetQueue()), false)
		})
	},
}

var queuesDeclare = Verb{
	Use: "declare NAME", Aliases: []string{"create"}, Short: "Create a queue, or check that the existing one has the same properties",
	Long: "declare creates a queue, or checks that the existing one has the same properties. A new queue is durable\n" +
		"unless you pass --durable=false. The durability of an existing one is checked only if you pass --durable.",
	Example: "brokerctl queues declare orders\n" +
		"brokerctl queues declare jobs --argument x-max-length=100000 --argument x-overflow=reject-publish\n" +
		"brokerctl queues declare --name priorities --type classic --argument x-max-priority:=5",
	Subject: "queue", Args: AtMost(1, "one name"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("type", "", "classic, quorum or stream (default: the virtual host's default type)")
		fs.Bool("durable", true, "survive a restart, with its persistent messages")
		fs.Bool("auto-delete", false, "delete it when its last consumer leaves")
		fs.String("leader", "", "name or id of the node to lead it (default: chosen by the cluster)")
		argumentFlag(fs)
	},
	Run: func(c *Call) error {
		arguments, err := c.arguments(definitions.Queues)
		if err != nil {
			return err
		}
		created, err := c.declare(func(durable bool) (bool, error) {
			r, err := c.Queues().DeclareQueue(c.Ctx, &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: c.VHost, Name: c.name,
				Type: c.Text("type"), Durable: durable, AutoDelete: c.Bool("auto-delete"), Leader: c.Text("leader"),
				Arguments: arguments}})
			return r.GetCreated(), err
		}, func() (bool, error) {
			r, err := c.Queues().GetQueue(c.Ctx, &adminv1.GetQueueRequest{Vhost: c.VHost, Name: c.name})
			return r.GetQueue().GetDurable(), err
		})
		if err != nil {
			return err
		}
		return c.declared("queue", c.name, created)
	},
}

// declare declares a durable object. Without --durable it also accepts an existing transient one.
func (c *Call) declare(declare func(durable bool) (created bool, err error), existing func() (durable bool, err error)) (created bool, err error) {
	created, err = declare(c.Bool("durable"))
	if err == nil || c.Changed("durable") {
		return created, err
	}
	if durable, missing := existing(); missing != nil || durable {
		return false, err
	}
	return declare(false)
}

// declared says whether something in the virtual host is new.
func (c *Call) declared(noun, name string, created bool) error {
	o := output.Object{{Name: "name", Value: name}, {Name: "vhost", Value: c.VHost}, {Name: "created", Value: created}}
	if created {
		return c.done(o, "declared %s %q in virtual host %q", noun, name, c.VHost)
	}
	return c.done(o, "%s %q is there already in virtual host %q", noun, name, c.VHost)
}

func argumentFlag(fs *pflag.FlagSet) {
	fs.StringArray("argument", nil, "argument k=v, repeatable; numbers and booleans are detected, k:=JSON sets the type")
}

var queuesDelete = Verb{
	Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a queue with its messages",
	Example: "brokerctl queues delete orders --if-empty --yes\nbrokerctl queues delete --name orders --yes",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("if-unused", false, "only if it has no consumers")
		fs.Bool("if-empty", false, "only if it holds no ready messages")
		foreverFlag(fs)
	},
	Removes:  "queue",
	Question: "Delete queue %[1]q in virtual host %[2]q with its messages",
	Run: func(c *Call) error {
		r, err := c.Queues().DeleteQueue(c.Ctx, &adminv1.DeleteQueueRequest{Vhost: c.VHost, Name: c.name, IfUnused: c.Bool("if-unused"),
			IfEmpty: c.Bool("if-empty"), Forever: c.Bool("forever")})
		if err != nil {
			return err
		}
		messages := r.GetMessages()
		defer c.offerUndo(r.GetKeptKind(), "deleted", r.GetKeptSince())
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "messages", Value: messages}},
			"deleted queue %q in virtual host %q with %d messages", c.name, c.VHost, messages)
	},
}

func (c *Call) DeleteQueue(name string, ifUnused, ifEmpty bool) (messages uint64, _ error) {
	r, err := c.Queues().DeleteQueue(c.Ctx, &adminv1.DeleteQueueRequest{Vhost: c.VHost, Name: name, IfUnused: ifUnused, IfEmpty: ifEmpty})
	return r.GetMessages(), err
}

var queuesPurge = Verb{
	Use: "purge NAME", Short: "Remove all ready messages of a queue",
	Example: "brokerctl queues purge orders --yes",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Removes:  "contents",
	Question: "Remove all ready messages of queue %[1]q in virtual host %[2]q",
	Flags:    foreverFlag,
	Run: func(c *Call) error {
		r, err := c.Queues().PurgeQueue(c.Ctx, &adminv1.PurgeQueueRequest{Vhost: c.VHost, Name: c.name, Forever: c.Bool("forever")})
		if err != nil {
			return err
		}
		messages := r.GetMessages()
		defer c.offerUndo("queue", "purged", r.GetKeptSince())
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "messages", Value: messages}},
			"removed %d messages of queue %q in virtual host %q", messages, c.name, c.VHost)
	},
}

func (c *Call) PurgeQueue(name string) (messages uint64, _ error) {
	r, err := c.Queues().PurgeQueue(c.Ctx, &adminv1.PurgeQueueRequest{Vhost: c.VHost, Name: name})
	return r.GetMessages(), err
}

var queuesMove = Verb{
	Use: "move NAME NODE", Short: "Make another node the leader of a queue",
	Long: "move transfers a queue with its messages and consumers to another node, and returns when the messages are\n" +
		"copied. Clients can keep using the queue.",
	Example: "brokerctl queues move orders node2\nbrokerctl queues move --name orders --to node2",
	Subject: "queue", Args: AtMost(2, "a name and a node"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("to", "", "name or id of the node to lead it (or as the second argument)")
	},
	Run: func(c *Call) error {
		to := c.Arg(1, c.Text("to"))
		if flag := c.Text("to"); flag != "" && flag != to {
			return Usagef("the node is given twice: %q and --to %q", to, flag)
		}
		if to == "" {
			return Usagef("name the queue's new leader: %s NAME NODE", c.Cmd.CommandPath())
		}
		stop := c.followMove(c.name)
		_, err := c.Queues().MoveQueue(c.Long(), &adminv1.MoveQueueRequest{Vhost: c.VHost, Name: c.name, Node: to})
		stop()
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "leader", Value: to}},
			"queue %q in virtual host %q is led by %s now", c.name, c.VHost, to)
	},
}

var queuesConvert = Verb{
	Use: "convert NAME", Short: "Convert a queue between classic and quorum",
	Long: "convert turns a classic queue into a quorum queue, or back, and keeps its messages. Clients can keep using the\n" +
		"queue, even if they declare it with its former type.",
	Example: "brokerctl queues convert orders --type quorum",
	Subject: "queue", Args: AtMost(1, "a name"), Complete: completeQueues,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("type", "quorum", "new type: quorum or classic")
		dryRunFlag(fs)
	},
	Run: func(c *Call) error {
		kind := c.Text("type")
		foreseen, err := c.previews().PreviewConversion(c.Ctx, &adminv1.PreviewConversionRequest{Vhost: c.VHost, Name: c.name, Type: kind})
		if c.Bool("dry-run") {
			return c.showDryRun(foreseen.GetEffects(), err)
		}
		stop := c.followMove(c.name)
		_, err = c.Queues().ConvertQueue(c.Long(), &adminv1.ConvertQueueRequest{Vhost: c.VHost, Name: c.name, Type: kind})
		stop()
		if err != nil {
			return err
		}
		c.tellEffects(foreseen.GetEffects(), false)
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "type", Value: kind}},
			"queue %q in virtual host %q is a %s queue now", c.name, c.VHost, kind)
	},
}

// followMove shows the progress of a queue's move or conversion until stop is called.
func (c *Call) followMove(name string) (stop func()) {
	bar := c.progress("messages copied")
	bar.logged = true
	return bar.during(func(int) {
		r, err := c.Queues().GetQueue(c.Ctx, &adminv1.GetQueueRequest{Vhost: c.VHost, Name: name})
		if q := r.GetQueue(); err == nil && (q.GetMovingTo() != "" || q.GetMessagesCopied() > 0) {
			there := q.GetMessagesReady() + q.GetMessagesUnacknowledged()
			bar.at(min(q.GetMessagesCopied(), there), there)
		}
	})
}

// PolicyDefinitionColumn holds a queue's policy settings, which a node sends only on request.
const PolicyDefinitionColumn = "effective_policy_definition"
