package mqtt

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttsession"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// willTimeout bounds how long the confirm of a will delays the client's next connection.
	willTimeout = 3 * time.Second
	// orphanTimeout bounds the wait for the confirm of a lost node's will. Its queues may have lost
	// their leader with that node.
	orphanTimeout = time.Minute
	// unfitPause separates the attempts of a node that is behind or unfit.
	unfitPause = time.Second
	// quotaPause is how long a will that waits for a quota delays the client's next connection.
	quotaPause = time.Second
)

var errGivenUp = wiremqtt.Errorf(wiremqtt.ImplementationError, "the cluster has taken this node for dead, and publishes the will")

// storedWill is all that a node needs to publish a will. The store has it as JSON.
type storedWill struct {
	Client, Exchange           string
	User                       cluster.Testator
	Topic, Properties, Payload []byte
	QoS                        uint8
	Retain                     bool
}

// will is the message that is published when a connection ends without a normal DISCONNECT.
type will struct {
	storedWill
	successor chan bool           // receives the clean start flag of the client's next connection
	stored    *cluster.StoredWill // nil if the client may not publish it
	revoked   bool
}

// newWill returns nil if the CONNECT has no will. It copies m, which lies beside the password.
func (c *conn) newWill(m *wiremqtt.Message) *will {
	if m.Topic == nil {
		return nil
	}
	return &will{successor: make(chan bool, 1), storedWill: storedWill{c.clientID, c.protocol.opts.Exchange, c.vhost().Testator(),
		bytes.Clone(m.Topic), bytes.Clone(m.Properties), bytes.Clone(m.Payload), m.QoS, m.Retain}}
}

// succeed reports a new connection of the client. w may be nil.
func (w *will) succeed(cleanStart bool) {
	if w != nil {
		tasks.Offer(w.successor, cleanStart)
	}
}

func (c *conn) author() mqttstore.Author {
	return mqttstore.Author{Client: c.origin, Connection: c.claimed.Stamp()}
}

func (c *conn) willDelay() time.Duration {
	return time.Duration(min(wiremqtt.Properties(c.will.Properties).Number(wiremqtt.WillDelay, 0), c.expiry)) * time.Second
}

// storeWill gives the store the will, if there is one, and settles those that the client has left
// on lost nodes.
func (c *conn) storeWill(hadSession, resumes bool) error {
	if c.will == nil || c.mayPublish(c.will.Topic) != nil {
		c.vhost().SucceedWills(c.author(), hadSession, resumes)
		return nil
	}
	data, err := json.Marshal(&c.will.storedWill)
	if err == nil {
		c.will.stored = c.vhost().KeepWill(c.author(), mqttstore.Will{Delay: c.willDelay(), Resumes: resumes, Data: data}, func() { c.End(errGivenUp) })
	}
	return err
}

// bequeath publishes the will after its delay, or when the session ends or the node stops, unless
// the client has revoked it or resumes the session before. It holds the client id until then. It so
// learns of a reconnect on any node, and the will precedes all messages of the next connection.
func (c *conn) bequeath() {
	w := c.will
	c.Outlast(func(stopping <-chan struct{}) {
		defer c.claimed.Release()
		end := cluster.RevokeWill
		switch {
		case w.revoked:
		case c.Cause() == errGivenUp:
			end = cluster.LeaveWill
		case c.awaitWill(stopping):
			end = c.publishWill(stopping)
		}
		w.stored.End(end)
	})
}

// publishWill tries until the node is fit to route the will. It returns what becomes of the store's copy.
func (c *conn) publishWill(stopping <-chan struct{}) cluster.WillEnd {
	for w := c.will; !w.stored.TakenOver(); {
		if c.Metadata().Pairing().Role > meta.Yielding { // the client has gone on at the new primary
			return cluster.RevokeWill
		}
		ctx, cancel := context.WithTimeout(context.Background(), willTimeout)
		err := w.publish(ctx, c.Cluster, c.VHost, c.author(), w.stored.Stored(), func(ctx context.Context, m frontend.Message) error {
			return c.routeWill(ctx, m, stopping)
		})
		cancel()
		switch err {
		case nil:
			return cluster.RevokeWill
		case mqttstore.ErrClaimed: // the client is back, or the store has taken the will over since the check
			return cluster.RevokeOwnedWill
		}
		unfit := errors.Is(err, frontend.ErrUnfit)
		if unfit && tasks.SleepUnless(stopping, unfitPause) {
			continue
		}
		w.warn(c.Log, c.VHost, err)
		if unfit || err == context.Canceled {
			break
		}
		return cluster.RevokeOwnedWill
	}
	return cluster.LeaveWill
}

