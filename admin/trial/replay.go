package trial

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/frontend/link"
)

// attempt is a message with the queues that it reaches here.
type attempt struct {
	publish
	targets []*routing.Queue
}

// replayBatch publishes the copies here, and counts their outcomes.
func (t *tap) replayBatch(ctx context.Context, sink link.Sink, batch []link.Message) error {
	routes := t.broker.Routes(t.vhost)
	if routes == nil {
		return meta.ErrNoVHost
	}
	attempts := make([]attempt, 0, len(batch))
	for i := range batch {
		p, ok := parseCopy(&batch[i])
		if !ok {
			t.tally.gap("messages in the firehose of vhost '%s' that cannot be read", t.vhost)
			continue
		}
		x := routes.Exchange(p.message.Exchange)
		if x == nil {
			t.tally.add(t.base.withoutExchange(t.subject(&p)))
			continue
		}
		targets, _ := routes.RouteMessage(nil, x, &p.routing)
		attempts = append(attempts, attempt{p, targets})
	}
	for len(attempts) > 0 {
		n, err := t.send(ctx, sink, attempts)
		if err != nil {
			return err
		}
		attempts = attempts[n:]
	}
	return nil
}

func (t *tap) subject(p *publish) subject {
	return subject{t.vhost, p.message.Exchange, p.message.RoutingKey}
}

// send returns how many of the messages it has tried. A sink tries none after one that is invalid,
// and reports that error for all of them.
func (t *tap) send(ctx context.Context, sink link.Sink, attempts []attempt) (tried int, _ error) {
	messages := make([]link.Message, len(attempts))
	for i := range attempts {
		messages[i] = attempts[i].message
	}
	begin := time.Now()
	if err := sink.Publish(ctx, messages); err != nil {
		return 0, err
	}
	for tried < len(attempts) {
		confirms, err := sink.Confirms(ctx)
		if err != nil {
			return tried, err
		}
		wait := time.Since(begin)
		for _, c := range confirms {
			if c.Err != nil && !errors.Is(c.Err, link.ErrUnroutable) && !errors.Is(c.Err, link.ErrNacked) {
				t.tally.addJudged(t.subject(&attempts[tried].publish), refused, c.Err.Error())
				return tried + 1, nil
			}
			t.tally.edit(func(f *findings) { f.noteConfirms(c.Count, wait) })
			for range c.Count {
				t.count(&attempts[tried], errors.Is(c.Err, link.ErrNacked))
				tried++
			}
		}
	}
	return tried, nil
}

func (t *tap) count(a *attempt, nacked bool) {
	if nacked && !slices.ContainsFunc(a.targets, t.mayRefuse) {
		t.tally.addJudged(t.subject(&a.publish), refused, "a queue here was unavailable, or could not store them")
		return
	}
	var reached []string
	for _, q := range a.targets {
		if !q.Delays() && !q.History() {
			reached = append(reached, q.Def.Name)
		}
	}
	s := t.base.compare(t.subject(&a.publish), a.routed, reached)
	s.partial = s.partial || nacked
	t.tally.add(s)
}

// mayRefuse reports whether it depends on its consumers that a queue accepts a message. Those are at
// RabbitMQ, and the firehose does not say what it has refused.
func (t *tap) mayRefuse(q *routing.Queue) bool {
	if q.Tapped() {
		return false
	}
	s := t.broker.SettingsOf(q.Def)
	return q.DropsRepetitions() || (s != nil && (s.MaxLength >= 0 || s.MaxBytes >= 0))
}
