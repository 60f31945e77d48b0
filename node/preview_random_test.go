package node_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var previewSeeds = flag.Int("previews", 4, "seeds of TestRandomPreviews")

// TestRandomPreviews previews a change, makes it, and compares the prediction with the broker's record
// of losses. -run TestRandomPreviews/^7$ -previews 300 repeats one seed.
func TestRandomPreviews(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	tally := map[string]int{}
	for seed := range *previewSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				nodes := 1
				if seed%4 == 3 {
					nodes = 3
				}
				w := &previewWorld{three: &three{testcluster.Start(t, nodes), t}, Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
				short := func(name string) bool { return len(name) < 255 } // a letter goes before it
				w.names = testawkward.New(rand.New(rand.NewPCG(uint64(seed), 1))).Names(8, testawkward.UTF8, testawkward.NoControls, short)
				w.build()
				for _, change := range []func() plannedChange{w.setPolicy, w.convert, w.setPolicy, w.deletePolicy, w.importFile, w.convert} {
					tally[w.check(change())]++
				}
			})
		})
	}
	for _, outcome := range slices.Sorted(maps.Keys(tally)) {
		t.Logf("%5d %s", tally[outcome], outcome)
	}
}

type jsonObject = map[string]any

// previewWorld is a random topology with backlogs.
type previewWorld struct {
	*three
	*rand.Rand
	names                       []string // of queues after a q, and of exchanges after an x
	queues, exchanges, bindings []jsonObject
	publisher                   *channel
	sent                        int
	story                       []string
}

// plannedChange is a change whose preview has been taken.
type plannedChange struct {
	kind    string
	effects *adminv1.Effects
	make    func()
}

func (w *previewWorld) oneOf(list ...string) string { return list[w.IntN(len(list))] }

func (w *previewWorld) chance(percent int) bool { return w.IntN(100) < percent }

func (w *previewWorld) nameIn(list []jsonObject) string {
	return list[w.IntN(len(list))]["name"].(string)
}

func (w *previewWorld) admin() *testcluster.Admin { return w.Nodes[w.IntN(len(w.Nodes))].Admin() }

func (w *previewWorld) tell(v ...any) { w.story = append(w.story, fmt.Sprintln(v...)) }

// anyKey and anyExchange may name what does not exist, or not yet.
func (w *previewWorld) anyKey() string      { return "q" + w.names[w.IntN(6)] }
func (w *previewWorld) anyExchange() string { return "x" + w.names[w.IntN(4)] }

// limits returns keys that operator policies have too.
func (w *previewWorld) limits(percent int) jsonObject {
	keys := jsonObject{}
	if w.chance(percent) {
		keys["max-length"] = w.IntN(14)
	}
	if w.chance(8) {
		keys["max-length-bytes"] = w.IntN(300)
	}
	if w.chance(3) {
		keys["message-ttl"] = 50
	}
	if w.chance(25) {
		keys["overflow"] = w.oneOf("drop-head", "reject-publish", "reject-publish", "reject-publish-dlx")
	}
	return keys
}

func (w *previewWorld) addRoute(keys jsonObject) {
	keys["dead-letter-exchange"] = w.oneOf("", w.anyExchange(), w.anyExchange())
	if w.chance(80) {
		keys["dead-letter-routing-key"] = w.anyKey()
	}
}

func (w *previewWorld) addQueue() {
	keys, args := w.limits(30), jsonObject{}
	if w.chance(40) {
		w.addRoute(keys)
	}
	keys["queue-type"] = w.oneOf("classic", "classic", "quorum")
	for key, v := range keys {
		args["x-"+key] = v
	}
	w.queues = append(w.queues, jsonObject{"name": "q" + w.names[len(w.queues)], "durable": true, "arguments": args})
}

func (w *previewWorld) addExchange() {
	args := jsonObject{}
	if w.chance(40) {
		args["alternate-exchange"] = w.anyExchange()
	}
	w.exchanges = append(w.exchanges, jsonObject{"name": "x" + w.names[len(w.exchanges)], "durable": true, "arguments": args,
		"type": w.oneOf("direct", "direct", "topic", "topic", "fanout", "fanout", "headers", "x-random")})
}

func (w *previewWorld) addBinding() {
	b := jsonObject{"source": w.nameIn(w.exchanges), "destination_type": "queue", "destination": w.nameIn(w.queues),
		"routing_key": w.oneOf(w.anyKey(), w.anyKey(), "#", "*"), "arguments": jsonObject{"colour": w.oneOf("red", "blue")}}
	if w.chance(15) {
		b["destination_type"], b["destination"] = "exchange", w.nameIn(w.exchanges)
	}
	if !slices.ContainsFunc(w.bindings, func(o jsonObject) bool { return fmt.Sprint(o) == fmt.Sprint(b) }) {
		w.bindings = append(w.bindings, b)
	}
}

