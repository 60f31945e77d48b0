package frontend

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/losses"
)

// strays are a publisher's latest unroutable messages. They are reported together, so that a message
// costs no lock.
type strays struct {
	n        uint64
	exchange string
	key      []byte // of the first
	returned bool
	keys     int // changes of the key since the last report of the publisher

	byHeaders bool // a headers exchange has routed the first, and headers are its own
	headers   []byte
}

// keptHeaders is the largest buffer of strays.headers that is reused.
const keptHeaders = 256

// noteStray counts the current message as unroutable.
func (p *Publisher) noteStray(returned bool) {
	if p.strays == nil {
		p.strays = &strays{key: []byte{}}
	}
	s, r := p.strays, &p.route
	// In the default exchange, each key may be a late reply or not.
	newKey := (s.keys < losses.Samples || r.exchange == "") && !bytes.Equal(s.key, r.parsed.RoutingKey)
	if s.n == 0 || newKey || s.exchange != r.exchange || s.returned != returned {
		keys := s.keys + 1
		p.reportStrays()
		*s = strays{0, r.exchange, append(s.key[:0], r.parsed.RoutingKey...), returned, keys, false, s.headers[:0]}
		if h := p.props.view.Headers; r.foundIn != nil && r.found != nil && r.found.Type() == exchange.Headers && len(h) <= losses.MaxHeaders {
			s.byHeaders, s.headers = true, append(s.headers, h...)
		}
	}
	s.n++
}

func (p *Publisher) reportStrays() {
	s, ledger := p.strays, p.c.opts.Losses
	if s == nil || s.n == 0 || ledger == nil {
		return
	}
	name, key := cmp.Or(s.exchange, losses.DefaultExchange), s.key
	from := losses.Source{Place: losses.Place{VHost: p.c.vhostIdentity(), Kind: losses.Exchange, Name: name}, Reason: losses.Unroutable, Via: name}
	switch {
	case s.exchange == "" && ledger.Late(p.c.VHost, key):
		from.Status, from.Cause, key = losses.Routine, "replies whose requester has left", nil
	case s.returned:
		from.Status = losses.Routine
	case strings.HasPrefix(p.c.names.Label, "mqtt"):
		from.Status, from.Cause = losses.Routine, losses.NoSubscriber
	}
	if s.returned {
		from.Reason = losses.Returned
	}
	first := ledger.Add(from, s.n, key, p.c.culprit())
	if first && s.byHeaders && p.c.Metadata().MayStore(meta.FeatureLostPublishes) {
		ledger.SetMismatch(from, losses.MismatchOf(p.c.Metadata().BindingsFrom(p.c.VHost, name), s.headers))
	}
	if cap(s.headers) > keptHeaders {
		s.headers = nil
	}
	s.n, s.keys = 0, 0
}

// noteRejection names the client for the messages that s may destroy.
func (d *Deliveries) noteRejection(s *queue.Settlement) {
	if ledger := d.c.opts.Losses; s.Outcome == queue.Drop && ledger != nil {
		ledger.Rejected(s.Handle.ID(), d.c.culprit())
	}
}

func (c *Conn) culprit() losses.Client {
	by := c.actor()
	address, _, _ := strings.Cut(by.Connection, titleArrow)
	return losses.Client{User: by.User, Address: address, Name: c.Name}
}
