package api

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// fetched is the page size for calls to the admin API.
const fetched = paging.MaxSize

func (c *call) policies(vhost string) *policy.Set { return c.api.Broker.Policies(vhost) }

func (c *call) showListedQueue(q *adminv1.Queue, only *columns) *object {
	if c.query.Get("disable_stats") == "true" {
		return c.showQueueBriefly(q, only)
	}
	return c.showQueue(q, nil, only)
}

// listUserQueues lists the queues that a user has declared, as far as the caller sees them.
func listUserQueues(c *call) (any, error) {
	return answerList(c, list[*adminv1.Queue]{name: (*adminv1.Queue).GetName, show: c.showListedQueue, all: func() ([]*adminv1.Queue, error) {
		all, err := c.queues()
		return slices.DeleteFunc(all, func(q *adminv1.Queue) bool {
			def := c.state().Queue(q.GetVhost(), q.GetName())
			return def == nil || def.Creator != c.params["user"]
		}), err
	}})
}

func listQueues(c *call) (any, error) {
	return answerList(c, list[*adminv1.Queue]{
		all:  c.queues,
		name: (*adminv1.Queue).GetName,
		show: c.showListedQueue,
		part: c.queuesPart, orders: admin.OrdersQueues, far: true, named: c.oneVHost(),
		total: func() (n int, _ error) {
			for vhost := range c.vhosts() {
				n += c.api.Broker.VHostUsage(vhost).Queues
			}
			return n, nil
		},
	})
}

// listDetailedQueues lists all queues, unless the user sees a vhost named "detailed".
func listDetailedQueues(c *call) (any, error) {
	if name := "detailed"; c.state().VHost(name) != nil && c.sees(name) {
		c.params["vhost"] = name
	}
	return listQueues(c)
}

// countsBytes reports whether the client wants fields that require querying each queue.
func (c *call) countsBytes() bool {
	wanted := c.query.Get("columns") + c.query.Get("sort")
	return !c.query.Has("columns") && c.query.Get("disable_stats") != "true" || strings.Contains(wanted, "message_bytes") ||
		strings.Contains(wanted, "_ram") || strings.Contains(wanted, "persistent") || strings.Contains(wanted, "_high") ||
		strings.Contains(wanted, "_normal") || strings.Contains(wanted, "_returned") || strings.Contains(wanted, "_priority") || strings.Contains(wanted, "_delayed_at") ||
		strings.Contains(wanted, "_paged_out") || strings.Contains(wanted, "head_message")
}

