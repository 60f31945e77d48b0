package simulation

import (
	"cmp"
	"context"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// tokenRing sends messages round and round, so that a copy that is not of one instant misses some:
//
//	main -> application -> second -> application -> [delayed exchange] -> waiting -> expiry -> main
//
// Its publisher also fills a queue that nobody consumes.
const tokenRing part = "token-ring"

const (
	waitingQueue = "waiting"
	vaultQueue   = "vault"
	tokenCount   = 8
	tokenRest    = 700 * time.Millisecond
)

// ring is the state of that workload. The history's lock guards it.
type ring struct {
	*world
	tokens, deposits []*contract.Publish
	hops             map[tokenCopy]int64         // the highest that was confirmed
	seen             map[tokenCopy]time.Duration // when it was last passed on
	over             bool
	types            map[string]part // of the queues; constant after define
}

// A tokenCopy is a token on one side of a forced promotion.
type tokenCopy struct {
	id        string
	successor bool
}

func (w *world) circlingTokens(p part) workload {
	r := &ring{world: w, hops: map[tokenCopy]int64{}, seen: map[tokenCopy]time.Duration{}}
	run := func(v *visitor, f func(*visitor, visit) error) {
		w.receivers.Go(func() {
			v.roam(w.serving, func(n *testcluster.Node) error {
				return v.connect(n, func(c visit) error { return cmp.Or(c.Confirm(false), f(v, c)) })
			})
		})
	}
	return workload{
		define: r.define,
		start: func() {
			for _, queue := range []string{mainQueue, secondQueue} {
				run(w.newVisitor(p, queue), func(v *visitor, c visit) error { return r.pass(v, c, queue) })
			}
			v := w.newVisitor(p, "mint")
			w.senders.Go(func() {
				v.roam(w.publishing, func(n *testcluster.Node) error {
					return v.connect(n, func(c visit) error { return r.mint(v, c) })
				})
			})
		},
		promoted: func() { r.audit(w.Promotion.Complete) },
		finish: func() {
			r.audit(contract.Never)
			w.Locked(func() { r.over = true })
		},
		check: func() {},
	}
}

func (r *ring) define(d definitions) {
	vhost, rng := string(tokenRing), r.random(tokenRing, "types")
	r.types = map[string]part{}
	for _, name := range []string{mainQueue, secondQueue, vaultQueue} {
		r.types[name] = pick(rng, queues...)
		d.queue(vhost, name, topicExchange, object{"x-queue-type": r.types[name]})
	}
	d.add("policies", vhost, "endless", object{"pattern": "", "apply-to": "queues", "definition": object{"delivery-limit": -1}})
	d.add("exchanges", vhost, entryExchange, object{"type": "x-delayed-message", "durable": true,
		"arguments": object{"x-delayed-type": "fanout", "x-queue-type": pick(rng, queues...)}})
	d.queue(vhost, waitingQueue, entryExchange, object{"x-queue-type": pick(rng, queues...), "x-message-ttl": tokenRest.Milliseconds(),
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": mainQueue})
}

func (r *ring) mint(v *visitor, c visit) error {
	err := c.Confirm(false)
	for err == nil && pause(v.publishing, upTo(v.rng, 600*time.Millisecond)) {
		queue, list := vaultQueue, &r.deposits
		if v.count < tokenCount {
			queue, list = mainQueue, &r.tokens
		}
		var p *contract.Publish
		if p, err = v.send(c, "", queue); p.Outcome == contract.Confirmed {
			r.Locked(func() { *list = append(*list, p) })
		}
	}
	return err
}

// pass acknowledges each token once the next queue has confirmed it. It drops duplicates, which
// would hide a loss.
func (r *ring) pass(v *visitor, c visit, queue string) error {
	deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for m := range deliveries {
		time.Sleep(upTo(v.rng, 200*time.Millisecond))
		hop, _ := m.Headers["hop"].(int64)
		token, drop := tokenCopy{id: string(m.Body)}, false
		r.Locked(func() {
			token.successor = r.Promotion.Succeeds(c.by.Node, c.by.From)
			drop = r.over || hop < r.hops[token]
		})
		if !drop {
			confirm, err := c.PublishWithDeferredConfirm(given(queue == secondQueue, entryExchange), secondQueue, false, false, amqp.Publishing{
				DeliveryMode: amqp.Persistent, Body: m.Body, Headers: amqp.Table{"hop": hop + 1, "x-delay": pick(v.rng, 0, tokenRest).Milliseconds()}})
			if err != nil || !confirm.Wait() {
				return amqp.ErrClosed
			}
			r.Locked(func() { r.hops[token], r.seen[token] = max(r.hops[token], hop+1), r.Now() })
		}
		if err := m.Ack(false); err != nil {
			return err
		}
	}
	return contract.ErrCancelled
}

// audit requires that the primary has the tokens and deposits that were confirmed before a time.
func (r *ring) audit(before time.Duration) {
	var tokens, deposits []*contract.Publish
	r.Locked(func() {
		later := func(p *contract.Publish) bool { return p.To >= before }
		tokens, deposits = slices.DeleteFunc(slices.Clone(r.tokens), later), slices.DeleteFunc(slices.Clone(r.deposits), later)
	})
	from, forked := r.Now(), r.Promotion != nil
	r.awaitUnless(func() bool {
		return slices.ContainsFunc(tokens, func(p *contract.Publish) bool { return r.seen[tokenCopy{p.ID, forked}] < from })
	})
	for _, p := range tokens {
		var last time.Duration
		r.Locked(func() { last = r.seen[tokenCopy{p.ID, forked}] })
		r.Judge("token", last >= from, false, "%s is gone at %v; the primary last passed it on at %v", p.ID, from, last)
	}
	r.await("relay", r.linkedDirectly)
	var gets int
	r.Locked(func() { gets = len(r.deposits) })
	ctx, cancel := context.WithTimeout(r.t.Context(), patience/2+time.Duration(4*gets)*r.step()) // each get is a request to the leader
	defer cancel()
	vault, err := r.admin().GetMessages(ctx, &adminv1.GetMessagesRequest{Vhost: string(tokenRing), Name: vaultQueue, Count: 10_000,
		AckMode: adminv1.AckMode_ACK_MODE_REQUEUE})
	r.require("vault", err)
	held := map[string]int{}
	for _, m := range vault.GetMessages() {
		held[string(m.GetBody())]++
	}
	for _, p := range deposits {
		rescued := forked && before == contract.Never // a rescue may repeat messages
		r.judgeDeposit(p, held[p.ID], r.types[vaultQueue], rescued)
	}
}

// judgeDeposit requires that a vault of that type has one copy of p. Each hand-back may double those of
// a classic queue.
func (w *world) judgeDeposit(p *contract.Publish, copies int, kind part, rescued bool) {
	most := 1
	if kind == classic {
		w.Locked(func() { most <<= w.HandBacks(contract.Span{From: p.From, To: w.Now()}) })
	}
	w.Judge("vault", copies > 0, false, "at %v it lacks %v", w.Now(), p)
	w.Judge("vault once", copies <= 1, rescued || (1 < copies && copies <= most), "at %v it has %d copies of %v", w.Now(), copies, p)
}
