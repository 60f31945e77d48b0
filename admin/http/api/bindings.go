package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"iter"
	"net/url"
	"strings"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// propertiesKey identifies a binding between two ends, by routing key and argument digest.
func propertiesKey(b *meta.Binding, of digest) string {
	key := quotePlus(b.RoutingKey)
	if len(b.Arguments) > 0 {
		return key + "~" + of(b.Arguments)
	}
	return cmp.Or(key, "~")
}

// quotePlus encodes a routing key: a space becomes a plus, and a tilde is encoded, too.
func quotePlus(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "~", "%7E") }

const digestLength = 6

// digest returns the end of a properties key.
type digest func(arguments []byte) string

func ownDigest(arguments []byte) string {
	sum := sha256.Sum256(arguments)
	return base64.RawURLEncoding.EncodeToString(sum[:])[:digestLength]
}

// rabbitDigest is RabbitMQ's digest for a binding that was made over HTTP or imported, which gives
// all integers 64 bits there. Terraform keeps it in its state.
func rabbitDigest(arguments []byte) string { return erlangDigest(erlangHash{long: true}, arguments) }

// rabbitAMQPDigest is RabbitMQ's digest for a binding that was made over AMQP.
func rabbitAMQPDigest(arguments []byte) string { return erlangDigest(erlangHash{}, arguments) }

func erlangDigest(h erlangHash, arguments []byte) string {
	t, _ := wire.ParseTable(wire.Canonical(arguments)) // checked before they were stored
	h.table(t)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, h.sum))
}

// shownKey returns the properties key for an answer. A request may have any digest.
func (c *call) shownKey(b *meta.Binding) string {
	if c.likeRabbitMQ() {
		return propertiesKey(b, rabbitDigest)
	}
	return propertiesKey(b, ownDigest)
}

// likeness rates how well a key in a path names b; 0 is not at all. Many clients, such as Ansible, do
// not escape the properties key for the path, so its routing key arrives partly or wholly decoded.
func likeness(b *meta.Binding, key string, of digest) int {
	if key == propertiesKey(b, of) {
		return 3
	}
	named := b.RoutingKey != ""
	if len(b.Arguments) > 0 {
		key, named = strings.CutSuffix(key, "~"+of(b.Arguments))
	}
	switch decoded, err := url.QueryUnescape(key); {
	case named && key == b.RoutingKey:
		return 2
	case named && err == nil && decoded == b.RoutingKey:
		return 1
	}
	return 0
}

// implicit returns a queue's binding to the default exchange, which is not stored.
func implicit(vhost, queue string) *meta.Binding {
	return &meta.Binding{VHost: vhost, Destination: queue, DestinationKind: meta.ToQueue, RoutingKey: queue}
}

func (c *call) showBinding(b *meta.Binding, only *columns) *object {
	o := newObject(only, 7)
	o.add("source", b.Source)
	o.add("vhost", b.VHost)
	o.add("destination", b.Destination)
	o.add("destination_type", end{kind: b.DestinationKind}.kindName())
	o.add("routing_key", b.RoutingKey)
	if only.has("arguments") {
		o.add("arguments", shown(admin.Fields(b.Arguments)))
	}
	o.add("properties_key", c.shownKey(b))
	o.addOwner(b.ManagedBy)
	return o
}

func listBindings(c *call) (any, error) {
	return answerItems(c, inVHosts(c, func(vhost string) iter.Seq[*meta.Binding] {
		return concat(c.bindingsFrom(vhost, ""), c.state().BindingsIn(vhost))
	}), c.showBinding)
}

// bindingsFrom yields the bindings of an exchange, which may be the default exchange.
func (c *call) bindingsFrom(vhost, source string) iter.Seq[*meta.Binding] {
	if source != "" {
		return c.state().BindingsFrom(vhost, source)
	}
	return func(yield func(*meta.Binding) bool) {
		for q := range c.state().QueuesIn(vhost) {
			if !yield(implicit(vhost, q.Name)) {
				return
			}
		}
	}
}

func listQueueBindings(c *call) (any, error) {
	vhost, queue := c.params["vhost"], c.params["name"]
	return answerItems(c, prepend(implicit(vhost, queue), c.state().BindingsTo(vhost, meta.ToQueue, queue)), c.showBinding)
}