// queues returns the queues of the virtual host of the path, or all that the user sees.
func (c *call) queues() (all []*adminv1.Queue, err error) {
	for vhost := range c.scopes() {
		some, err := paging.All(c.ctx(), adminv1.NewQueueServiceClient(c.api.observer).ListQueues,
			&adminv1.ListQueuesRequest{Vhost: vhost, CountBytes: c.countsBytes()}, (*adminv1.ListQueuesResponse).GetQueues)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func (c *call) queuesPart(s selection) (items []*adminv1.Queue, matching int, err error) {
	r, err := adminv1.NewQueueServiceClient(c.viewer()).ListQueues(c.ctx(), &adminv1.ListQueuesRequest{PageSize: uint32(s.size), Offset: uint32(s.skip),
		Vhost: c.params["vhost"], NameRegex: s.expr, OrderBy: s.by, Descending: s.descending, CountBytes: c.countsBytes()})
	return r.GetQueues(), int(r.GetTotalSize()), err
}

var queueStates = map[adminv1.QueueState]string{
	adminv1.QueueState_QUEUE_STATE_RUNNING: "running",
	adminv1.QueueState_QUEUE_STATE_DOWN:    "down",
}

// hasStats reports whether q's leader answered. Unknown stats are omitted, as 0 would be wrong.
func hasStats(q *adminv1.Queue) bool {
	return q != nil && q.GetState() != adminv1.QueueState_QUEUE_STATE_DOWN
}

// showDeclared adds what a queue was declared with, its state and its policies.
func (c *call) showDeclared(o *object, q *adminv1.Queue) {
	if o.only.has("arguments") {
		o.add("arguments", shown(q.GetArguments()))
	}
	o.add("auto_delete", q.GetAutoDelete())
	o.add("durable", q.GetDurable())
	o.add("exclusive", q.GetExclusive())
	o.add("internal", false)
	o.add("internal_owner", false)
	o.add("name", q.GetName())
	o.add("node", q.GetLeader())
	o.add("type", q.GetType())
	if q.GetType() == meta.TypeQuorum || q.GetType() == meta.TypeStream {
		o.add("leader", q.GetLeader())
		o.add("members", q.GetMembers())
		o.add("online", q.GetOnline())
	}
	c.showDeliveryLimit(o, q)
	o.add("vhost", q.GetVhost())
	o.add("state", queueStates[q.GetState()])
	o.addOwner(q.GetOwner())
	if q.GetPaused() {
		o.add("paused", true)
	}
	if o.only.has("policy") || o.only.has("operator_policy") || o.only.has("effective_policy_definition") {
		e := c.policies(q.GetVhost()).ForQueue(q.GetName(), q.GetType())
		o.add("policy", orNull(e.Policy))
		o.add("operator_policy", orNull(e.OperatorPolicy))
		o.add("effective_policy_definition", e.Definition())
	}
}

// showQueueBriefly omits the stats, except for message totals on request.
func (c *call) showQueueBriefly(q *adminv1.Queue, only *columns) *object {
	o := newObject(only, 12)
	c.showDeclared(o, q)
	if c.query.Get("enable_queue_totals") != "true" || !hasStats(q) {
		return o
	}
	o.add("messages", q.GetMessagesReady()+q.GetMessagesUnacknowledged()+q.GetMessagesDelayed())
	o.add("messages_ready", q.GetMessagesReady())
	o.add("messages_unacknowledged", q.GetMessagesUnacknowledged())
	return o
}

// utcMillis is how RabbitMQ writes times.
const utcMillis = "2006-01-02T15:04:05.000-07:00"

func (c *call) showQueue(q *adminv1.Queue, history histories, only *columns) *object {
	o := newObject(only, 48)
	c.showDeclared(o, q)
	c.showDiagnosis(o, q)
	if !hasStats(q) {
		return o
	}
	o.add("consumers", q.GetConsumers())
	o.add("consumer_capacity", q.GetTrend().GetConsumerCapacity())
	o.add("consumer_utilisation", q.GetTrend().GetConsumerCapacity())
	o.add("memory", q.GetMemoryBytes())
	if w := q.GetWaits(); w != nil && w.OldestMs != nil {
		o.add("oldest_message_ms", w.GetOldestMs())
	}
	var head any
	if stamp := q.GetWaits().GetHeadTimestamp(); stamp != 0 {
		head = stamp
	}
	o.add("head_message_timestamp", head)
	if t := q.GetTrend(); t != nil && t.WaitMs != nil {
		o.add("wait_ms", t.GetWaitMs())
	}
	if q.GetRates() == nil && time.Since(q.GetLastActive().AsTime()) > rates.Interval {
		idle := max(q.GetIdleSince().AsTime().UnixMilli(), q.GetLastActive().AsTime().UnixMilli(), cmp.Or(q.GetLeaderStartedMs(), c.api.began.UnixMilli()))
		o.add("idle_since", time.UnixMilli(idle).UTC().Format(utcMillis))
	}
	o.add("exclusive_consumer_tag", orNull(q.GetExclusiveConsumerTag()))
	o.add("single_active_consumer_tag", orNull(q.GetSingleActiveConsumerTag()))
	c.lengths(o, q.GetMessagesReady(), q.GetMessagesUnacknowledged(), q.GetMessagesDelayed(), q.GetRates(), history)
	c.addStats(o, traffic{n: q.GetMessages(), rates: q.GetRates(), history: history}, true)
	if s := q.GetStream(); s != nil {
		o.add("committed_offset", int64(s.GetNextOffset())-1)
		o.add("readers", obj(q.GetLeader(), q.GetConsumers())) // the leader serves all consumers
	}
	ready, unacked := q.GetMessageBytesReady(), q.GetMessageBytesUnacknowledged()
	o.add("message_bytes", ready+unacked)
	o.add("message_bytes_ready", ready)
	o.add("message_bytes_unacknowledged", unacked)
	o.add("message_bytes_persistent", q.GetMessageBytesPersistent())
	o.add("message_bytes_ram", q.GetMessageBytesInMemory())
	o.add("messages_persistent", q.GetMessagesPersistent())
	o.add("messages_ram", q.GetMessagesInMemory())
	// Delivered messages stay in memory longest.
	delivered := min(q.GetMessagesUnacknowledged(), q.GetMessagesInMemory())
	o.add("messages_unacknowledged_ram", delivered)
	o.add("messages_ready_ram", q.GetMessagesInMemory()-delivered)
	if q.GetType() == meta.TypeClassic {
		held := q.GetMessagesReady() + q.GetMessagesUnacknowledged()
		o.add("messages_paged_out", held-min(held, q.GetMessagesInMemory()))
		o.add("message_bytes_paged_out", ready+unacked-min(ready+unacked, q.GetMessageBytesInMemory()))
	}
	if at := q.GetNextDelayedMs(); at != 0 {
		o.add("next_delayed_at", at)
		o.add("last_delayed_at", q.GetLastDelayedMs())
	}
	if q.GetType() == meta.TypeQuorum {
		c.showPublishers(o, q)
		o.add("messages_dlx", q.GetMessagesDlx())
		o.add("message_bytes_dlx", q.GetMessageBytesDlx())
		high, returned := q.GetMessagesReadyHigh(), q.GetMessagesReadyReturned()
		o.add("messages_ready_high", high)
		o.add("messages_ready_normal", q.GetMessagesReady()-min(high+returned, q.GetMessagesReady()))
		o.add("messages_ready_returned", returned)
		levels := map[string]any{}
		for priority, n := range q.GetMessagesByPriority() {
			levels[strconv.Itoa(int(priority))] = n
		}
		o.add("messages_by_priority", levels)
		o.add("single_active_consumer_ctag", orNull(q.GetSingleActiveConsumerTag()))
	}
	return o
}

// showPublishers adds the number of channels that publish to a quorum queue. It asks the nodes at
// most once in a request.
func (c *call) showPublishers(o *object, q *adminv1.Queue) {
	if !o.only.has("publishers") {
		return
	}
	if c.publishers == nil {
		in := &adminv1.CountPublishersRequest{Vhost: c.params["vhost"], Name: c.params["name"]}
		var err error
		if c.publishers, err = adminv1.NewQueueServiceClient(c.api.observer).CountPublishers(c.ctx(), in); err != nil {
			return // unknown stats are left out, see hasStats
		}
	}
	o.add("publishers", c.publishers.GetPublishers()[q.GetId()])
}

func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func getQueue(c *call) (any, error) {
	r, err := adminv1.NewQueueServiceClient(c.api.observer).GetQueue(c.ctx(), &adminv1.GetQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"],
		WithHistory: true})
	if err != nil {
		return nil, err
	}
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	if c.query.Get("disable_stats") == "true" {
		return c.showQueueBriefly(r.GetQueue(), only), nil
	}
	o := c.showQueue(r.GetQueue(), historyOf(r.GetHistory()), only)
	if only.has("consumer_details") {
		consumers, err := c.consumers(c.params["vhost"], c.params["name"])
		if err != nil {
			return nil, err
		}
		o.add("consumer_details", c.showConsumers(consumers))
	}
	o.add("deliveries", []any{})
	o.add("incoming", []any{})
	return o, nil
}

func putQueue(c *call) (any, error) {
	f := c.fields()
	q := &adminv1.Queue{Vhost: c.params["vhost"], Name: c.params["name"]}
	q.Arguments = f.table("arguments")
	q.Durable, q.AutoDelete = f.flag("durable"), f.flag("auto_delete")
	if len(q.Name) > 255 {
		f.refuse("queue should be less than 255 bytes, actually was %d\n", len(q.Name))
	}
	node := f.text("node")
	if f.err != nil {
		return nil, f.err
	}
	if node != "" { // only validated: another node would not check the user's permissions
		n, err := c.api.Broker.Cluster().FindNode(node)
		if err != nil || !c.api.Broker.Cluster().Reachable(n.Name) {
			return nil, bad("Node '%s' could not be contacted", node)
		}
	}
	r, err := adminv1.NewQueueServiceClient(c.admin).DeclareQueue(c.ctx(), &adminv1.DeclareQueueRequest{Queue: q})
	return created(r.GetCreated()), err
}

func deleteQueue(c *call) (any, error) {
	r, err := adminv1.NewQueueServiceClient(c.admin).DeleteQueue(c.ctx(), &adminv1.DeleteQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"],
		IfUnused: c.query.Get("if-unused") == "true", IfEmpty: c.query.Get("if-empty") == "true", Forever: c.forever()})
	c.offerUndo(r.GetKeptSince())
	return nil, err
}

func purgeQueue(c *call) (any, error) {
	r, err := adminv1.NewQueueServiceClient(c.admin).PurgeQueue(c.ctx(), &adminv1.PurgeQueueRequest{Vhost: c.params["vhost"], Name: c.params["name"], Forever: c.forever()})
	c.offerUndo(r.GetKeptSince())
	return nil, err
}

// actOnQueue accepts RabbitMQ 3's actions on mirrored queues as no-ops.
func actOnQueue(c *call) (any, error) {
	f := c.fields("action")
	if f.err != nil {
		return nil, f.err
	}
	if action := f.values["action"]; action != "sync" && action != "cancel_sync" {
		return nil, bad("unknown action %s", f.raw("action"))
	}
	if c.state().Queue(c.params["vhost"], c.params["name"]) == nil {
		return nil, errNotFound
	}
	return nil, nil
}
