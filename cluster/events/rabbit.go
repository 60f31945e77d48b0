package events

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// alwaysPresent are the headers that RabbitMQ sends even if they are empty, by routing key.
var alwaysPresent = map[string][]string{
	"connection.created": {"ssl_protocol", "ssl_cipher", "ssl_hash", "ssl_key_exchange",
		"peer_cert_subject", "peer_cert_issuer", "peer_cert_validity"},
	"queue.created":    {"owner_pid"},
	"exchange.created": {"policy"},
}

// likeRabbitMQ returns the messages that RabbitMQ publishes for the event d, which it leaves unchanged.
func (p *Publisher) likeRabbitMQ(d description, at time.Time) []description {
	d.headers = rabbitHeaders(d.key, d.headers)
	operator := d.header("operator").Int != 0
	var ahead []description
	switch d.key {
	case "policy.set":
		if operator {
			ahead = d.asParameter("parameter.set", "operator_policy")
		}
	case "policy.cleared":
		if operator {
			ahead = d.asParameter("parameter.cleared", "operator_policy")
			d.key = "operator.policy.cleared"
		}
	case "vhost.limits.set":
		ahead = d.asParameter("parameter.set", "vhost-limits")
	case "vhost.limits.cleared":
		ahead = d.asParameter("parameter.cleared", "vhost-limits")
	case "federation.link.status":
		d.headers = append(d.headers, textField("timestamp", timeTerm(at)))
		if reason := d.header("reason"); reason.Str != "" && d.header("status").Str != "running" {
			d.headers = d.headers.Set("error", reason)
		}
	case "vhost.created":
		ahead = d.ofDefaultExchange("exchange.created")
		d.headers = append(d.headers, p.vhostDetails(d)...)
	case "vhost.updated":
		d.headers = append(d.headers, p.vhostDetails(d)...)
		d.headers = append(d.headers, field("deletion_protection", d.header("protected_from_deletion")))
	case "vhost.deleted":
		return slices.Concat(d.ofDefaultExchange("exchange.deleted"), []description{d}, p.vhostDown(d))
	}
	return append(ahead, d)
}

// asParameter returns the event of the parameter in which RabbitMQ keeps what d sets or clears.
func (d description) asParameter(key, component string) []description {
	headers := wire.Table{textField("component", component)}
	var value wire.Table
	for _, f := range d.headers {
		switch f.Name {
		case "name", "vhost", actorHeader:
			headers = append(headers, f)
		case "operator":
		default:
			value = append(value, f)
		}
	}
	if len(value) > 0 {
		headers = append(headers, field("value", wire.TableValue(value)))
	} else if key == "parameter.set" {
		headers = append(headers, listField("value", nil)) // Erlang's empty table is the empty list
	}
	return []description{{key, headers}}
}

// vhostDetails returns the headers that RabbitMQ adds for a vhost that exists.
func (p *Publisher) vhostDetails(d description) wire.Table {
	var states wire.Table
	running, down := p.opts.Nodes()
	for _, node := range running {
		states = append(states, textField(node, "running"))
	}
	for _, node := range down {
		states = append(states, textField(node, "nodedown"))
	}
	metadata := fmt.Sprintf("#{description => %s,tags => %s,default_queue_type => %s}",
		appendBinary(nil, d.header("description").Str), appendList(nil, "[", d.header("tags").Array, appendAtom, "]"),
		appendBinary(nil, d.header("default_queue_type").Str))
	if len(metadata) > maxTerms {
		metadata = "#{}"
	}
	return wire.Table{field("cluster_state", wire.TableValue(states)), textField("metadata", metadata)}
}

// vhostDown returns the event that each node of RabbitMQ publishes when it stops a deleted vhost.
func (p *Publisher) vhostDown(d description) (all []description) {
	running, _ := p.opts.Nodes()
	for _, node := range running {
		headers := wire.Table{field("name", d.header("name")), textField("node", node), actorField(InternalUser)}
		all = append(all, description{"vhost.down", headers})
	}
	return all
}

func (d description) header(name string) wire.Value {
	v, _ := d.headers.Get(name)
	return v
}

// ofDefaultExchange returns an event of the default exchange in the vhost that d is about.
func (d description) ofDefaultExchange(key string) []description {
	headers := exchangeHeaders(&meta.Exchange{VHost: d.header("name").Str, Type: exchange.Direct, Durable: true})
	return []description{{key, append(rabbitHeaders(key, headers), actorField(d.header(actorHeader).Str))}}
}

// rabbitHeaders returns a copy of an event's headers with RabbitMQ's types and values.
func rabbitHeaders(key string, headers wire.Table) wire.Table {
	headers = slices.Clone(headers)
	for i, f := range headers {
		switch v := &headers[i].Value; {
		case f.Name == "arguments", f.Name == "client_properties":
			*v = termsOf(v.Table)
		case f.Name == "host", f.Name == "peer_host":
			*v = wire.String(addressTerm(v.Str))
		case f.Name == "error" && key == "user.authentication.failure":
			*v = characterCodes(v.Str)
		case f.Name == "name" && strings.Contains(key, ".limits."):
			*v = wire.String("limits")
		}
	}
	for _, name := range alwaysPresent[key] {
		if _, ok := headers.Get(name); !ok {
			headers = append(headers, textField(name, ""))
		}
	}
	return headers
}

// updatesVHost reports whether RabbitMQ publishes vhost.updated for c.
func updatesVHost(c meta.Change) bool {
	was, existed := c.Before.(*meta.VHost)
	is, exists := c.After.(*meta.VHost)
	if !existed || !exists {
		return false
	}
	return was.Description != is.Description || was.DefaultQueueType != is.DefaultQueueType || !slices.Equal(was.Tags, is.Tags)
}
