package mqtt

import (
	"bytes"
	"context"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/clock"
)

// willTimeout bounds how long the confirm of a will delays the client's next connection.
const willTimeout = 3 * time.Second

// will is the message that is published when a connection ends without a normal DISCONNECT.
type will struct {
	wiremqtt.Message
	successor chan bool // receives the clean start flag of the client's next connection
}

// newWill returns nil if the CONNECT has no will. It copies m, which lies beside the password.
func newWill(m *wiremqtt.Message) *will {
	if m.Topic == nil {
		return nil
	}
	w := &will{*m, make(chan bool, 1)}
	w.Topic, w.Properties, w.Payload = bytes.Clone(m.Topic), bytes.Clone(m.Properties), bytes.Clone(m.Payload)
	return w
}

// succeed reports a new connection of the client. w may be nil.
func (w *will) succeed(cleanStart bool) {
	if w != nil {
		select {
		case w.successor <- cleanStart:
		default:
		}
	}
}

// bequeath publishes the will after its delay, or when the session ends or the node stops, unless
// the client resumes the session before. It holds the client id until then. It so learns of a
// reconnect on any node, and the will precedes all messages of the next connection.
func (c *conn) bequeath() {
	delay := min(c.will.Properties.Number(wiremqtt.WillDelay, 0), c.expiry)
	c.Outlast(func(stopping <-chan struct{}) {
		defer c.claimed.Release()
		if delay > 0 {
			select {
			case <-time.After(time.Duration(delay) * time.Second):
			case <-stopping:
			case cleanStart := <-c.will.successor:
				if !cleanStart {
					return
				}
			}
		}
		if err := c.publishWill(); err != nil {
			c.Log.Warn("will is refused or not confirmed", "user", c.UserName(), "vhost", c.VHost, "name", c.clientID, "cause", err)
		}
	})
}

func (c *conn) publishWill() error {
	if err := c.mayPublish(c.will.Topic); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), willTimeout)
	defer cancel()
	r := block.Record{Arrived: clock.Now(), Exchange: c.protocol.exchange}
	var stored <-chan error
	if convert.FromMQTT(nil, &c.will.Message, c.origin, &r); c.will.Retain {
		stored = c.retain(&r)
		select { // see held
		case err := <-stored:
			if stored = nil; err != nil && reasonOf(err) == wiremqtt.SessionTakenOver {
				return nil // the client is back, and has said so on this topic
			}
		case <-time.After(storePatience):
		}
	}
	err := c.PublishWill(ctx, frontend.Message{Exchange: c.protocol.opts.Exchange, RoutingKey: string(r.RoutingKey),
		Properties: r.Properties, Envelope: r.Envelope, Body: r.Body})
	if err != nil || stored == nil {
		return err
	}
	select {
	case err := <-stored:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
