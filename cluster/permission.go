package cluster

import (
	"cmp"
	"fmt"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/auth"
)

// defaultExchangeName is the name under which permissions on the default exchange are checked.
const defaultExchangeName = "amq.default"

// check returns 403 unless a's user has the permission op on r.
func (a *Access) check(op auth.Operation, r resource) error {
	name := r.name
	if name == "" && r.kind == kindExchange {
		name = defaultExchangeName
	}
	if a.user.Allows(op, auth.Resource{Kind: r.kind, Name: name, VHost: a.vhost}) {
		return nil
	}
	return a.refuse(op, name, fmt.Sprintf("%s access to %s refused for user '%s'", op,
		resource{r.kind, name, r.vhost}, a.user.Name))
}

func errVHostRefused(user *auth.Identity, vhost string) error {
	return errAccessRefused(fmt.Sprintf("access to vhost '%s' refused for user '%s'", vhost, user.Name))
}

// checkAny returns 403 unless a's user has some permission on r, which is enough to ask whether it
// exists.
func (a *Access) checkAny(r resource) error {
	for _, op := range []auth.Operation{auth.Configure, auth.Write, auth.Read} {
		if a.user.Allows(op, auth.Resource{Kind: r.kind, Name: r.name, VHost: a.vhost}) {
			return nil
		}
	}
	return a.check(auth.Configure, r)
}

// CheckTopicWrite returns 403 if exchange is a topic exchange and the user may not publish to it
// with this routing key (docs/behaviour.md 15.3). It does not retain key. While no topic
// permissions exist, it costs one atomic load.
func (a *Access) CheckTopicWrite(exchange string, key []byte) error {
	if !a.user.RestrictsTopics() {
		return nil
	}
	return a.checkTopic(auth.Write, exchange, key)
}

// checkTopic returns 403 unless the user may perform op with key on the named exchange. Only
// existing topic exchanges are restricted. The caller has checked RestrictsTopics.
func (a *Access) checkTopic(op auth.Operation, name string, key []byte) error {
	unrestricted := func() bool {
		x := a.State().Exchange(a.vhost, name)
		return x == nil || x.Type != exchange.Topic
	}
	// The lookup costs more than a pattern or a known right, and less than a question to a provider.
	if a.user.Asks() && (a.user.Knows(op, auth.Resource{Kind: auth.KindTopic, Name: name, VHost: a.vhost}, key) || unrestricted()) {
		return nil
	}
	if a.user.Grants.AllowsTopic(op, auth.Resource{Kind: kindExchange, Name: name, VHost: a.vhost}, key) || unrestricted() {
		return nil
	}
	return a.errTopic(op, name, key)
}

func (a *Access) errTopic(op auth.Operation, name string, key []byte) error {
	return a.refuse(op, name, fmt.Sprintf("%s access to topic '%s' in %s refused for user '%s'", op, key,
		resource{kindExchange, name, a.vhost}, a.user.Name))
}

// CheckRead returns 403 unless the user may consume from the queue.
func (a *Access) CheckRead(queue string) error {
	return a.check(auth.Read, resource{kindQueue, CleanName(queue), a.vhost})
}

// KnowsWrite is auth.Identity.Knows for publishing to an exchange, or to one of its topics.
func (a *Access) KnowsWrite(kind, exchange string, key []byte) bool {
	return a.user.Knows(auth.Write, auth.Resource{Kind: kind, Name: cmp.Or(exchange, defaultExchangeName), VHost: a.vhost}, key)
}
