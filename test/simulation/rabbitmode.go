package simulation

import (
	"cmp"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// rabbitMode is the focus on scenario.RabbitMode.
const rabbitMode part = "rabbitmq-mode"

// Features that a quorum queue has only in RabbitMQ mode.
const (
	twoPriorities part = "two-priorities"  // some messages have a high priority
	requeueToBack part = "requeue-to-back" // the queue has no delivery limit at all
	defaultLimit  part = "default-limit"   // consumers nack some messages until they are dead letters
)

var modeFeatures = parts{twoPriorities, requeueToBack, defaultLimit}

const (
	highPriority = 5  // the lowest that counts as high
	defaultNacks = 20 // the default delivery limit
)

// inRabbitMode gives s the mode, and some of its lanes the features of that.
func (s scenario) inRabbitMode() scenario {
	s.RabbitMode = true
	offered := modeFeatures
	// A classic queue has no default limit, and the behaviour of 0.5.0 counts no nacks for it.
	if s.plans(convert) || s.From == meta.Release05 {
		offered = without(offered, defaultLimit)
	}
	for name, l := range s.Lanes {
		for _, p := range offered {
			l = l.maybeWith(p, 2, s.random(p, name))
		}
		s.Lanes[name] = l
	}
	return s
}

// mode returns the first edit for the nodes of each cluster.
func (w *world) mode() func(*config.Config) {
	if !w.RabbitMode || w.Hidden[string(rabbitMode)] != "" {
		return func(*config.Config) {}
	}
	return testcluster.RabbitMode(w.t)
}

// addSkippedPolicy adds limits that would discard most messages of the lane's other queues. RabbitMQ
// skips the policy for them because of max-age, so they must keep all.
func (l *lane) addSkippedPolicy(d definitions) {
	d.add("policies", l.vhost, "skipped", object{"pattern": "^(" + secondQueue + "|" + letterQueue + ")$", "apply-to": "queues",
		"definition": object{"max-age": "1h", "max-length": 1, "message-ttl": 1}})
}

// policies divides the lane's settings between its policy and its operator policy, which may be nil.
func (l *lane) policies(scale int64) (users, operators object) {
	const key = "delivery-limit"
	users = l.settings(scale)
	if limit, ok := users[key]; ok && l.operatorLimits {
		operators = object{key: limit}
		delete(users, key)
	}
	return users, operators
}

// outlastsDefaultLimit reports whether the consumer fails at a message, as it does at a few until the
// publishers end. It gives in far beyond the limit, so that a queue without one does not stall.
func (s *subscription) outlastsDefaultLimit(id string) bool {
	fails := s.into == &s.lane.Deliveries && s.lane.has(defaultLimit) && s.publishing.Err() == nil
	if !fails || !strings.HasSuffix(id, "17") {
		return false
	}
	deliveries := 0
	s.Locked(func() {
		for _, d := range s.lane.Deliveries {
			deliveries += given(d.ID == id, 1)
		}
	})
	return deliveries <= 3*defaultNacks
}

// correlationHeader is where a stream in RabbitMQ mode has the correlation data of MQTT.
const correlationHeader = "x-correlation-id"

// correlation returns the correlation id of a delivery in AMQP 0-9-1 or STOMP.
func (s *subscription) correlation(property, header string) string {
	if s.RabbitMode && s.lane.has(stream) && s.lane.has(publishQoS1, publishQoS2) {
		return cmp.Or(property, header)
	}
	return property
}
