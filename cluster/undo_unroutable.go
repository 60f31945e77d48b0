package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/republish"
	"github.com/brokerd/brokerd/cluster/routing"
)

// maxUnroutableBytes bounds undo.Options.UnroutableBytes.
const maxUnroutableBytes = 192 << 20

// keepSetting returns the key keep-unroutable of an exchange, which is "" if nothing sets it. It is the
// only key that applies to the default exchange, which policies match by its name in permissions.
func keepSetting(s *meta.State, policies *policy.Set, vhost, exchange string) (age string, from policy.Origin) {
	if !s.MayStore(meta.FeatureUnroutable) {
		return "", from
	}
	effective := policies.ForExchange(cmp.Or(exchange, losses.DefaultExchange), "")
	if v, ok := effective.Get(policy.KeyUnroutable); ok {
		return v.Text, v.Origin
	}
	return undoDefaults(s, vhost)[policy.KeyUnroutable], from
}

// setKeeping tells publishers whether an exchange keeps its unroutable messages.
func (r *routes) setKeeping(vhost, exchange string) {
	age, _ := keepSetting(r.broker.applying.Load(), r.broker.policies.in(vhost), vhost, exchange)
	r.builder.SetKeepsUnroutable(vhost, exchange, ageOf(age))
}

// WithKeepSetting adds keep-unroutable to the settings of x, if it is set and they lack it.
func (b *Broker) WithKeepSetting(list []Setting, x *meta.Exchange) []Setting {
	age, from := keepSetting(b.State(), b.Policies(x.VHost), x.VHost, x.Name)
	listed := slices.ContainsFunc(list, func(s Setting) bool { return s.Key == policy.KeyUnroutable && s.Origin == from })
	if age == "" || listed {
		return list
	}
	return append(list, Setting{Key: policy.KeyUnroutable, Value: age, Origin: from})
}

// The functions below name the default exchange amq.default, as losses and undo do.

func exchangeNamed(v *routing.VHost, name string) *routing.Exchange {
	switch {
	case v == nil:
		return nil
	case name == losses.DefaultExchange:
		return v.Exchange("")
	}
	return v.Exchange(name)
}

// UnroutableAge returns how long an exchange keeps its unroutable messages, or 0.
func (b *Broker) UnroutableAge(vhost, exchange string) time.Duration {
	return exchangeNamed(b.Routes(vhost), exchange).KeepsUnroutable()
}

// MayTakeUnroutable reports whether the user could have received a kept message: by a binding with its
// key, or from the queue that it names. The caller has checked the permissions for the exchange.
func (a *Access) MayTakeUnroutable(exchange string, r *block.Record) bool {
	if exchange == losses.DefaultExchange {
		return a.CheckQueue(auth.Read, string(r.RoutingKey)) == nil
	}
	switch {
	case !a.user.RestrictsTopics():
		return true
	case a.State().Exchange(a.vhost, exchange) == nil: // it may have been a topic exchange
		return a.CheckKey(auth.Read, exchange, r.RoutingKey) == nil
	}
	return a.checkTopic(auth.Read, exchange, r.RoutingKey) == nil
}

// Rerouting is where a batch of kept unroutable messages would go now.
type Rerouting struct {
	Routed     int
	Unroutable int
	Forbidden  int // by the user's topic permissions

	access  *Access
	list    []block.Record
	targets map[*routing.Queue][]int // indexes in list
}

// Reroute routes list through an exchange, and changes nothing.
func (a *Access) Reroute(exchange string, list []block.Record) (*Rerouting, error) {
	v := a.Routes()
	x := exchangeNamed(v, exchange)
	if x == nil || x.Internal() {
		return nil, errPrecondition("exchange '%s' is missing or internal, so its messages stay kept: declare it, or restore to a queue", exchange)
	}
	plan := &Rerouting{access: a, list: list, targets: map[*routing.Queue][]int{}}
	for i := range list {
		keys, err := republish.KeysOf(&list[i])
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(keys, func(key []byte) bool { return a.CheckTopicWrite(x.Def.Name, key) != nil }) {
			plan.Forbidden++
			continue
		}
		targets, err := republish.Route(v, x, &list[i])
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(targets, func(q *routing.Queue) bool { return !q.History() }) {
			plan.Unroutable++
			continue
		}
		plan.Routed++
		for _, q := range targets {
			plan.targets[q] = append(plan.targets[q], i)
		}
	}
	return plan, nil
}

// Send serves an undo.Deliver. A message is confirmed if all its queues have taken it. One that a
// queue refuses goes to no further queue, where the next restore would repeat it.
func (r *Rerouting) Send() (confirmed []bool, failure error) {
	confirmed = make([]bool, len(r.list))
	failed := make([]bool, len(r.list))
	for _, to := range r.inOrder() {
		places := slices.DeleteFunc(r.targets[to], func(i int) bool { return failed[i] })
		taken, err := r.sendTo(to, places)
		failure = cmp.Or(failure, err)
		for n, i := range places {
			confirmed[i] = n < len(taken) && taken[n]
			failed[i] = !confirmed[i]
		}
	}
	return confirmed, failure
}

// inOrder returns the targets. Those with a limit come first, because they may refuse.
func (r *Rerouting) inOrder() []*routing.Queue {
	var limited, others []*routing.Queue
	byID := func(x, y *routing.Queue) int { return cmp.Compare(x.ID(), y.ID()) }
	for _, q := range slices.SortedFunc(maps.Keys(r.targets), byID) {
		if set := r.access.broker.SettingsOf(q.Def); set.MaxLength >= 0 || set.MaxBytes >= 0 {
			limited = append(limited, q)
		} else {
			others = append(others, q)
		}
	}
	return append(limited, others...)
}

func (r *Rerouting) sendTo(to *routing.Queue, places []int) (confirmed []bool, _ error) {
	if len(places) == 0 {
		return nil, nil
	}
	list := make([]block.Record, len(places))
	for n, i := range places {
		list[n] = r.list[i]
	}
	var target restoreTarget = to.Handle
	if to.Tapped() {
		target = tapTarget{to.Handle}
	}
	return r.access.putBack(to.Def, target, list, func(m *block.Record, now int64) error { return republish.RenewFor(to, m, now) })
}

// tapTarget stands for clean MQTT sessions, whose handle can only publish.
type tapTarget struct{ queue.Target }

func (tapTarget) Status() (queue.Status, error) { return queue.Status{}, nil }
func (tapTarget) Touch()                        {}
