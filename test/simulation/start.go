package simulation

import (
	"fmt"
	"slices"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
)

// clients returns those of the kinds that the lane has, or else the first.
func (l *lane) clients(kinds parts) parts {
	if l.has(kinds...) {
		return l.among(kinds)
	}
	return kinds[:1]
}

func (w *world) consume(l *lane, kind part, role, vhost, queue string, into *[]*contract.Delivery) *consumer {
	c := &consumer{client: w.newClient(l, kind, role), id: role, vhost: vhost, queue: queue, into: into}
	w.receivers.Go(c.run)
	return c
}

// startLanes starts the consumers, and the publishers once every message has a way.
func (w *world) startLanes() {
	for _, l := range w.lanes {
		if l.has(deadLetters) {
			w.consume(l, consume091, letterQueue, l.vhost, letterQueue, &l.Letters)
		}
		if l.has(mqttSinks...) {
			w.subscribe(l)
			continue
		}
		for _, kind := range l.clients(consumers) {
			w.consume(l, kind, string(kind), l.vhost, mainQueue, &l.Deliveries)
		}
	}
	w.await("setup", w.linksRun)
	time.Sleep(contract.BindingTime)
	for _, l := range w.lanes {
		for _, kind := range l.clients(publishers) {
			w.senders.Go((&publisher{client: w.newClient(l, kind, string(kind)), unreleased: map[uint16]bool{}}).run)
		}
	}
}

func (w *world) subscribe(l *lane) {
	for i, kind := range slices.Concat(l.among(mqttSinks), l.among(parts{mqttShared})) {
		c := w.consume(l, kind, fmt.Sprint(subscriberID, i), l.vhost, l.queue(), &l.Deliveries)
		w.await("setup", func() error { return unless(c.subscribed.Load(), "%s has not subscribed", c.name) })
	}
	if l.has(addedBinding) {
		_, err := w.admin().DeclareBinding(w.call(), &adminv1.DeclareBindingRequest{Binding: &adminv1.Binding{
			Vhost: l.vhost, Source: topicExchange, RoutingKey: keyPrefix + "*", Destination: l.queue(), DestinationType: adminv1.DestinationType_DESTINATION_TYPE_QUEUE}})
		w.require("setup", err)
	}
}