func (w *previewWorld) policy(name string, operator bool) *adminv1.Policy {
	some := func() string { return regexp.QuoteMeta(w.anyKey()) }
	half := "^q(" + regexp.QuoteMeta(w.names[0]) + "|" + regexp.QuoteMeta(w.names[1]) + "|" + regexp.QuoteMeta(w.names[2]) + ")$"
	p := &adminv1.Policy{Vhost: "/", Name: name, Operator: operator, Priority: w.Int32N(3),
		Pattern: w.oneOf(some(), some()+"|"+some(), half, "^q"), ApplyTo: w.oneOf("queues", "queues", "classic_queues", "quorum_queues")}
	keys := w.limits(80)
	if w.chance(8) || len(keys) == 0 {
		keys["queue-type"] = w.oneOf("classic", "quorum")
	}
	if !operator && w.chance(75) {
		w.addRoute(keys)
		switch {
		case w.chance(15):
			keys["dead-letter-strategy"], keys["overflow"] = "at-least-once", "reject-publish"
		case w.chance(15):
			keys["alternate-exchange"], p.ApplyTo, p.Pattern = w.anyExchange(), "all", p.Pattern+"|^x"
		}
	}
	p.Definition = string(orPanic(json.Marshal(keys)))
	return p
}

// file returns the topology, with some new policies.
func (w *previewWorld) file(policies int) []byte {
	list := []jsonObject{}
	for _, i := range w.Perm(4)[:policies] {
		p := w.policy(fmt.Sprint("p", i), false)
		list = append(list, jsonObject{"name": p.Name, "pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority,
			"definition": json.RawMessage(p.Definition)})
	}
	file := orPanic(json.Marshal(jsonObject{"queues": w.queues, "exchanges": w.exchanges, "bindings": w.bindings, "policies": list}))
	w.tell(string(file))
	return file
}

func (w *previewWorld) build() {
	for range 5 {
		w.addQueue()
	}
	for range 3 {
		w.addExchange()
	}
	for range 2 + w.IntN(5) {
		w.addBinding()
	}
	orPanic(w.admin().ImportDefinitions(w.t.Context(), &adminv1.ImportDefinitionsRequest{Vhost: "/", Definitions: w.file(w.IntN(3)), SpreadLeaders: true}))
	w.publisher = w.channel(w.t, 0)
}

// fill publishes messages of several sizes, keys and headers. Full queues may refuse them. Some expire
// at once, so that queues have dead letters from before the change.
func (w *previewWorld) fill() {
	for range 45 {
		w.sent++
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: fmt.Sprint(w.sent), Body: make([]byte, 1<<w.IntN(7)),
			Headers: amqp.Table{"colour": w.oneOf("red", "blue")}}
		if w.chance(10) {
			m.Expiration = "1"
		}
		if w.chance(3) {
			m.Headers["CC"] = []any{w.anyKey()}
		}
		w.publisher.must(w.publisher.Publish(w.oneOf("", "", "", w.nameIn(w.exchanges)), w.nameIn(w.queues), false, false, m))
	}
	w.tell(w.settle())
}

func (w *previewWorld) previews() adminv1.PreviewServiceClient {
	return adminv1.NewPreviewServiceClient(w.admin())
}

// prepare sets a policy that the next change needs to have an effect.
func (w *previewWorld) prepare(p *adminv1.Policy) {
	w.tell("prepare", p)
	orPanic(w.admin().PutPolicy(w.t.Context(), &adminv1.PutPolicyRequest{Policy: p}))
}

func (w *previewWorld) setPolicy() plannedChange {
	p, ctx := w.policy(fmt.Sprint("p", w.IntN(4)), w.chance(25)), w.t.Context()
	w.fill()
	w.tell("set", p)
	return plannedChange{"policy", orPanic(w.previews().PreviewPolicy(ctx, &adminv1.PreviewPolicyRequest{Policy: p})).Effects,
		func() { orPanic(w.admin().PutPolicy(ctx, &adminv1.PutPolicyRequest{Policy: p})) }}
}

func (w *previewWorld) deletePolicy() plannedChange {
	all, ctx := slices.Collect(w.node(0).Broker().State().Policies()), w.t.Context()
	old := all[w.IntN(len(all))]
	p := &adminv1.Policy{Vhost: "/", Name: old.Name, Operator: old.Operator}
	if w.chance(60) { // one that shields queues from the others
		p = &adminv1.Policy{Vhost: "/", Name: "shield", Operator: old.Operator, Priority: 9, Pattern: old.Pattern, Definition: `{"max-length": 99}`}
		if !p.Operator && w.chance(50) {
			keys := jsonObject{"dead-letter-strategy": "at-least-once", "overflow": "reject-publish"}
			w.addRoute(keys)
			p.Definition, p.ApplyTo = string(orPanic(json.Marshal(keys))), "quorum_queues"
		}
		w.prepare(p)
	}
	w.fill()
	w.tell("delete", p)
	return plannedChange{"deletion", orPanic(w.previews().PreviewPolicy(ctx, &adminv1.PreviewPolicyRequest{Policy: p, Delete: true})).Effects,
		func() {
			orPanic(w.admin().DeletePolicy(ctx, &adminv1.DeletePolicyRequest{Vhost: "/", Name: p.Name, Operator: p.Operator}))
		}}
}

