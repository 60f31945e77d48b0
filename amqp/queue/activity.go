package queue

// Activity says whether a consumer is eligible for messages.
type Activity uint8

const (
	Up           Activity = iota // eligible, or the leader is too old to report it
	SingleActive                 // the only eligible consumer of its queue
	Waiting                      // waits to become active, see Options.SingleActive
)

// ActivityReceiver is a Receiver that is notified when a consumer's Activity changes. The calls are
// ordered with Deliver and must not block.
type ActivityReceiver interface {
	Receiver
	ActivityChanged(c *Consumer, now Activity)
}

// Activity returns the value that the leader last reported. It is safe for concurrent use.
func (c *Consumer) Activity() Activity {
	if via := c.via.Load(); via != nil {
		return via.Activity()
	}
	return Activity(c.activity.Load())
}

// SetActivity is called by the queue, or by the connection to the node that leads it.
func (c *Consumer) SetActivity(now Activity) {
	if Activity(c.activity.Swap(uint32(now))) == now {
		return
	}
	if r, ok := c.Receiver.(ActivityReceiver); ok {
		r.ActivityChanged(c, now)
	}
}

// AttachedAs records that via represents c at the queue. From now on c reports via's Activity.
func (c *Consumer) AttachedAs(via *Consumer) {
	c.via.Store(via)
	c.RelayActivity()
}

// RelayActivity tells the Receiver of a metered consumer the Activity of the one that represents it.
// The Receiver may know that value already.
func (c *Consumer) RelayActivity() {
	if r, ok := c.Receiver.(ActivityReceiver); ok && c.Metered && c.Activity() != Up {
		r.ActivityChanged(c, c.Activity())
	}
}

// Holders returns the tags of the exclusive consumer and of the single active consumer, or "" where
// there is none. It does not wake the runner.
func (q *Queue) Holders() (exclusive, singleActive string) {
	c := q.consumers.holder.Load()
	switch {
	case c == nil:
	case c.Exclusive:
		exclusive = c.Tag
	default:
		singleActive = c.Tag
	}
	return exclusive, singleActive
}
