package frontend

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Channel is a scope of delivery tags with any number of publishers: a channel of AMQP 0-9-1, a
// session of AMQP 1.0, or the whole connection in a protocol without either. One goroutine at a
// time may use a Channel with its Deliveries and Publishers.
type Channel struct {
	Deliveries *Deliveries

	c        *Conn
	id       uint16
	owner    Owner
	partners *partners // may be nil
	more     bool      // within FlushAhead

	cancelled int   // the consumers that Stop has ended
	failure   error // see SetFailure

	// Status reports read these under c.mu. The slice is replaced, never changed in place.
	publishers []*Publisher
	past       msgstat.Counts // of closed publishers
}

// OpenChannel opens a channel that operators see under number. It fails with 530 at a channel
// limit.
func (c *Conn) OpenChannel(number uint16, owner Owner) (*Channel, error) {
	if err := c.Access.OpenChannel(); err != nil {
		return nil, err
	}
	ch := c.newChannel(number, owner)
	ch.partners = newPartners(c)
	ch.report("channel.created")
	c.openChannels.Add(1)
	c.stats.channelsOpened.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listed = append(c.listed, ch)
	return ch, nil
}

func (c *Conn) newChannel(number uint16, owner Owner) *Channel {
	ch := &Channel{c: c, id: number, owner: owner}
	ch.Deliveries = &Deliveries{c: c, ch: ch, clock: &c.ackClock, nextTag: 1, consumers: make(map[string]*Consumer)}
	return ch
}

// Channels returns the number of channels that are not closed.
func (c *Conn) Channels() int { return int(c.openChannels.Load()) }

// NewPublisher adds a publisher with sequence numbers of its own.
func (ch *Channel) NewPublisher(to Confirmer) *Publisher {
	p := &Publisher{c: ch.c, ch: ch, confirmer: to, source: new(routing.Source), epoch: 1, chunk: 1, stats: new(publishStats)}
	p.explainer, _ = to.(Explainer)
	p.stamper = ch.c.newStamper()
	ch.c.Cluster.Charge(cost.Publisher)
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	ch.publishers = append(slices.Clip(ch.publishers), p)
	return p
}

// remove forgets a closed publisher but keeps its counts.
func (ch *Channel) remove(p *Publisher) {
	final := p.stats.counts()
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	ch.past.Add(final)
	ch.publishers = slices.DeleteFunc(slices.Clone(ch.publishers), func(o *Publisher) bool { return o == p })
}

// Flush pushes the gathered messages and acknowledgements to their queues. It blocks while the
// connection is over its limits. With inline the caller may run an idle queue itself.
func (ch *Channel) Flush(inline bool) {
	d := ch.Deliveries
	for _, p := range ch.publishers {
		if len(d.settled) > 0 && p.mayRepeat() {
			d.push(false)
		}
		p.flush(inline)
		p.rest()
	}
	d.flush(inline)
}

// FlushAhead is an inline Flush that another request follows at once. Both then share a write to
// another node.
func (ch *Channel) FlushAhead() {
	ch.more = true
	ch.Flush(true)
	ch.more = false
}

// StopsAtOnce reports whether Flush and Stop would wait for no quota and no queue's answer.
func (ch *Channel) StopsAtOnce() bool {
	held := ch.c.publishBuffer.Load()
	return !ch.Deliveries.consumed && (held == nil || held.weight.Load() == 0) && !ch.c.flow.full()
}

// Stop closes the publishers, cancels the consumers and requeues unsettled deliveries. It waits for
// the queues. Only Close may follow.
func (ch *Channel) Stop() {
	for _, p := range ch.publishers {
		p.Close()
	}
	ch.Deliveries.close()
	ch.partners.close()
	c, final := ch.c, ch.counts()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.past.Add(final)
	c.listed = slices.DeleteFunc(c.listed, func(o *Channel) bool { return o == ch })
}

// Close makes a stopped channel no longer count against the channel limits.
func (ch *Channel) Close() {
	ch.c.openChannels.Add(-1)
	ch.c.stats.channelsClosed.Add(1)
	ch.c.Access.CloseChannel()
	ch.report("channel.closed")
}

// publishing returns the publishers and the counts of the closed ones. Any goroutine may call it.
func (ch *Channel) publishing() ([]*Publisher, msgstat.Counts) {
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	return ch.publishers, ch.past
}

// counts returns the channel's message counts. Any goroutine may call it.
func (ch *Channel) counts() msgstat.Counts {
	publishers, c := ch.publishing()
	for _, p := range publishers {
		c.Add(p.stats.counts())
	}
	ch.Deliveries.mu.Lock()
	defer ch.Deliveries.mu.Unlock()
	c.Add(ch.Deliveries.tally.counts)
	return c
}
