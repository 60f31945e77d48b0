package meta

// MQTTStore is the name of the internal queue whose log holds a vhost's retained messages and QoS 2
// state. It has TypeStore but belongs to no exchange, and is always replicated.
const MQTTStore = "amq.mqtt.store"

// RetainsNothing reports whether q is an MQTTStore that was made for wills or deletions, and has
// never had a retained message. Subscribers need not ask it. Only such a store has arguments.
func (q *Queue) RetainsNothing() bool { return q.Role() == RoleMQTTStore && len(q.Arguments) > 0 }
