package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// A workload is an application that runs beside the lanes and meets all events. Its virtual host has
// the name of its part.
type workload struct {
	// define, which may be nil, adds what it needs. start starts its clients.
	define func(definitions)
	start  func()
	// finish waits for its last messages, once the publishers have ended.
	finish func()
	// check applies its rules, once all clients have ended.
	check func()
	// promoted, which may be nil, applies its rules between a forced promotion and the rescue.
	promoted func()
	// rest, which may be nil, prepares for another primary. The workload goes on at resume.
	rest func() (resume func())
}

const (
	exclusiveQueues  part = "exclusive-queues"
	autoDeleteQueues part = "auto-delete-queues"
	expiringQueues   part = "expiring-queues"
	retainedMessages part = "retained-messages"
	wills            part = "wills"
	redrive          part = "redrive"
	undone           part = "undo"
)

var (
	temporaries   = parts{exclusiveQueues, autoDeleteQueues, expiringQueues}
	workloadParts = append(parts{retainedMessages, wills, redrive, undone, broadcast, topologyFiles}, temporaries...)
)

// lastingEvents returns the workloads and short logs in focus, or random ones if nothing is.
func (s scenario) lastingEvents(focus parts) (events []event) {
	for _, p := range append(parts{shortLogs}, workloadParts...) {
		odds := 5
		if p == shortLogs {
			odds = 3
		}
		if focus.has(p) || len(focus) == 0 && s.random(p).IntN(odds) == 0 {
			events = append(events, event{Part: p})
		}
	}
	return events
}

func (w *world) addWorkloads(d definitions) {
	makers := map[part]func(part) workload{
		exclusiveQueues: w.contendedQueue, autoDeleteQueues: w.contendedQueue, expiringQueues: w.delayedJobs,
		retainedMessages: w.retainedTopics, wills: w.mortalDevices, redrive: w.redrivenJobs, undone: w.undoneMistakes,
		tokenRing: w.circlingTokens, storedOffsets: w.offsetKeeper, keepsakes: w.keptMessages, lastWords: w.lastMessages,
		broadcast: w.broadcastBodies, lagProbes: w.probedLags, tenants: w.changingTenants, definitionsFile: w.overruledFile,
		keptStrays: w.reroutedStrays, topologyFiles: w.deployedFiles,
	}
	for _, p := range append(parts{tokenRing, storedOffsets, keepsakes, lastWords, lagProbes, tenants, definitionsFile, keptStrays}, workloadParts...) {
		if w.plans(p) || (p == lagProbes && w.plans(laggingCuts...)) || (p == keptStrays && w.plansStrays()) {
			l := makers[p](p)
			if d.vhost(string(p)); l.define != nil {
				l.define(d)
			}
			w.workloads = append(w.workloads, l)
		}
	}
}

// A visitor is a client of a workload.
type visitor struct {
	*world
	vhost, name string
	rng         *rand.Rand
	count       int        // of the ids that it has made
	excused     int        // of its requests as an operator
	size        int        // of its next bodies, or 0 for just the id
	headers     amqp.Table // of its messages
	arguments   amqp.Table // of its consumers
}

func (w *world) newVisitor(p part, role ...any) *visitor {
	name := string(p) + "/" + fmt.Sprint(role...)
	return &visitor{world: w, vhost: string(p), name: name, rng: w.random(name)}
}

func (v *visitor) newID() string {
	v.count++
	return fmt.Sprint(v.name, "#", v.count)
}

// roam calls visit with random nodes until ctx ends. It pauses after a visit that has failed.
func (v *visitor) roam(ctx context.Context, visit func(*testcluster.Node) error) {
	for ctx.Err() == nil {
		if visit(pick(v.rng, v.members()...)) != nil {
			pause(ctx, upTo(v.rng, reconnectPause))
		}
	}
}

// A visit is a visitor's connection in AMQP 0-9-1.
type visit struct {
	channel
	socket *socket
	by     *contract.Connection
}

