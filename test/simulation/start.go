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

// promptReader is the role of a consumer that keeps up with a stream. Without it, retention would remove
// most of a backlog unread, and no rule could tell that from a loss.
const promptReader = "prompt-reader"

func (w *world) consume(l *lane, kind part, role, vhost, queue string, into *[]*contract.Delivery) *consumer {
	c := &consumer{client: w.newClient(l, kind, role), vhost: vhost, queue: queue, into: into, prompt: role == promptReader}
	if queue == secondQueue {
		c.watched = l.second
	}
	w.receivers.Go(c.run)
	return c
}

// startLanes starts the consumers, and the publishers once every message has a way.
func (w *world) startLanes() {
	for _, l := range w.lanes {
		if l.has(deadLetters) {
			w.consume(l, consume091, letterQueue, l.vhost, letterQueue, &l.Letters)
		}
		if l.has(fanOut) {
			w.consume(l, consume091, secondQueue, l.vhost, secondQueue, &l.second.Deliveries)
		}
		if l.has(mqttSinks...) {
			w.subscribe(l)
			continue
		}
		for _, kind := range l.clients(consumers) {
			w.consume(l, kind, string(kind), l.vhost, mainQueue, &l.Deliveries)
		}
		if l.has(retention) {
			w.consume(l, consume091, promptReader, l.vhost, mainQueue, &l.Deliveries)
		}
	}
	if len(w.Hidden) == 0 {
		w.await("setup", w.linksRun)
	}
	time.Sleep(contract.BindingTime)
	for _, l := range w.lanes {
		for _, kind := range l.clients(publishers) {
			w.senders.Go((&publisher{client: w.newClient(l, kind, string(kind)), unreleased: map[uint16]bool{}}).run)
		}
		for _, kind := range l.among(parts{purges, deletions}) {
			w.senders.Go((&janitor{w.newClient(l, kind, string(kind))}).run)
		}
		if l.has(classic) {
			r, err := w.admin().GetQueue(w.call(), &adminv1.GetQueueRequest{Vhost: l.vhost, Name: mainQueue})
			w.require("setup", err)
			w.Locked(func() { l.Home = r.GetQueue().GetLeader() })
		}
	}
	w.receivers.Go(w.watchRelays)
}

// watchRelays records when a node stops to use a relay, which breaks its connections to the far node.
func (w *world) watchRelays() {
	const every = 100 * time.Millisecond
	known, names := map[string]map[string]string{}, map[string]string{} // by name, and by id
	for pause(w.serving, every) {
		for _, n := range w.members() {
			var relays map[string]string
			if running := n.Node(); running != nil {
				names[running.Broker().NodeID()] = n.Name
				relays = running.Broker().Cluster().Network().Relays()
			}
			for far, via := range known[n.Name] {
				if relays[far] != via {
					i := &contract.Incident{Span: contract.Span{From: w.Now() - every, To: w.Now()}, Name: "reroute", Effect: contract.Reset, Nodes: []string{n.Name, names[far]}}
					w.Locked(func() { w.Incidents = append(w.Incidents, i) })
				}
			}
			known[n.Name] = relays
		}
	}
}

func (w *world) subscribe(l *lane) {
	for i, kind := range slices.Concat(l.among(mqttSinks), l.among(parts{mqttShared})) {
		c := w.consume(l, kind, fmt.Sprint(subscriberID, i), l.vhost, l.queue(), &l.Deliveries)
		w.await("setup", func() error { return unless(c.subscribed.Load(), "%s has not subscribed", c.name) })
	}
	if l.told.has(addedBinding) {
		_, err := w.admin().DeclareBinding(w.call(), &adminv1.DeclareBindingRequest{Binding: &adminv1.Binding{
			Vhost: l.vhost, Source: topicExchange, RoutingKey: keyPrefix + "*", Destination: l.queue(), DestinationType: adminv1.DestinationType_DESTINATION_TYPE_QUEUE}})
		w.require("setup", err)
	}
}
