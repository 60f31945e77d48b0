package simulation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// A lane is a virtual host with its clients. Messages take this way, without the steps in brackets
// that the lane lacks:
//
//	[entry exchange] -> [amq.topic of the upstream vhost -> link] -> amq.topic -> queue -> [dead letters]
//	                                                                          \-> [second queue]
type lane struct {
	parts
	told   parts // those that the broker knows of
	vhost  string
	values values
	// operatorLimits puts the delivery limit into an operator policy. In RabbitMQ mode, no limit of
	// an ordinary policy with that key applies to a classic queue.
	operatorLimits bool

	// The history's lock guards these.
	contract.Queue
	second  *contract.Queue                    // with fanOut
	cues    map[contract.Outcome]chan struct{} // closed by the next such outcome
	sourEnd time.Duration                      // until then its consumers fail at most messages
}

// addLane adds the lane of that name to the run, and what it needs to d.
func (w *world) addLane(name string, d definitions, addresses []string) {
	l := &lane{parts: w.Lanes[name], vhost: name, values: cmp.Or(w.Values[name], plainValues)}
	l.cues = map[contract.Outcome]chan struct{}{}
	l.told = without(append(slices.Clip(l.parts), properties), w.Hidden[name])
	l.operatorLimits = w.RabbitMode && (l.has(classic) || w.plans(convert))
	l.Name, l.Traits = name+"/"+l.queue(), l.traits()
	w.lanes, w.Queues = append(w.lanes, l), append(w.Queues, &l.Queue)
	if l.has(fanOut) {
		// It shares the nacks of the first queue.
		l.second = &contract.Queue{Name: name + "/" + secondQueue, Beside: &l.Queue, NotRestored: true, Traits: contract.Traits{
			Type: contract.Type(pick(w.random(fanOut, name), queues...)), Overflow: given(l.has(rejectPublish), contract.RejectPublish), Entry: l.Entry, FannedOut: true}}
		l.second.TwoPriorities = l.has(twoPriorities) && l.second.Type == contract.Quorum
		w.Queues = append(w.Queues, l.second)
	}
	l.define(d, w.random(name), addresses)
	if w.RabbitMode {
		l.addSkippedPolicy(d)
	}
}

// traits tells the checker what the lane's features promise.
func (l *lane) traits() contract.Traits {
	t := contract.Traits{
		Type: contract.Type(l.among(sinks)[0]), TTL: given(l.has(queueTTL), l.values.QueueTTL),
		DeadLetters: given(l.has(deadLetters), contract.Classic), // at worst
		Priorities:  l.has(priorities), SingleActive: l.has(singleActive), FannedOut: l.has(fanOut),
		MaxRate: given(l.has(rateQuota), l.values.Rate), MaxStored: given(l.has(bytesQuota), l.values.Stored),
		DeliveryLimit: given(l.has(deliveryLimit), l.values.Failures), RetryDelay: given(l.has(delayedRetry), l.values.Retry),
		DeliveryRate: given(l.has(deliveryRate), l.values.DeliveryRate),
		Lease:        given(l.has(leases), l.values.Lease), MaxAge: given(l.has(retention), l.values.Retention), Groups: l.has(groups), Deduplicates: l.has(dedupQueue),
		Entry: l.entry() == entryExchange, EntryDeduplicates: l.has(dedupExchange), Linked: l.has(links...), Federated: l.has(federatedQueue),
		TwoPriorities: l.has(twoPriorities), RequeuesToBack: l.has(requeueToBack),
	}
	if l.has(defaultLimit) {
		t.DeliveryLimit = defaultNacks
	}
	for _, p := range l.among(limits) {
		t.MaxLength, t.Overflow = l.values.Length, contract.Overflow(p)
	}
	if l.has(byteLimit) {
		t.MaxLength, t.MaxBytes = 0, l.values.Bytes
	}
	return t
}

// given returns v, or else the zero value.
func given[T any](on bool, v T) (zero T) {
	if on {
		return v
	}
	return zero
}

