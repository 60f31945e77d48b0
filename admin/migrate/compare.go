package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// object identifies a queue or an exchange.
type object struct {
	name
	exchange bool
}

func (o object) noun() string {
	if o.exchange {
		return "exchange"
	}
	return "queue"
}

func (o object) id() objectID { return idOf(o.noun(), o.VHost, o.Name) }

// counterpart is a queue or exchange of RabbitMQ as this cluster has it, or will have it.
type counterpart struct {
	object
	*original
	kind    string // the queue's type here, or policy.Exchange
	args    wire.Table
	private bool // only its client will declare it here, probably under another name
}

// under returns what applies to c here with a set of policies.
func (c *counterpart) under(set *policy.Set) policy.InForce {
	return policy.InForceOf(c.args, set.For(c.Name, c.kind))
}

// outlook is this cluster at one moment.
type outlook struct {
	state *meta.State // no newer than that of the preview
	preview.Cluster
	defaults func(vhost string) []*meta.Policy // what a new vhost gets
}

func (s *Service) outlook() outlook {
	return outlook{s.broker.State(), s.host.Preview(), s.broker.Admin().DefaultPolicies}
}

// comparison sets a vhost of RabbitMQ beside the same vhost here, as it is after a change.
type comparison struct {
	local        outlook
	change       *preview.Change
	there        *survey
	counterparts []*counterpart // sorted by name
	after        *preview.VHost
}

// compareVHost leaves out the objects for which wanted is false.
func compareVHost(local outlook, change *preview.Change, remote *survey, wanted func(object) bool) *comparison {
	after := local.After(change)
	c := &comparison{local: local, change: change, there: remote, after: after}
	for o, from := range remote.originals[change.VHost] {
		if !wanted(o) {
			continue
		}
		next := &counterpart{object: o, original: from}
		if o.exchange {
			if x := after.Exchange(o.Name); x != nil {
				next.kind, next.args = policy.Exchange, stored(x.Arguments)
			}
		} else if q := remote.queues[o.name]; q.private() {
			next.kind, next.args, next.private = meta.TypeClassic, q.Arguments, true
		} else if q := after.Queue(o.Name); q != nil {
			next.kind, next.args = q.Type, stored(q.Arguments)
		}
		if next.kind != "" {
			c.counterparts = append(c.counterparts, next)
		}
	}
	slices.SortFunc(c.counterparts, func(a, b *counterpart) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.kind, b.kind))
	})
	return c
}

// differences returns the objects whose settings differ, and what the preview expects them to lose.
func (c *comparison) differences(ctx context.Context) (list []*adminv1.MigrationDifference, _ error) {
	set, change := c.after.Policies(), *c.change
	change.Moved = make(map[string]preview.Moved)
	queues := make(map[string]*adminv1.MigrationDifference)
	for _, o := range c.counterparts {
		says := c.describe(o, o.under(set))
		if says == "" {
			continue
		}
		d := &adminv1.MigrationDifference{Vhost: text(o.VHost), Kind: o.noun(), Name: text(o.Name), Text: text(says)}
		list = append(list, d)
		if !o.exchange && !o.private {
			queues[o.Name] = d
			change.Moved[o.Name] = c.backlog(o)
		}
	}
	if len(queues) == 0 {
		return list, nil
	}
	losses, err := c.local.Losses(ctx, &change)
	for queue, d := range queues {
		d.Loss, d.Discarded = text(losses[queue].Text), losses[queue].Discarded
	}
	return list, err
}

// unknownBytes is more than any queue holds.
const unknownBytes = 1 << 56

// backlog describes the messages of a queue at RabbitMQ for a preview.
func (c *comparison) backlog(o *counterpart) preview.Moved {
	q := c.there.queues[o.name]
	m := preview.Moved{Under: o.settings, Messages: uint64(q.messages), Bytes: uint64(q.bytes), Uncounted: !q.counted,
		Rerouted: c.lacksTarget(o, "dead-letter-exchange")}
	if q.messages > q.weighed || q.stream() { // the statistics have not weighed them all
		m.Bytes = unknownBytes
	}
	return m
}

// describe says how the settings here differ from those at RabbitMQ, or returns "".
func (c *comparison) describe(o *counterpart, local policy.InForce) string {
	says := contrast(local, o.inForce)
	for _, key := range []string{"alternate-exchange", "dead-letter-exchange"} {
		if c.lacksTarget(o, key) {
			says = append(says, fmt.Sprintf("its %s '%s' exists only at RabbitMQ", key, o.inForce[key]))
		}
	}
	return strings.Join(says, "; ")
}

// contrast returns a clause for each setting that differs.
func contrast(local, remote policy.InForce) []string {
	var says []string
	for _, key := range remote.Differences(local) {
		says = append(says, fmt.Sprintf("%s is %s here and %s at RabbitMQ", key, show(local, key), show(remote, key)))
	}
	return says
}

// lacksTarget reports whether only RabbitMQ has the exchange that a key of o names.
func (c *comparison) lacksTarget(o *counterpart, key string) bool {
	x, _ := o.inForce[key].(string)
	return mirrored(x) && c.there.exchanges[name{o.VHost, x}] != nil && c.after.Exchange(x) == nil
}

func show(f policy.InForce, key string) string {
	if word, ok := f.Value(key).(string); ok {
		return "'" + word + "'"
	}
	if f[key] == nil {
		return "not set"
	}
	return fmt.Sprint(f[key])
}
