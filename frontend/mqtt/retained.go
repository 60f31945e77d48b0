package mqtt

import (
	"bytes"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/frontend"
)

func (c *conn) vhost() mqttsession.Access { return mqttsession.Of(c.Cluster) }

// retain stores a copy of r as the retained message of its topic, or removes that if the body is
// empty. It may block. The channel yields the result.
func (c *conn) retain(r *block.Record) <-chan error {
	done := make(chan error, 1)
	c.vhost().MQTTStore().Retain(c.VHost, string(convert.MQTTTopic(nil, r.RoutingKey, r.Envelope)), retainedRecord(r), c.author(), func(err error) {
		if err = storeError(err); err != nil {
			c.warn("message is not retained", err)
		}
		done <- err
	})
	return done
}

// retainedRecord encodes r for the store. An empty body gives the nil that deletes a message.
func retainedRecord(r *block.Record) []byte {
	if len(r.Body) == 0 {
		return nil
	}
	return block.AppendRecord(make([]byte, 0, r.Len()), r)
}

const (
	// storePatience is how long a message that cannot be refused waits for the store.
	storePatience = time.Second
	// maxHeld bounds publisher.held, in bytes.
	maxHeld = 1 << 20
	// storeCopies is how often a message is in memory on its way to the MQTT store.
	storeCopies = 2
)

// held is a retained message, or one behind it. It is routed only once it is stored, so that a
// subscription that is too late for it finds it there. The messages of one read share the wait.
type held struct {
	answer
	record *block.Record // nil if there is only an answer
	stored <-chan error  // nil unless it is retained
}

// hold is publish for a message that must wait.
func (p *publisher) hold(a answer, r *block.Record, retain bool) error {
	h, size := held{answer: a}, packetCost
	if retain && len(r.Body) > 0 { // a deletion makes room
		if err := p.conn.ClaimDisk(r.Len(), p.beforeDiskWait); err != nil {
			return err
		}
		p.claimed += r.Len()
	}
	if r != nil {
		h.record = &block.Record{Exchange: r.Exchange, RoutingKey: bytes.Clone(r.RoutingKey), Envelope: bytes.Clone(r.Envelope),
			Properties: bytes.Clone(r.Properties), Body: bytes.Clone(r.Body)}
		size += r.Len()
	}
	p.conn.CountBacklog(storeCopies * size)
	if retain {
		p.conn.Suspend() // the node may have too much on its way to the store
		h.stored = p.conn.retain(r)
		p.conn.Resume()
	}
	p.held = append(p.held, h)
	p.heldBytes += size
	if p.heldBytes < maxHeld {
		return nil
	}
	return p.passHeld()
}

// beforeDiskWait passes on all that the connection has claimed room for.
func (p *publisher) beforeDiskWait() error {
	err := p.passHeld()
	p.Waiting()
	return err
}

// passHeld waits for the store, and routes or refuses the held messages. p may be nil.
func (p *publisher) passHeld() error {
	if p == nil || len(p.held) == 0 {
		return nil
	}
	list, until := p.held, time.Now().Add(storePatience)
	defer p.conn.CountBacklog(-storeCopies * p.heldBytes)
	defer p.conn.ReleaseDisk(p.claimed)
	p.held, p.heldBytes, p.claimed = nil, 0, 0
	p.conn.pause()
	defer p.conn.Resume()
	defer p.Reroute()
	for _, h := range list {
		switch {
		case h.stored == nil:
		case h.qos == 0:
			select {
			case <-h.stored:
			case <-time.After(time.Until(until)):
			}
		default:
			select {
			case err := <-h.stored:
				if overLimit(err) {
					h.reason, h.record = reasonOf(err).For(wiremqtt.TypePuback), nil
				} else if err != nil {
					return err
				}
			case <-p.conn.Ending():
				return frontend.ErrEnding
			}
		}
		p.Reroute()
		if err := p.publish(h.answer, h.record, false); err != nil {
			return err
		}
	}
	return nil
}

// retained returns the next page of the retained messages that a filter matches, which may be empty,
// and advances retainedNext. Their bytes never change.
func (c *conn) retained(filter string) ([]block.Record, error) {
	p, err := c.vhost().MQTTStore().Page(c.VHost, filter, c.retainedNext)
	c.retainedNext = p.Next
	list := make([]block.Record, len(p.Messages))
	for i, m := range p.Messages {
		if _, err := block.Parse(m.Record, nil, &list[i]); err != nil {
			return nil, err
		}
	}
	return list, storeError(err)
}

// overLimit reports whether an error of retain refuses just that message. Any other must end the
// connection: the message may be stored, and the client repeats it ahead of later ones.
func overLimit(err error) bool {
	return err != nil && (reasonOf(err) == wiremqtt.QuotaExceeded || reasonOf(err) == wiremqtt.PacketTooLarge)
}

// storeError gives an error of the store its reason code.
func storeError(err error) error {
	switch err {
	case nil:
		return nil
	case mqttstore.ErrFull, mqttstore.ErrNoMemory, mqttstore.ErrBusy:
		return wiremqtt.Errorf(wiremqtt.QuotaExceeded, "%v", err)
	case mqttstore.ErrTooLarge:
		return wiremqtt.Errorf(wiremqtt.PacketTooLarge, "%v", err)
	case mqttstore.ErrClaimed:
		return wiremqtt.Errorf(wiremqtt.SessionTakenOver, "%v", err)
	}
	return wiremqtt.Errorf(wiremqtt.ServerBusy, "the MQTT store of the vhost does not answer: %v", err)
}
