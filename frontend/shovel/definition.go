package shovel

import (
	"cmp"
	"encoding/json"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend/link"
)

// Details is link.Status.Details of a shovel.
type Details struct {
	Source, Destination End
	AckMode             string
}

// End is one end of a shovel as it is defined. URI has no credentials; a list is joined by commas.
type End struct{ Protocol, URI, Queue, Exchange, Key, Address string }

type end struct {
	End
	prefix              string // of its keys
	uris                []link.URI
	hasExchange, hasKey bool // the empty string is a valid exchange and a valid key
	queueArguments      wire.Table
	predeclared         bool
	declarations        []wire.Method
}

// Values of definition.deleteAfter other than a number of messages.
const (
	never       = -1
	queueLength = -2
)

// minLifetime is what RabbitMQ makes of a shorter src-delete-after-duration.
const minLifetime = time.Minute

type definition struct {
	source, destination end
	mode                link.AckMode
	prefetch            uint16
	consumerArguments   wire.Table
	consumerName        string
	deleteAfter         int64
	lifetime            time.Duration // src-delete-after-duration, 0 for none
	retryDelay          time.Duration // see link.Job
	dropUnroutable      bool
	dropsByDefault      bool // see upgrade.ShovelUnroutable
	forwardHeaders      bool
	timestampHeader     bool
	overrides           []func(*wire.Properties)
}

// parse reads a definition. With an error it still returns what it could read.
func parse(value []byte, predeclared bool) (*definition, error) {
	f := link.ReadFields(Component, value)
	d := &definition{source: parseEnd(f, "src-", predeclared), destination: parseEnd(f, "dest-", predeclared), mode: f.AckMode("ack-mode")}
	// either returns the key in use, of a current one and its older form without a prefix.
	either := func(prefix, old string) string {
		if hasOld := f.Has(old); !f.Has(prefix+old) && hasOld {
			return old
		}
		return prefix + old
	}
	d.prefetch = uint16(f.Int(either("src-", "prefetch-count"), 1000, 0, math.MaxUint16))
	d.consumerArguments = f.Table("src-consumer-args")
	d.consumerName = f.Name("src-consumer-name")
	if seconds := f.Int("src-delete-after-duration", 0, 1, math.MaxInt32); seconds > 0 {
		d.lifetime = max(time.Duration(seconds)*time.Second, minLifetime)
	}
	d.retryDelay = cmp.Or(time.Duration(f.Int("reconnect-delay", 1, 0, math.MaxInt32))*time.Second, -1)
	d.dropUnroutable = f.OneOf("dest-unroutable", "keep", "drop") == "drop"
	// An exchange sends all that matches, wanted or not. A queue was filled on purpose.
	d.dropsByDefault = d.source.hasExchange && !f.Has("dest-unroutable")
	d.forwardHeaders = f.Bool(either("dest-", "add-forward-headers"))
	d.timestampHeader = f.Bool(either("dest-", "add-timestamp-header"))
	d.overrides = parseOverrides(f, either("dest-", "publish-properties"))
	d.parseDeleteAfter(f, either("src-", "delete-after"))
	f.Bool("internal") // these two protect a shovel that a plugin of RabbitMQ has made
	f.Value(ownerKey)
	for _, key := range cluster.IdleShovelKeys {
		f.Value(key)
	}
	switch buffer := f.Name("src-exchange-queue"); {
	case d.source.Address != "" && d.deleteAfter == queueLength:
		f.Fail("src-delete-after", "never or a number, because amqp10 does not tell the length of a queue")
	case d.source.Address == "" && d.source.Queue == "" && d.source.Exchange == "":
		f.Fail("src-queue", "src-queue or src-exchange")
	case d.source.hasExchange:
		d.source.Queue = buffer
	case buffer != "":
		f.Fail("src-exchange-queue", "it only with src-exchange")
	}
	return d, f.Err()
}

func parseEnd(f *link.Fields, prefix string, predeclared bool) end {
	e := end{
		End: End{Protocol: f.OneOf(prefix+"protocol", "amqp091", "local", "amqp10"),
			Queue: f.Name(prefix + "queue"), Exchange: f.Name(prefix + "exchange"), Key: f.Name(prefix + "exchange-key")},
		prefix: prefix, uris: f.URIs(prefix + "uri"),
		hasExchange: f.Has(prefix + "exchange"), hasKey: f.Has(prefix + "exchange-key"),
		queueArguments: f.Table(prefix + "queue-args"), predeclared: f.Bool(prefix+"predeclared") || predeclared && !f.Has(prefix+"predeclared"),
	}
	if f.Has(prefix+"queue") && (e.hasExchange || e.Queue == "") {
		f.Fail(prefix+"queue", "the name of a queue, and no "+prefix+"exchange beside it")
	}
	if e.Protocol == "amqp10" {
		e.parseAddress(f)
	} else {
		e.declarations = parseDeclarations(f, prefix+"declarations")
	}
	var shown []string
	for i, u := range e.uris {
		if shown = append(shown, u.String()); e.Protocol == "local" {
			e.uris[i].Address = ""
		}
	}
	e.URI = strings.Join(shown, ", ")
	return e
}

// parseAddress reads the keys of an end that speaks AMQP 1.0.
func (e *end) parseAddress(f *link.Fields) {
	if e.Address = f.Text(e.prefix + "address"); e.Address == "" {
		f.Fail(e.prefix+"address", "an address, such as /queues/NAME")
	}
	if slices.ContainsFunc(e.uris, link.URI.Local) {
		f.Fail(e.prefix+"uri", "a URI with a host for amqp10; the protocol local reaches this cluster")
	}
	if e.Queue != "" || e.hasExchange || e.hasKey || len(e.queueArguments) > 0 || e.prefix == "src-" && len(f.Table("src-consumer-args")) > 0 {
		f.Fail(e.prefix+"address", "no queue, exchange, key or arguments beside it")
	}
}

// queueName returns the queue of an end, or an address that does not evidently name one.
func (e *end) queueName() string {
	if name, ok := strings.CutPrefix(e.Address, "/queues/"); ok {
		name, _ = url.PathUnescape(name) // the broker refuses a malformed address
		return name
	}
	return cmp.Or(e.Address, e.Queue)
}

func (d *definition) parseDeleteAfter(f *link.Fields, key string) {
	switch v := f.Value(key); v {
	case nil, "never":
		d.deleteAfter = never
	case "queue-length":
		d.deleteAfter = queueLength
	default:
		if _, ok := v.(json.Number); !ok || d.mode == link.NoAck {
			f.Fail(key, "never, queue-length, or a number if ack-mode is not no-ack")
		}
		d.deleteAfter = f.Int(key, never, 0, math.MaxInt64)
	}
}

func (d *definition) details() Details {
	return Details{Source: d.source.End, Destination: d.destination.End, AckMode: d.mode.String()}
}

// about returns the headers that describe e in events.
func (e End) about(prefix string) []string {
	return []string{prefix + "protocol", e.Protocol, prefix + "queue", e.Queue, prefix + "exchange", e.Exchange,
		prefix + "exchange_key", e.Key, prefix + "address", e.Address}
}
