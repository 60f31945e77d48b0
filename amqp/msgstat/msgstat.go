// Package msgstat declares the message counters of channels, queues and nodes, and their names.
package msgstat

// Kind is an index into Counts.
type Kind uint8

// The kinds. Publishes and Deliveries describe those without a comment.
const (
	Published Kind = iota
	Delivered
	DeliveredNoAck
	Got
	GotNoAck
	GotNothing
	Acknowledged
	Redelivered
	GivenUp   // rejected without requeueing, or at the delivery limit
	Discarded // expired, or dropped from the head of a full queue
	PublishedConfirm
	Routed
	Dropped
	Returned
	Confirmed
	Refused  // negative confirms; a channel counts them as Confirmed
	Rejected // or requeued, by clients

	Kinds      = iota
	QueueKinds = Discarded + 1 // a queue keeps only the first kinds
)

// NoAckIf turns Delivered or Got into its twin for messages that need no acknowledgement.
func (k Kind) NoAckIf(noAck bool) Kind {
	if noAck {
		return k + 1
	}
	return k
}

// Values has a count or a rate for each kind.
type Values[N uint64 | float64] [Kinds]N

// Counts are the message counters of one object.
type Counts = Values[uint64]

// Add adds o to v.
func (v *Values[N]) Add(o Values[N]) {
	for k, n := range o {
		v[k] += n
	}
}

// Of returns the value of c.
func (v Values[N]) Of(c Counter) (sum N) {
	for _, k := range c.Sum {
		sum += v[k]
	}
	return sum
}

// Counter is a figure that users see. Where its name is empty, it is not shown.
type Counter struct {
	Sum    []Kind
	Stat   string // in message_stats of the HTTP API
	Global string // in the metrics of a node
	Object string // in the metrics of channels, exchanges and queues
	Help   string
}

// Publishes are the counters of what clients send. Queues show only the first.
var Publishes = []Counter{
	{[]Kind{Published}, "publish", "received", "messages_published", "Messages published by clients."},
	{[]Kind{PublishedConfirm}, "", "received_confirm", "", "Messages published by clients on channels in confirm mode."},
	{[]Kind{Routed}, "", "routed", "", "Copies of messages that were given to queues."},
	{[]Kind{Confirmed}, "confirm", "confirmed", "messages_confirmed", "Messages confirmed to publishers."},
	{[]Kind{Returned}, "return_unroutable", "unroutable_returned", "messages_unroutable_returned", "Messages that no queue took and that were returned."},
	{[]Kind{Dropped}, "drop_unroutable", "unroutable_dropped", "messages_unroutable_dropped", "Messages that no queue took and that were dropped."},
}

// Deliveries are the counters of what clients take.
var Deliveries = []Counter{
	{[]Kind{Delivered, DeliveredNoAck, Got, GotNoAck}, "deliver_get", "delivered", "", "Messages delivered to consumers or by basic.get."},
	{[]Kind{Delivered}, "deliver", "delivered_consume_manual_ack", "messages_delivered_ack", "Messages delivered to consumers that acknowledge."},
	{[]Kind{DeliveredNoAck}, "deliver_no_ack", "delivered_consume_auto_ack", "messages_delivered", "Messages delivered to consumers that do not acknowledge."},
	{[]Kind{Got}, "get", "delivered_get_manual_ack", "get_ack", "Messages delivered by basic.get, to be acknowledged."},
	{[]Kind{GotNoAck}, "get_no_ack", "delivered_get_auto_ack", "get", "Messages delivered by basic.get without acknowledgement."},
	{[]Kind{GotNothing}, "get_empty", "get_empty", "get_empty", "Times that basic.get found nothing."},
	{[]Kind{Acknowledged}, "ack", "acknowledged", "messages_acked", "Messages acknowledged by consumers."},
	{[]Kind{Redelivered}, "redeliver", "redelivered", "messages_redelivered", "Messages delivered again."},
}
