package meta

import metav1 "github.com/brokerd/brokerd/proto/meta/v1"

// MQTTStore is the name of the internal queue whose log holds a vhost's retained messages and QoS 2
// state. It has TypeStore but belongs to no exchange, and is always replicated.
const MQTTStore = "amq.mqtt.store"

// RetainsNothing reports whether q is an MQTTStore that was made for wills or deletions, and has
// never had a retained message. Subscribers need not ask it. Only such a store has arguments.
func (q *Queue) RetainsNothing() bool { return q.Role() == RoleMQTTStore && len(q.Arguments) > 0 }

// SetQueueArguments replaces the arguments of a queue. Only those that a policy could set as well
// may differ. Errors: ErrNoQueue.
type SetQueueArguments struct {
	ID        uint64
	Arguments []byte
}

func (c SetQueueArguments) apply(t *txn) (Result, error) {
	old, ok := t.queuesByID.Get(idKey(nil, c.ID))
	if !ok {
		return Result{}, idError(ErrNoQueue, c.ID)
	}
	q := *old
	q.Arguments = c.Arguments
	t.replaceQueue(old, &q)
	return Result{Queue: &q}, nil
}

func (c SetQueueArguments) encode() *metav1.Command {
	q := Queue{ID: c.ID, Arguments: c.Arguments}
	return &metav1.Command{Kind: &metav1.Command_SetQueueArguments{SetQueueArguments: q.encode()}}
}
