package definitions

import (
	"cmp"
	"fmt"
	"slices"

	routers "github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	rules "github.com/brokerd/brokerd/cluster/policy"
)

// typeThere returns the type that a declaration without one asks for at the target.
func (t Target) typeThere(vhost string) string {
	if t.Before(3, 11) { // its vhosts have no default
		return classic
	}
	return cmp.Or(t.TypesThere[vhost], t.TypeHere(vhost), classic)
}

// Queue returns q with the type and the arguments that it gets at the target. RabbitMQ refuses a
// declaration of another type, so q gets the one that its applications ask for, whatever it is now.
func (t Target) Queue(q meta.Queue) (meta.Queue, []rules.Lack) {
	args, implied := declared(table(q.Arguments)), classic
	if q.Durable && !q.AutoDelete && !q.Exclusive {
		implied = t.typeThere(q.VHost)
	}
	named, _ := args.Get(queueType)
	kind := cmp.Or(named.Str, implied)
	// This cluster stores its default type in the arguments, as if the application had named it.
	byDefault := kind == meta.TypeQuorum && kind == t.TypeHere(q.VHost) && !q.NamedQuorum
	guessed := byDefault && implied == classic && t.fitsClassic(args)
	if t.HasQuorumQueue != nil && t.HasQuorumQueue(q.VHost, q.Name) {
		guessed = false
	}
	if guessed || (kind == meta.TypeStream && !q.IsStream()) {
		kind = classic
	}
	args, lacks := t.Arguments(kind, cluster.ArgumentsOfType(kind, args))
	switch {
	case guessed:
		lacks = append(lacks, rules.Lack{Feature: "the default type quorum",
			Outcome: "becomes classic, which is not replicated, and applications must not declare x-queue-type quorum"})
	case kind != q.Type:
		lacks = append(lacks, rules.Lack{Feature: "the type " + q.Type, Outcome: fmt.Sprintf("becomes %s, as the queue was declared", kind)})
	}
	if kind != implied && q.Role() == meta.RoleOrdinary {
		lacks = append(lacks, rules.Lack{Feature: "a declaration without x-queue-type " + kind, Outcome: "is refused there"})
	}
	if !q.Durable && !q.Exclusive && t.Denies(rules.TransientQueues) {
		q.Durable = true
		lacks = append(lacks, rules.Lack{Feature: "a queue that is neither durable nor exclusive",
			Outcome: "becomes durable, and applications must declare it so", Refused: true})
	}
	if kind == classic && t.Before(3, 11) { // there, a named type does not match a missing one
		args = slices.DeleteFunc(args, func(f wire.Field) bool { return f.Name == queueType && guessed })
	} else {
		args = args.Set(queueType, wire.String(kind))
	}
	q.Type, q.Arguments = kind, args.Encode()
	return q, lacks
}

// fitsClassic reports whether the target takes all of a quorum queue's arguments for a classic queue.
func (t Target) fitsClassic(args wire.Table) bool {
	taken, _ := t.Arguments(classic, cluster.ArgumentsOfType(classic, args))
	return len(taken) == len(args)
}

// exchangePlugins names the plugin for each type of exchange that needs one.
var exchangePlugins = map[string]string{
	routers.ConsistentHash: "consistent_hash_exchange", routers.ModulusHash: "sharding", routers.Random: "random_exchange",
	routers.Delayed: "delayed_message_exchange", routers.RecentHistory: "recent_history_exchange",
	routers.JMSTopic: "jms_topic_exchange", routers.Upstream: "federation",
}

// TakesExchange reports whether the target has the type of an exchange.
func (t Target) TakesExchange(x *meta.Exchange) bool {
	taken, _ := t.exchange(&exchange{Exchange: *x})
	return taken != nil
}

func (t Target) exchange(x *exchange) (_ item, lacks []rules.Lack) {
	feature, stays := "the type "+x.Type, true
	inCore := x.Type == routers.ModulusHash && !t.Before(4, 3)
	if plugin := exchangePlugins[x.Type]; plugin != "" && !inCore {
		lacks, stays = t.Needs(feature, plugin)
	} else if x.Type == routers.LocalRandom && t.Before(4, 0) {
		lacks, stays = []rules.Lack{refusedLack(feature)}, false
	}
	if !stays {
		return nil, lacks
	}
	if x.Type == routers.ConsistentHash || x.Type == routers.ModulusHash {
		lacks = append(lacks, rules.Lack{Feature: "the hash", Outcome: "is another one there, so most keys change their queue"})
	}
	for _, f := range table(x.Arguments) {
		if f.Name == "x-message-deduplication" || f.Name == "x-hash-on" {
			lacks = append(lacks, rules.Lack{Feature: "the argument " + f.Name + " of an exchange", Outcome: rules.NoEffect})
		}
	}
	return x, lacks
}
