package simulation

import (
	"cmp"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/contract"
)

// A janitor purges a lane's queue, or deletes and declares its second one, while clients use it.
type janitor struct{ client }

const janitorPause = 6 * time.Second // at most, beside calmStart

func (j *janitor) run() {
	for pause(j.faulty, calmStart+upTo(j.rng, janitorPause)) {
		if j.kind == purges {
			_ = j.remove(contract.Purge, &j.lane.Queue, func(ch channel) error { return failure(ch.QueuePurge(mainQueue, false)) })
			continue
		}
		j.renew()
	}
}

func (j *janitor) renew() {
	if err := j.Record(contract.Incident{Name: "absence", Effect: contract.Absent, Queue: j.lane.second.Name}, j.replace); err != nil {
		j.Violate("stuck", "%s: %v", j.name, err)
	}
}

func (j *janitor) replace() error {
	return cmp.Or(eventually(func() error {
		return j.remove(contract.Delete, j.lane.second, func(ch channel) error { return failure(ch.QueueDelete(secondQueue, false, false, false)) })
	}), eventually(func() error {
		return j.request(func(ch channel, node string) error {
			// A node that is cut off "continues with what it has", so it may answer for the deleted queue.
			var stale bool
			j.Locked(func() {
				stale = slices.ContainsFunc(j.Incidents, func(i *contract.Incident) bool {
					return i.Effect&contract.Isolate != 0 && i.Nodes[0] == node && j.Now() <= i.To+time.Second
				})
			})
			_, err := ch.QueueDeclare(secondQueue, true, false, false, false, amqp.Table{"x-queue-type": string(j.lane.second.Type)})
			return cmp.Or(err, ch.QueueBind(secondQueue, keyPrefix+"*", topicExchange, false, nil), unless(!stale, "%s is cut off", node))
		})
	}))
}

// remove records a request that takes messages out of q.
func (j *janitor) remove(effect contract.Effect, q *contract.Queue, f func(channel) error) error {
	return j.request(func(ch channel, _ string) error {
		return j.Record(contract.Incident{Name: string(j.kind), Effect: effect, Queue: q.Name}, func() error {
			if !j.lane.told.has(j.kind) {
				return nil
			}
			return f(ch)
		})
	})
}

// request calls f with a new channel to a random node.
func (j *janitor) request(f func(ch channel, node string) error) error {
	n := pick(j.rng, j.members()...)
	s, err := j.dial(n.AMQP())
	if err != nil {
		return err
	}
	defer s.cancel()
	ch, err := openChannel(s, j.lane.vhost)
	if err != nil {
		return err
	}
	return f(ch, n.Name)
}