func listExchangeSources(c *call) (any, error) {
	return answerItems(c, c.bindingsFrom(c.params["vhost"], c.exchangeName("name")), c.showBinding)
}

func listExchangeDestinations(c *call) (any, error) {
	return answerItems(c, c.state().BindingsTo(c.params["vhost"], meta.ToExchange, c.exchangeName("name")), c.showBinding)
}

// pair returns the two ends of the binding in the path.
func (c *call) pair() (source, destination string, kind meta.DestinationKind, err error) {
	switch c.params["kind"] {
	case "q":
		return c.exchangeName("source"), c.params["destination"], meta.ToQueue, nil
	case "e":
		return c.exchangeName("source"), c.exchangeName("destination"), meta.ToExchange, nil
	}
	return "", "", 0, bad("want /q/ for a queue or /e/ for an exchange between source and destination")
}

// between yields the bindings between the ends of the path.
func (c *call) between() (iter.Seq[*meta.Binding], error) {
	source, destination, kind, err := c.pair()
	if err != nil {
		return nil, err
	}
	return where(c.bindingsFrom(c.params["vhost"], source), func(b *meta.Binding) bool {
		return b.Destination == destination && b.DestinationKind == kind
	}), nil
}

func listPairBindings(c *call) (any, error) {
	bindings, err := c.between()
	if err != nil {
		return nil, err
	}
	return answerItems(c, bindings, c.showBinding)
}

func (c *call) findBinding() (*meta.Binding, error) {
	bindings, err := c.between()
	if err != nil {
		return nil, err
	}
	var found *meta.Binding
	best := 0
	for b := range bindings {
		for _, of := range []digest{ownDigest, rabbitDigest, rabbitAMQPDigest} {
			if n := likeness(b, c.params["key"], of); n > best {
				found, best = b, n
			}
		}
	}
	if found == nil {
		return nil, errNotFound
	}
	return found, nil
}

func getBinding(c *call) (any, error) {
	b, err := c.findBinding()
	if err != nil {
		return nil, err
	}
	return c.showBinding(b, nil), nil
}

var destinationTypes = map[meta.DestinationKind]adminv1.DestinationType{
	meta.ToQueue:    adminv1.DestinationType_DESTINATION_TYPE_QUEUE,
	meta.ToExchange: adminv1.DestinationType_DESTINATION_TYPE_EXCHANGE,
}

func postBinding(c *call) (any, error) {
	source, destination, kind, err := c.pair()
	if err != nil {
		return nil, err
	}
	f := c.fields()
	b := &adminv1.Binding{Vhost: c.params["vhost"], Source: source, Destination: destination, DestinationType: destinationTypes[kind]}
	b.RoutingKey = f.text("routing_key")
	b.Arguments = f.table("arguments")
	if f.err != nil {
		return nil, f.err
	}
	if source == "" {
		return nil, errDefaultExchange
	}
	if _, err := adminv1.NewBindingServiceClient(c.admin).DeclareBinding(c.ctx(), &adminv1.DeclareBindingRequest{Binding: b}); err != nil {
		return nil, missing(err)
	}
	// The stored arguments may have other number widths, so take the key from the stored binding.
	want := string(appendJSON(nil, shown(b.Arguments)))
	for stored := range c.state().BindingsFrom(b.Vhost, source) {
		if stored.Destination == destination && stored.DestinationKind == kind && stored.RoutingKey == b.RoutingKey &&
			string(appendJSON(nil, shown(admin.Fields(stored.Arguments)))) == want {
			return located(url.PathEscape(c.params["destination"]) + "/" + url.QueryEscape(c.shownKey(stored))), nil
		}
	}
	return created(true), nil // already deleted again
}

func deleteBinding(c *call) (any, error) {
	b, err := c.findBinding()
	if err != nil {
		return nil, err
	}
	if b.Source == "" {
		return nil, errDefaultExchange
	}
	_, err = adminv1.NewBindingServiceClient(c.admin).DeleteBinding(c.ctx(), &adminv1.DeleteBindingRequest{Binding: &adminv1.Binding{
		Vhost: b.VHost, Source: b.Source, Destination: b.Destination, DestinationType: destinationTypes[b.DestinationKind], RoutingKey: b.RoutingKey,
		Arguments: admin.Fields(b.Arguments)}})
	return nil, err
}