// routeWill waits for the confirm of a will, so that the store keeps its copy until then. When ctx
// ends first, it admits the client's next connection. It returns context.Canceled if the node stops.
func (c *conn) routeWill(ctx context.Context, m frontend.Message, stopping <-chan struct{}) error {
	longer, cancel := context.WithCancel(context.Background()) // a queue without a leader nacks in the end
	defer cancel()
	held := false
	return c.PublishWill(ctx, m, func() context.Context {
		held = true
		return c.will.patience(longer, stopping)
	}, func() context.Context {
		if held { // that wait has used up the time for the confirm
			late := time.AfterFunc(willTimeout, c.claimed.Release)
			context.AfterFunc(longer, func() { late.Stop() })
		} else {
			c.claimed.Release()
		}
		go func() {
			select {
			case <-stopping:
				cancel()
			case <-longer.Done():
			}
		}()
		return longer
	})
}

// patience ends the wait for a quota or a disk when the node stops, or soon after the client has returned: the
// will must precede its new messages.
func (w *will) patience(ctx context.Context, stopping <-chan struct{}) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		select {
		case <-w.successor:
			tasks.Sleep(ctx, quotaPause)
		case <-stopping:
		case <-ctx.Done():
		}
	}()
	return ctx
}

// awaitWill waits for the delay of the will. It returns false if the client resumes its session.
func (c *conn) awaitWill(stopping <-chan struct{}) bool {
	delay := c.willDelay()
	if delay == 0 {
		return true
	}
	c.will.stored.Delay(delay)
	select {
	case <-time.After(delay):
	case <-stopping:
	case cleanStart := <-c.will.successor:
		c.will.succeed(cleanStart) // for patience
		return cleanStart
	}
	return true
}

// WillPublisher returns the function by which a node publishes the wills of lost nodes. It needs
// no listener for MQTT.
func WillPublisher(s *frontend.Server, b *cluster.Broker, log *slog.Logger) cluster.WillPublisher {
	return func(owned context.Context, vhost string, by mqttstore.Author, data []byte) {
		ctx, cancel := context.WithTimeout(owned, orphanTimeout)
		defer cancel()
		var t storedWill
		if err := json.Unmarshal(data, &t); err != nil {
			t.warn(log, vhost, err)
			return
		}
		a, user, err := b.MQTT().ActFor(ctx, t.User, vhost, t.Client)
		if err == nil {
			err = t.publish(ctx, a, vhost, by, false, func(ctx context.Context, m frontend.Message) error {
				for {
					if err := s.PublishWill(ctx, owned, a, user, vhost, m); !errors.Is(err, frontend.ErrUnfit) || !tasks.Sleep(ctx, unfitPause) {
						return err
					}
				}
			})
		}
		if err != nil && err != mqttstore.ErrClaimed {
			t.warn(log, vhost, err)
		}
	}
}

func (t *storedWill) warn(log *slog.Logger, vhost string, cause error) {
	log.Warn("will is refused or not confirmed", "user", t.User.Name, "vhost", vhost, "name", t.Client, "cause", cause)
}

// publish retains and routes a will. It returns mqttstore.ErrClaimed if the client is back and has said
// so on this topic, or if ifOwned is set and the store has taken the will over.
func (t *storedWill) publish(ctx context.Context, a *cluster.Access, vhost string, by mqttstore.Author, ifOwned bool,
	route func(context.Context, frontend.Message) error) error {
	if err := mqttsession.Of(a).CheckMQTTWill(t.Exchange, t.Topic); err != nil {
		return err
	}
	r := block.Record{Arrived: a.Clock().Now(), Exchange: []byte(t.Exchange)}
	a.PublishingRules().FromMQTT(nil, &wiremqtt.Message{Topic: t.Topic, Properties: t.Properties, Payload: t.Payload, QoS: t.QoS, Retain: t.Retain}, by.Client, &r)
	stored := make(chan error, 1)
	if !t.Retain {
		stored <- nil
	} else {
		a.MQTTStore().RetainWill(vhost, string(t.Topic), retainedRecord(&r), by, ifOwned, func(err error) {
			if err != mqttstore.ErrClaimed {
				err = storeError(err)
			}
			stored <- err
		})
		select { // see held
		case err := <-stored:
			if err == mqttstore.ErrClaimed {
				return err
			}
			stored <- err
		case <-time.After(storePatience):
		}
	}
	if err := route(ctx, frontend.Message{Exchange: t.Exchange, RoutingKey: string(r.RoutingKey),
		Properties: r.Properties, Envelope: r.Envelope, Body: r.Body}); err != nil {
		return err
	}
	if len(stored) > 0 { // route may have outlasted ctx
		return <-stored
	}
	select {
	case err := <-stored:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
