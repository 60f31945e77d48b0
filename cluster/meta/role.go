package meta

import "strings"

// Role is what a queue is for. It follows from the queue's name and type, and is not stored.
type Role uint8

// The roles. Those of stores come last.
const (
	RoleOrdinary      Role = iota
	RoleSession            // of a persistent MQTT session
	RoleShared             // of a shared MQTT subscription
	RoleMQTTStore          // see MQTTStore
	RoleDelay              // the store of a delayed exchange
	RoleHistory            // the store of a recent-history exchange, with its arguments
	RoleDeduplication      // the sequencer of a deduplicating exchange, with its arguments
	RoleShelf              // see Shelved
)

// IsStore reports whether the queue holds state of the broker, which clients do not see.
func (r Role) IsStore() bool { return r >= RoleMQTTStore }

// The names of the queues of MQTT begin with these.
const (
	SessionPrefix = "mqtt-subscription-"
	SharedPrefix  = "mqtt-shared-"
)

// StompPrefix begins the names that the broker gives to the queues of STOMP subscriptions. Their role
// is RoleOrdinary.
const StompPrefix = "stomp-subscription-"

var sessionSuffixes = [...]string{"qos0", "qos1"}

// SessionQueue returns RabbitMQ's name for the queue of an MQTT client's session. qos is 0 or 1.
func SessionQueue(clientID string, qos int) string {
	return SessionPrefix + clientID + sessionSuffixes[qos]
}

// SessionOf returns the id of the MQTT client that would resume q as its session, or "".
func (q *Queue) SessionOf() (clientID string) {
	if rest, ok := strings.CutPrefix(q.Name, SessionPrefix); ok && !q.IsStream() {
		for _, suffix := range sessionSuffixes {
			if id, ok := strings.CutSuffix(rest, suffix); ok {
				return id
			}
		}
	}
	return ""
}

// Role returns what q is for. It reads only Name, Type and Shelved.
func (q *Queue) Role() Role {
	switch store := q.Type == TypeStore; {
	case q.Shelved != nil:
		return RoleShelf
	case store && q.Name == MQTTStore:
		return RoleMQTTStore
	case store && strings.HasPrefix(q.Name, sequencerPrefix):
		return RoleDeduplication
	case store && strings.HasPrefix(q.Name, historyPrefix):
		return RoleHistory
	case store:
		return RoleDelay
	case q.SessionOf() != "":
		return RoleSession
	case strings.HasPrefix(q.Name, SharedPrefix) && !q.IsStream():
		return RoleShared
	}
	return RoleOrdinary
}

// HoldsSession reports whether q is the main queue of an MQTT session, which may have two.
func (s *State) HoldsSession(q *Queue) bool {
	return q.Role() == RoleSession && (strings.HasSuffix(q.Name, sessionSuffixes[1]) || s.Queue(q.VHost, SessionQueue(q.SessionOf(), 1)) == nil)
}

// SharedBySession reports whether q is of a shared subscription to which a persistent session belongs.
func (s *State) SharedBySession(q *Queue) bool {
	if q.Role() == RoleShared {
		for b := range s.BindingsIn(q.VHost) {
			if b.RoutingKey == q.Name {
				return true
			}
		}
	}
	return false
}