func (w *previewWorld) convert() plannedChange {
	name, kind, ctx := w.nameIn(w.queues), "quorum", w.t.Context()
	if w.node(0).Broker().State().Queue("/", name).Type == kind {
		kind = "classic"
	}
	if w.chance(80) { // a policy that waits for the new type
		p := w.policy("typed", w.chance(25))
		p.Pattern, p.ApplyTo, p.Priority = regexp.QuoteMeta(name), kind+"_queues", 2
		w.prepare(p)
	}
	w.fill()
	w.tell("convert", name, kind)
	r := &adminv1.PreviewConversionRequest{Vhost: "/", Name: name, Type: kind}
	effects := orPanic(w.previews().PreviewConversion(ctx, r)).Effects
	return plannedChange{"conversion", effects, func() {
		_, err := w.admin().ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: name, Type: kind})
		if err != nil && !strings.Contains(effects.String(), "cannot be converted") {
			w.t.Error(err)
		}
	}}
}

func (w *previewWorld) importFile() plannedChange {
	w.fill()
	for _, add := range []func(){w.addQueue, w.addExchange, w.addBinding, w.addBinding} {
		if w.chance(40) {
			add()
		}
	}
	prune, gone := w.chance(50), w.oneOf("", w.anyKey(), w.anyExchange())
	if prune {
		goes := func(o jsonObject) bool { return o["name"] == gone || o["source"] == gone || o["destination"] == gone }
		w.queues, w.exchanges = slices.DeleteFunc(w.queues, goes), slices.DeleteFunc(w.exchanges, goes)
		w.bindings = slices.DeleteFunc(w.bindings[w.IntN(2):], goes)
	}
	w.tell("import, prune:", prune)
	file := w.file(1 + w.IntN(3))
	apply := func(dry bool) *adminv1.Effects {
		r := &adminv1.ApplyDefinitionsRequest{Vhost: "/", Definitions: file, Prune: prune, DryRun: dry}
		return orPanic(w.admin().ApplyDefinitions(w.t.Context(), r)).Plan.Effects
	}
	return plannedChange{"import", apply(true), func() { apply(false) }}
}

// check makes a change, and returns how it compares with its preview.
func (w *previewWorld) check(c plannedChange) (outcome string) {
	before := w.stock()
	c.make()
	w.tell(w.settle())
	after, said := w.stock(), int(c.effects.Discarded)
	w.tell("losses before:", before.losses, "\nand after:", after.losses)
	lost := after.lost - before.lost
	if copies := lost + after.held - before.held; copies < 0 {
		w.t.Errorf("%d messages are gone without a record", -copies)
	} else if copies > 0 && c.effects.UpTo && lost > said {
		// The record counts every copy that an exchange has made, but a bound no more than there were messages.
		maps.DeleteFunc(before.ready, func(id string, _ bool) bool { return after.ready[id] })
		lost, outcome = len(before.ready), " (counted by ids)"
	}
	if lost > said || (lost < said && !c.effects.UpTo) || c.effects.Uncounted > 0 || w.t.Failed() {
		w.t.Fatalf("%sdiscarded %d after the preview %v", strings.Join(w.story, ""), lost, c.effects)
	}
	switch {
	case c.effects.UpTo && lost == said:
		return c.kind + ": bound, reached" + outcome
	case c.effects.UpTo:
		return c.kind + ": bound, not reached" + outcome
	case said > 0:
		return c.kind + ": exact, not 0"
	}
	return c.kind + ": exact, 0"
}

// settle waits until no message moves, and describes the queues. It pauses for longer than a queue
// waits before it retries dead letters or follows a policy to another type.
func (c *three) settle() (queues string) {
	for {
		time.Sleep(2500 * time.Millisecond)
		now := ""
		for _, q := range orPanic(c.Nodes[0].Admin().ListQueues(c.t.Context(), &adminv1.ListQueuesRequest{})).Queues {
			now += fmt.Sprintf("%s %s %d+%d; ", q.Name, q.Type, q.MessagesReady, q.MessagesDlx)
		}
		if now == queues {
			return queues
		}
		queues = now
	}
}

// messageStock is what all queues hold, and have lost so far.
type messageStock struct {
	held, lost int
	ready      map[string]bool // by message id
	losses     []string
}

func (c *three) stock() messageStock {
	s, admin, ctx := messageStock{ready: map[string]bool{}}, c.Nodes[0].Admin(), c.t.Context()
	for _, l := range orPanic(admin.ListLosses(ctx, &adminv1.ListLossesRequest{})).Losses {
		s.lost += int(l.Messages)
		s.losses = append(s.losses, fmt.Sprintf("%s %s %d;", l.Name, l.Reason, l.Messages))
	}
	for _, q := range orPanic(admin.ListQueues(ctx, &adminv1.ListQueuesRequest{})).Queues {
		s.held += int(q.MessagesReady + q.MessagesDlx)
		for _, m := range orPanic(admin.PeekMessages(ctx, &adminv1.PeekMessagesRequest{Vhost: "/", Name: q.Name, Count: 1000})).Messages {
			s.ready[m.Properties.GetMessageId()] = true
		}
	}
	return s
}
