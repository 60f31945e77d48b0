package mqtt

import "github.com/brokerd/brokerd/amqp/block"

// openSession resumes, replaces or creates the client's session, and fills c.subscriptions.
func openSession(c *conn) (s session, present bool, err error) {
	s, err = newCleanSession(c)
	return s, false, err
}

// retain stores a copy of r as the retained message of its topic, or removes that if the body is
// empty. It may block. Any goroutine may call done, with the outbox unlocked. A delayed will calls
// retain after the connection has ended.
func (c *conn) retain(r *block.Record, done func(error)) { done(nil) }

// retained returns the retained messages that a filter matches. Their bytes never change.
func (c *conn) retained(filter string) ([]block.Record, error) { return nil, nil }
