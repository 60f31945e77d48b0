package migrate

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
)

// RabbitMQ does not reveal the protocol of a message, but it lists the targets of the links of
// AMQP 1.0. That tells over which protocol a queue should be read.

// maxInquiries bounds the connections of AMQP 1.0 about which one survey asks.
const maxInquiries = 32

// publishers says who publishes to a queue at RabbitMQ.
type publishers struct {
	amqp10 bool // a link of AMQP 1.0 leads to it, or did so since it was last empty
	others bool // its vhost has a publisher of another protocol
}

// sender is a connection of AMQP 1.0 at RabbitMQ.
type sender struct {
	vhost   string
	targets []string // of its links; "" for one whose messages each have their own
	asked   time.Time
}

// surveyPublishers tells the pairs who publishes to their queues.
func (r *runner) surveyPublishers(ctx context.Context, api *management) {
	v := r.surveys[there]
	if !native10(r.spec.Version) {
		return
	}
	senders, others := make(map[string]*sender), make(map[string]bool)
	for _, c := range v.clients {
		switch protocol := c.GetProtocol(); {
		case c.GetVhost() == "": // RabbitMQ has only counted it
			others[""] = true
		case !r.spec.chosen(c.GetVhost()), protocol == "stream":
		case strings.Contains(protocol, "AMQP 1"):
			senders[c.GetName()] = cmp.Or(r.senders[c.GetName()], &sender{vhost: c.GetVhost()})
		case c.GetRole() == rolePublisher, c.GetRole() == roleUnknown:
			others[c.GetVhost()] = true
		}
	}
	r.senders = senders
	due := slices.SortedFunc(maps.Keys(senders), func(a, b string) int { return senders[a].asked.Compare(senders[b].asked) })
	for _, connection := range due[:min(len(due), maxInquiries)] {
		s := senders[connection]
		s.asked = time.Now()
		if strings.HasPrefix(r.spec.Version, "4.0.") { // it does not list links
			s.targets = []string{""}
		} else if targets, err := api.targets(ctx, connection); err == nil { // the connection may have ended
			s.targets = targets
		}
	}
	reached, anywhere := v.reachedBy(senders)
	for n, p := range r.pairs {
		other := others[n.VHost] || others[""]
		p.change(func(s *pairState) {
			backlog := s.queues[there] != nil && s.queues[there].messages > 0
			guessed := anywhere[n.VHost] && !other && !backlog // that may be from a publisher that has left
			s.publishers = publishers{amqp10: reached[n] || guessed || (s.publishers.amqp10 && backlog), others: other}
		})
	}
}

// targets returns sender.targets.
func (m *management) targets(ctx context.Context, connection string) (list []string, _ error) {
	var sessions []struct {
		Links []struct {
			Target maybe[string] `json:"target_address"`
		} `json:"incoming_links"`
	}
	if err := m.get(ctx, "connections/"+url.PathEscape(connection)+"/sessions", &sessions); err != nil {
		return nil, err
	}
	for _, s := range sessions {
		for _, l := range s.Links {
			list = append(list, l.Target.value)
		}
	}
	return list, nil
}

// reachedBy returns the queues to which the links of senders lead, and the vhosts that have a link
// that may lead anywhere.
func (v *survey) reachedBy(senders map[string]*sender) (queues map[name]bool, anywhere map[string]bool) {
	type route struct {
		exchange name
		key      string
	}
	queues, anywhere = make(map[name]bool), make(map[string]bool)
	var routes []route
	for _, s := range senders {
		for _, address := range s.targets {
			switch kind, target, key := parseTarget(address); kind {
			case "queues":
				queues[name{s.vhost, target}] = true
			case "exchanges":
				routes = append(routes, route{name{s.vhost, target}, key})
			case "management":
			default:
				anywhere[s.vhost] = true
			}
		}
	}
	if len(routes) == 0 {
		return queues, anywhere
	}
	tables, followed := v.routingTables(), make(map[route]bool)
	for ; len(routes) > 0; routes = routes[1:] {
		r := routes[0]
		if followed[r] || tables[r.exchange] == nil {
			continue
		}
		followed[r] = true
		for _, d := range tables[r.exchange].Match(nil, &exchange.Message{Key: []byte(r.key)}) {
			if b := d.(bound); b.toExchange {
				routes = append(routes, route{name{b.vhost, b.destination}, r.key})
			} else {
				queues[name{b.vhost, b.destination}] = true
			}
		}
	}
	return queues, anywhere
}

// parseTarget splits an address such as /exchanges/X/KEY. kind is "" for a deprecated form.
func parseTarget(address string) (kind, target, key string) {
	rest, ok := strings.CutPrefix(address, "/")
	if !ok {
		return "", "", ""
	}
	kind, rest, _ = strings.Cut(rest, "/")
	target, key, _ = strings.Cut(rest, "/")
	target, _ = url.PathUnescape(target) // RabbitMQ has accepted the address
	key, _ = url.PathUnescape(key)
	return kind, target, key
}

// bound is a binding as an exchange.Destination.
type bound struct {
	*binding
	number uint64
}

func (b bound) ID() uint64       { return b.number }
func (b bound) Identity() string { return b.destination }
func (b bound) Local() bool      { return true }

// routingTables returns the bindings by exchange. One that does not route by the key alone counts as a fanout.
func (v *survey) routingTables() map[name]exchange.Table {
	tables := make(map[name]exchange.Table)
	for i := range v.bindings {
		b := &v.bindings[i]
		source := name{b.vhost, b.source}
		if tables[source] == nil {
			kind := exchange.Fanout
			if x := v.exchanges[source]; x != nil && (x.Type == exchange.Direct || x.Type == exchange.Topic) {
				kind = x.Type
			}
			tables[source] = exchange.Lookup(kind).New(nil)
		}
		tables[source] = tables[source].With(exchange.Binding{Key: b.key, To: bound{b, uint64(i)}})
	}
	return tables
}