// Names within a lane.
const (
	mainQueue     = "main"
	secondQueue   = "second"
	letterQueue   = "letters"
	entryExchange = "entry"
	topicExchange = "amq.topic"
	subscriberID  = "subscriber"
)

// upstreamSuffix ends the name of the vhost from which a lane's link takes its messages.
const upstreamSuffix = "-upstream"

// source returns the virtual host of the publishers.
func (l *lane) source() string {
	if l.has(links...) {
		return l.vhost + upstreamSuffix
	}
	return l.vhost
}

// entry returns the exchange of the publishers whose protocol lets them choose one.
func (l *lane) entry() string {
	if l.has(delays, dedupExchange) {
		return entryExchange
	}
	return topicExchange
}

// queue returns the name of the lane's queue. A clean MQTT session has none.
func (l *lane) queue() string {
	switch {
	case l.has(mqttSession):
		return "mqtt-subscription-" + subscriberID + "0qos1"
	case l.has(mqttShared):
		return "mqtt-shared-group/" + l.topic(keyPrefix) + "+"
	}
	return mainQueue
}

// object is an entry of a definitions file.
type object = map[string]any

// settings returns the keys of the queue's policy, with its limits multiplied by scale.
func (l *lane) settings(scale int64) object {
	s := object{}
	set := func(p part, key string, value any) {
		if l.told.has(p) {
			s[key] = value
		}
	}
	for _, p := range limits {
		set(p, "overflow", p)
		if !l.has(byteLimit) {
			set(p, "max-length", scale*int64(l.values.Length))
		}
	}
	set(queueTTL, "message-ttl", scale*l.values.QueueTTL.Milliseconds())
	set(deadLetters, "dead-letter-exchange", "amq.fanout")
	set(atLeastOnce, "dead-letter-strategy", atLeastOnce)
	set(deliveryLimit, "delivery-limit", scale*int64(l.values.Failures))
	set(requeueToBack, "delivery-limit", -1)
	set(delayedRetry, "delayed-retry-type", "all")
	set(delayedRetry, "delayed-retry-min", scale*l.values.Retry.Milliseconds())
	set(deliveryRate, "max-delivery-rate", fmt.Sprint(l.values.DeliveryRate, "/s"))
	set(recorded, "history", "30D")
	set(groups, "group-by", "routing-key")
	set(leases, "ack-lease", scale*l.values.Lease.Milliseconds())
	set(retention, "max-age", (time.Duration(scale) * l.values.Retention).String())
	set(federatedQueue, "federation-upstream", "upstream")
	for _, p := range queues {
		set(p, "dispatch", []string{"round-robin", "least-busy"}[scale-1])
	}
	s["max-length-bytes"] = scale << 30 // no policy may be empty
	set(byteLimit, "max-length-bytes", scale*int64(l.values.Bytes))
	return s
}

const queuePattern = "^(" + mainQueue + "$|mqtt-)"

// definitions is a definitions file.
type definitions map[string][]object

func (d definitions) add(section, vhost, name string, o object) {
	o["vhost"], o["name"] = vhost, name
	d[section] = append(d[section], o)
}

func (d definitions) vhost(name string) {
	d["vhosts"] = append(d["vhosts"], object{"name": name})
	d["permissions"] = append(d["permissions"], object{"vhost": name, "user": user, "configure": ".*", "write": ".*", "read": ".*"})
}

func (d definitions) bind(vhost, source, key, kind, destination string) {
	d["bindings"] = append(d["bindings"], object{"vhost": vhost, "source": source, "routing_key": key, "destination_type": kind, "destination": destination})
}

func (d definitions) queue(vhost, name, exchange string, arguments object) {
	d.add("queues", vhost, name, object{"durable": true, "arguments": arguments})
	d.bind(vhost, exchange, keyPrefix+"*", "queue", name)
}