// connect calls f with a new connection, which it cuts afterwards.
func (v *visitor) connect(n *testcluster.Node, f func(visit) error) error {
	s, err := v.dial(n.AMQP())
	if err != nil {
		return err
	}
	defer s.cancel()
	ch, err := openChannel(s, v.vhost)
	if err != nil {
		return err
	}
	return f(visit{ch, s, &contract.Connection{Span: v.Begin(), Name: v.name, Node: n.Name}})
}

// send publishes a persistent message on a channel in confirm mode, and waits for the answer.
func (v *visitor) send(c visit, exchange, key string) (*contract.Publish, error) {
	p := &contract.Publish{Span: v.Begin(), Message: contract.Message{ID: v.newID(), Size: v.size}, By: c.by}
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: v.headers, Body: []byte(p.ID)}
	if p.Size > 0 {
		m.Body = body(p.Message)
	}
	confirm, err := c.PublishWithDeferredConfirm(exchange, key, false, false, m)
	if err == nil && confirm.Wait() {
		p.To, p.Outcome = v.Now(), contract.Confirmed
	}
	return p, c.failure()
}

// deposit sends so many messages through a node, and returns those that were confirmed.
func (v *visitor) deposit(n *testcluster.Node, exchange, key string, count int) (confirmed []*contract.Publish, _ error) {
	err := v.connect(n, func(c visit) error {
		if err := c.Confirm(false); err != nil {
			return err
		}
		for range count {
			p, err := v.send(c, exchange, key)
			if p.Outcome != contract.Confirmed {
				return fmt.Errorf("%v: %w", p, cmp.Or(err, errNacked))
			}
			confirmed = append(confirmed, p)
		}
		return nil
	})
	return confirmed, err
}

var errNacked = errors.New("the broker has refused a message")

// fetch returns the ids of all ready messages of a queue.
func (v *visitor) fetch(n *testcluster.Node, queue string, mode adminv1.AckMode) (ids []string, _ error) {
	r, err := n.Admin().GetMessages(v.call(), &adminv1.GetMessagesRequest{Vhost: v.vhost, Name: queue, Count: 10_000, AckMode: mode})
	for _, m := range r.GetMessages() {
		ids = append(ids, label(m.GetBody()))
	}
	return ids, err
}

// collect consumes a queue until all clients end. decide may take its time; nil acknowledges at once.
func (v *visitor) collect(queue string, into *[]*contract.Delivery, decide func(id string) contract.Outcome) {
	v.receivers.Go(func() {
		v.roam(v.serving, func(n *testcluster.Node) error {
			return v.connect(n, func(c visit) error {
				if err := c.Qos(maxPrefetch, 0, false); err != nil {
					return err
				}
				deliveries, err := c.Consume(queue, "", false, false, false, false, v.arguments)
				if err != nil {
					return err
				}
				for m := range deliveries {
					d := &contract.Delivery{Span: v.Begin(), ID: label(m.Body), By: c.by, Marked: m.Redelivered, Outcome: contract.Acked}
					if d.Reason, _ = m.Headers["x-last-death-reason"].(string); decide != nil {
						d.Outcome = decide(d.ID)
					}
					d.To = v.Now()
					v.Locked(func() { *into = append(*into, d) })
					if d.Outcome == contract.Acked {
						err = m.Ack(false)
					} else {
						err = m.Reject(false)
					}
					if err != nil {
						return err
					}
				}
				return contract.ErrCancelled
			})
		})
	})
}

// awaitUnless waits while missing, which runs with the lock held, is true. The rules report what never comes.
func (w *world) awaitUnless(missing func() bool) {
	_ = eventually(func() error {
		w.Lock()
		defer w.Unlock()
		return unless(!missing(), "messages are missing")
	})
}

// idleTime returns a pause that is often none, so that a request meets the end of what came before.
func (v *visitor) idleTime() time.Duration {
	return pick(v.rng, 0, upTo(v.rng, 20*time.Millisecond), upTo(v.rng, 5*time.Second))
}
