package frontend

import (
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/queue/offsets"
)

// In RabbitMQ 4.3 only quorum queues have a consumer timeout. It works like a lease, but is no failed
// delivery, and the client is told: a Link of the release, and any other consumer by its cancellation.

// Rabbit43 reports whether the node follows RabbitMQ 4.3 where that contradicts 4.2.
func (c *Conn) Rabbit43() bool { return c.opts.Rabbit43 != nil && c.opts.Rabbit43() }

// suspend stops the deliveries to c, whose tags [lo, hi] have timed out, until its client settles one.
// Deliveries.mu is held.
func (o *overdue) suspend(c *Consumer, lo, hi uint64) {
	o.rests = time.Now().Add(math.MaxInt32 * time.Second)
	if link, ok := c.CreditSource.(Link); ok {
		link.Released(lo, hi)
	}
}

// timeOut returns deliveries that have timed out to their queue. mu is not held.
func (d *Deliveries) timeOut(p ackTimeoutKey, set *offsets.Set, timeout time.Duration) {
	c, err := p.consumer, d.errTimedOut(timeout)
	d.c.stats.consumerTimeouts.Add(1)
	d.giveBack(p, set, queue.Release, "the consumer has timed out")
	if c == nil || c.Patient { // there is no other way to tell this client
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.watch.timer != nil { // else the channel was closed meanwhile
			d.noteTimeout(p, timeout)
			d.stopWatch()
			d.ch.owner.Fail(err)
		}
		return
	}
	d.c.Log.Warn("consumer has timed out, and its messages are requeued", "queue", c.queue, "tag", c.Tag, "timeout", timeout)
	// A suspended single active consumer would hold up its queue.
	if _, stays := c.CreditSource.(Link); !stays || c.Activity() == queue.SingleActive {
		go d.c.Guard(func() { d.dismiss(c, err) }) // it waits for the queue
	}
}

// dismiss cancels c, unless it has ended, and tells its client.
func (d *Deliveries) dismiss(c *Consumer, why error) {
	d.cancelling.Lock()
	defer d.cancelling.Unlock()
	d.mu.Lock()
	listed := d.consumers[c.Tag] == c
	if listed {
		c.depart(LeftTimedOut, nil)
	}
	d.mu.Unlock()
	if listed {
		c.handle.Cancel(&c.Consumer)
		c.Fail(why)
		d.cancelled(c)
	}
}
