package events

import (
	"slices"
	"strings"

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
func (d description) likeRabbitMQ() []description {
	d.headers = rabbitHeaders(d.key, d.headers)
	name, actor := d.header("name").Str, actorField(d.header("user_who_performed_action").Str)
	switch d.key {
	case "policy.cleared":
		if d.header("operator").Int != 0 {
			d.key = "operator.policy.cleared"
		}
	case "federation.link.status":
		if reason := d.header("reason"); reason.Str != "" && d.header("status").Str != "running" {
			d.headers = d.headers.Set("error", reason)
		}
	case "vhost.created":
		return []description{defaultExchangeEvent("exchange.created", name, actor), d}
	case "vhost.deleted":
		return []description{defaultExchangeEvent("exchange.deleted", name, actor), d}
	}
	return []description{d}
}

func (d description) header(name string) wire.Value {
	v, _ := d.headers.Get(name)
	return v
}

func defaultExchangeEvent(key, vhost string, actor wire.Field) description {
	headers := exchangeHeaders(&meta.Exchange{VHost: vhost, Type: exchange.Direct, Durable: true})
	return description{key, append(rabbitHeaders(key, headers), actor)}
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
