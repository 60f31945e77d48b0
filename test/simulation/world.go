package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// patience is how long a healthy cluster may take for anything. Links wait up to 30 s between
// attempts, and so do members after a power cut.
const patience = 2 * time.Minute

// A world is one run of a scenario.
type world struct {
	scenario
	history
	t       *testing.T
	cluster *testcluster.Cluster

	// These end in this order: with the last event, the last publish, and the last client.
	faulty, publishing, serving context.Context
	senders, receivers          sync.WaitGroup

	// The history's lock guards these.
	nodes   []*testcluster.Node // the members
	claimed map[*testcluster.Node]bool
	lullEnd time.Duration

	backup   *backup.Backup  // the last one; the operator owns it
	bindings map[string]bool // whether a key must be bound or unbound
}

func (w *world) members() (nodes []*testcluster.Node) {
	w.locked(func() { nodes = w.nodes })
	return nodes
}

func (w *world) admin() *testcluster.Admin { return w.members()[0].Admin() }

func (w *world) configure(c *config.Config) {
	w.configurePlacement(c)
	w.configureRecords(c)
	if w.Paging {
		c.Queue.ResidentBytes = 256 << 10
	}
}

// run plays the scenario in the bubble of t, and leaves the violations in the history.
func (w *world) run(t *testing.T) {
	w.t, w.start, w.claimed = t, time.Now(), map[*testcluster.Node]bool{}
	w.cluster = testcluster.Start(t, startNodes, w.configure)
	w.nodes = slices.Clone(w.cluster.Nodes)
	var endFaults, endPublishing, endClients func()
	w.serving, endClients = context.WithCancel(t.Context())
	w.publishing, endPublishing = context.WithCancel(w.serving)
	w.faulty, endFaults = context.WithCancel(w.publishing)
	defer w.receivers.Wait()
	defer w.senders.Wait()
	defer endClients()

	idle := measure()
	w.define()
	w.grow()
	w.startClients()
	w.healLinks()
	for _, n := range w.nodes {
		w.mendDisk(n)
	}
	w.playEvents()
	endFaults()
	w.await("health", w.healthy)
	w.awaitProgress(w.now())
	endPublishing()
	w.awaitAnswers()
	w.awaitEmpty()
	w.await("relay", w.linkedDirectly)
	w.readBack()
	endClients()
	w.receivers.Wait()
	for _, l := range w.lanes {
		w.violations = append(w.violations, check(&w.history, l)...)
	}
	for _, n := range w.cluster.Nodes {
		for _, what := range n.Forgotten() {
			w.violate("forgotten", "%s: %s", n.Name, what)
		}
	}
	w.await("metadata", w.equalMetadata)
	w.checkBindings()
	w.checkRecords()
	w.awaitRelease(idle)
}

// eventually returns nil once the condition does, or else its last error.
func eventually(condition func() error) error {
	for end, wait := time.Now().Add(patience), 100*time.Millisecond; ; wait = min(wait*3/2, 2*time.Second) {
		if err := condition(); err == nil || time.Now().After(end) {
			return err
		}
		time.Sleep(wait)
	}
}

func (w *world) await(rule string, condition func() error) { w.require(rule, eventually(condition)) }

// require ends the run with a violation unless err is nil.
func (w *world) require(rule string, err error) {
	if err != nil {
		w.violate(rule, "at %v: %v", w.now(), err)
		w.t.FailNow()
	}
}

// call returns the context for one request.
func (w *world) call() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience/2)
	w.t.Cleanup(cancel)
	return ctx
}

func toJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

func (w *world) load(d definitions) {
	_, err := w.admin().ImportDefinitions(w.call(),
		&adminv1.ImportDefinitionsRequest{Definitions: toJSON(d), SpreadLeaders: true})
	w.require("setup", err)
}

func (w *world) define() {
	d := definitions{"users": {{"name": user, "password": user, "tags": ""}}}
	d.vhost(binderVHost)
	d.queue(binderVHost, mainQueue, topicExchange, object{"x-queue-type": quorum, "x-max-length": 1})
	var addresses []string
	for _, n := range w.nodes {
		addresses = append(addresses, n.AMQP())
	}
	for _, name := range sorted(w.Lanes) {
		l := &lane{parts: w.Lanes[name], vhost: name}
		l.define(d, w.random(name), addresses)
		w.lanes = append(w.lanes, l)
	}
	w.load(d)
}

// clients returns those of the kinds that the lane has, or else the first.
func (l *lane) clients(kinds parts) parts {
	if l.has(kinds...) {
		return l.among(kinds)
	}
	return kinds[:1]
}

func (w *world) consume(l *lane, kind part, role, vhost, queue string, into *[]*delivery) *consumer {
	c := &consumer{client: w.newClient(l, kind, role), id: role, vhost: vhost, queue: queue, into: into}
	w.receivers.Go(c.run)
	return c
}

// startClients starts the consumers, and the publishers once every message has a way.
func (w *world) startClients() {
	for _, l := range w.lanes {
		if l.has(deadLetters) {
			w.consume(l, consume091, letterQueue, l.vhost, letterQueue, &l.letters)
		}
		if l.has(mqttSinks...) {
			w.subscribe(l)
			continue
		}
		for _, kind := range l.clients(consumers) {
			w.consume(l, kind, string(kind), l.vhost, mainQueue, &l.deliveries)
		}
	}
	w.await("setup", w.linksRun)
	time.Sleep(bindingTime)
	for _, l := range w.lanes {
		for _, kind := range l.clients(publishers) {
			w.senders.Go((&publisher{client: w.newClient(l, kind, string(kind)), unreleased: map[uint16]bool{}}).run)
		}
	}
	w.senders.Go(w.changeBindings)
}

// bindingTime is how long a subscription may take to reach the upstream of a federated exchange.
const bindingTime = time.Second

func (w *world) subscribe(l *lane) {
	for i, kind := range slices.Concat(l.among(mqttSinks), l.among(parts{mqttShared})) {
		c := w.consume(l, kind, fmt.Sprint(subscriberID, i), l.vhost, l.queue(), &l.deliveries)
		w.await("setup", func() error { return unless(c.subscribed.Load(), "%s has not subscribed", c.name) })
	}
	if l.has(addedBinding) {
		_, err := w.admin().DeclareBinding(w.call(), &adminv1.DeclareBindingRequest{Binding: &adminv1.Binding{
			Vhost: l.vhost, Source: topicExchange, RoutingKey: keyPrefix + "*", Destination: l.queue(), DestinationType: adminv1.DestinationType_DESTINATION_TYPE_QUEUE}})
		w.require("setup", err)
	}
}

func unless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func (w *world) linksRun() error {
	r, err := w.admin().ListLinks(w.call(), &adminv1.ListLinksRequest{})
	for _, l := range w.lanes {
		if l.has(links...) && !slices.ContainsFunc(r.GetLinks(), func(k *adminv1.Link) bool {
			return k.GetVhost() == l.vhost && k.GetState() == adminv1.LinkState_LINK_STATE_RUNNING
		}) {
			return fmt.Errorf("the link of lane %s does not run: %v %v", l.vhost, r, err)
		}
	}
	return nil
}