// define adds all that the lane needs, apart from MQTT sessions. Remote links use the addresses.
func (l *lane) define(d definitions, rng *rand.Rand, addresses []string) {
	letterType, entryType, linkType := pick(rng, queues...), pick(rng, queues...), pick(rng, queues...)
	d.vhost(l.vhost)
	users, operators := l.policies(1)
	d.add("policies", l.vhost, mainQueue, object{"pattern": queuePattern, "apply-to": "queues", "definition": users})
	if operators != nil {
		policy := object{"pattern": queuePattern, "apply-to": "queues", "definition": operators}
		d.add("parameters", l.vhost, mainQueue, object{"component": "operator_policy", "value": policy})
	}
	if !l.has(mqttSinks...) {
		arguments := deduplication(l.told.has(dedupQueue), object{"x-queue-type": l.among(sinks)[0]})
		if l.told.has(priorities) {
			arguments["x-max-priority"] = 2
		}
		if l.told.has(singleActive) {
			arguments["x-single-active-consumer"] = true
		}
		d.queue(l.vhost, mainQueue, topicExchange, arguments)
	}
	if l.has(deadLetters) {
		arguments := object{"x-queue-type": letterType}
		if l.has(atLeastOnce) { // it refuses letters, which must then wait
			arguments["x-max-length"], arguments["x-overflow"] = 1, rejectPublish
		}
		d.queue(l.vhost, letterQueue, "amq.fanout", arguments)
	}
	if l.has(fanOut) {
		d.queue(l.vhost, secondQueue, map[bool]string{true: topicExchange, false: "amq.direct"}[l.told.has(fanOut)], object{"x-queue-type": l.second.Type})
	}
	if l.has(unroutable) && !l.told.has(unroutable) {
		d.bind(l.vhost, topicExchange, "#", "queue", mainQueue)
	}
	if l.has(links...) {
		l.defineLink(d, linkType, addresses)
	}
	if l.entry() == entryExchange {
		kind, arguments := "fanout", deduplication(l.told.has(dedupExchange), object{"x-queue-type": entryType})
		if l.told.has(delays) {
			kind, arguments["x-delayed-type"] = "x-delayed-message", kind
		}
		d.add("exchanges", l.source(), entryExchange, object{"type": kind, "durable": true, "arguments": arguments})
		d.bind(l.source(), entryExchange, "", "exchange", topicExchange)
	}
	quotas := object{}
	if l.told.has(rateQuota) {
		quotas["max-publish-rate"] = l.values.Rate
	}
	if l.told.has(bytesQuota) {
		quotas["max-stored-bytes"] = l.values.Stored
	}
	if len(quotas) > 0 {
		d.add("parameters", l.vhost, "limits", object{"component": "vhost-limits", "value": quotas})
	}
}

func deduplication(on bool, arguments object) object {
	if on {
		arguments["x-message-deduplication"], arguments["x-deduplication-header"], arguments["x-cache-size"] = true, dedupHeader, 10_000
	}
	return arguments
}

func (l *lane) defineLink(d definitions, queueType part, addresses []string) {
	uris := func(vhost string) (list []string) {
		if !l.has(remoteLink) {
			return []string{"amqp:///" + vhost}
		}
		for _, a := range addresses {
			list = append(list, (&url.URL{Scheme: "amqp", User: url.UserPassword(user, user), Host: a, Path: vhost}).String())
		}
		return list
	}
	d.vhost(l.source())
	if l.has(queueShovel, federatedQueue) {
		d.queue(l.source(), mainQueue, topicExchange, object{"x-queue-type": queueType})
	}
	if l.has(federation) {
		d.add("policies", l.vhost, "federate", object{"pattern": topicExchange, "apply-to": "exchanges", "definition": object{"federation-upstream": "upstream"}})
	}
	component, link := "shovel", object{"src-uri": uris(l.source()), "dest-uri": uris(l.vhost), "dest-exchange": topicExchange}
	switch {
	case l.has(queueShovel):
		link["src-queue"] = mainQueue
	case l.has(exchangeShovel):
		link["src-exchange"], link["src-exchange-key"] = topicExchange, "#"
	default:
		component, link = "federation-upstream", object{"uri": uris(l.source()), "queue-type": queueType}
	}
	if l.told.has(links...) {
		d.add("parameters", l.vhost, "upstream", object{"component": component, "value": link})
	}
}
