package frontend

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/cluster/records/history"
)

// Spans makes tracing spans of deliveries. Its methods must not block.
type Spans interface {
	Delivered(to Holder, vhost, queueName string, noAck bool, p queue.Piece)
	// Settled ends the deliveries at some offsets. detail is empty if the client chose the outcome.
	Settled(by Holder, offsets queue.Range, o queue.Outcome, detail string)
	Stats() records.Stats
}

// Holder identifies a consumer of a queue, or a channel that gets from it.
type Holder struct {
	history.Client
	QueueID uint64
	channel *Deliveries
}

// Recorders returns the stats of history, audit trail and spans, by name.
func (s *Server) Recorders() map[string]records.Stats {
	all := map[string]records.Stats{"history": {}, "audit": {}, "spans": {}}
	if h := s.opts.History; h != nil {
		all["history"] = h.Stats()
	}
	if a := s.opts.Audit; a != nil {
		all["audit"] = a.Stats()
	}
	if t := s.opts.Spans; t != nil {
		all["spans"] = t.Stats()
	}
	return all
}

// Origin implements cluster.Client.
func (c *Conn) Origin() (address, protocol string) { return c.Peer.String(), c.names.Title }

// Application implements cluster.Client.
func (c *Conn) Application() (application, connection string) {
	connection = fmt.Sprintf("%.100s", c.Name)
	return ApplicationName(connection), connection
}

// auditRefusal records a login that the front end refuses. Broker.Login records its own refusals.
func (c *Conn) auditRefusal(user string, cause error) {
	address, protocol := c.Origin()
	c.opts.Audit.Refused(user, address, protocol, cause)
}

func (c *Conn) actor() history.Client {
	if c.operator != nil {
		return *c.operator
	}
	return history.Client{User: c.UserName(), Connection: c.title()}
}

// record adds the current message to the history.
func (p *Publisher) record() {
	r, view := &p.route, &p.props.view
	m := history.Message{ID: view.MessageID, CorrelationID: view.CorrelationID, Exchange: r.parsed.Exchange, RoutingKey: r.parsed.RoutingKey}
	p.c.opts.History.Published(p.c.actor(), p.c.vhostIdentity(), r.exchange, m, r.targets, r.parsed.Mandatory)
}

// recorded reports whether history or spans may want to know of deliveries.
func (d *Deliveries) recorded() bool { return d.c.opts.Spans != nil || d.c.opts.History.On() }

// holderOf describes c, which is nil for a get.
func (d *Deliveries) holderOf(h queue.Handle, c *Consumer) Holder {
	who := Holder{d.c.actor(), h.ID(), d}
	if c != nil {
		who.Consumer = c.Tag
	}
	return who
}

func (d *Deliveries) recordDelivered(to Holder, queueName string, noAck bool, pieces ...queue.Piece) {
	o := d.c.opts
	for _, p := range pieces {
		if o.History.On() {
			o.History.Delivered(to.Client, to.QueueID, noAck, p)
		}
		if o.Spans != nil {
			o.Spans.Delivered(to, d.c.VHost, queueName, noAck, p)
		}
	}
}

// recordSettled records an outcome. detail may be empty.
func (d *Deliveries) recordSettled(by Holder, offsets queue.Range, outcome queue.Outcome, detail string) {
	if detail == "" && (outcome == queue.Abandon || outcome == queue.Cut) {
		detail = "the consumer has ended"
	}
	o := d.c.opts
	if o.History.On() {
		o.History.Offsets(by.Client, by.QueueID, offsets, history.KindOf(outcome), detail)
	}
	if o.Spans != nil {
		o.Spans.Settled(by, offsets, outcome, detail)
	}
}
