package stomp

import (
	"bytes"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/budget"
)

const (
	// maxHeld bounds the open transactions of a connection together, in bytes.
	maxHeld = 128 << 20
	// heldOverhead is what each held frame counts beside its content.
	heldOverhead = 128
)

// transaction holds frames until COMMIT. Messages are routed only then.
type transaction struct {
	messages []message
	acks     []ack
	size     int // its part of conn.held
}

// transaction returns the transaction that the current frame names, or nil if it names none.
func (c *conn) transaction() (*transaction, error) {
	id := c.frame.Get("transaction")
	if id == nil {
		return nil, nil
	}
	if tx := c.transactions[string(id)]; tx != nil {
		return tx, nil
	}
	return nil, invalid("Bad transaction", "Invalid transaction identifier: %q\n", id)
}

func (c *conn) missingTransaction() error {
	return invalid("Missing transaction", "%q must include a 'transaction' header\n", c.frame.Command)
}

// begin handles BEGIN.
func (c *conn) begin() error {
	id, tx := c.frame.Get("transaction"), new(transaction)
	switch {
	case id == nil:
		return c.missingTransaction()
	case c.transactions[string(id)] != nil:
		return fatal("Bad transaction", "The transaction %.255q is open already", id)
	case c.transactions == nil:
		c.transactions = make(map[string]*transaction)
	}
	c.transactions[string(id)] = tx
	return c.hold(tx, len(id))
}

// hold waits for the memory for one more frame of tx.
func (c *conn) hold(tx *transaction, size int) error {
	if size += heldOverhead; c.held+size > maxHeld {
		return fatal("Bad transaction", "The open transactions hold more than %d bytes", maxHeld)
	}
	if err := c.Reserve(budget.Transactions, int64(size), c.Waiting); err != nil {
		return err
	}
	c.Account.Arrived(size)
	tx.size, c.held = tx.size+size, c.held+size
	return nil
}

// free undoes hold for size bytes.
func (c *conn) free(tx *transaction, size int) {
	tx.size, c.held = tx.size-size, c.held-size
	c.Account.Release(budget.Transactions, int64(size))
}

// content returns the bytes of m without its receipt.
func (m *message) content() int {
	return len(m.exchange) + len(m.key) + len(m.properties) + len(m.body)
}

func (c *conn) holdMessage(tx *transaction, m message) error {
	if c.Alarmed() {
		c.StopForAlarm()
	}
	if err := c.hold(tx, m.content()+len(m.receipt)); err != nil {
		return err
	}
	for _, part := range []*[]byte{&m.exchange, &m.key, &m.properties, &m.body, &m.receipt} {
		*part = bytes.Clone(*part)
	}
	tx.messages = append(tx.messages, m)
	return nil
}

// endTransaction handles COMMIT and ABORT.
func (c *conn) endTransaction() error {
	tx, err := c.transaction()
	if err != nil {
		return err
	} else if tx == nil {
		return c.missingTransaction()
	}
	delete(c.transactions, string(c.frame.Get("transaction")))
	defer func() { c.free(tx, tx.size) }()
	if string(c.frame.Command) == "ABORT" {
		return nil
	}
	if err := c.wait(func() error { return c.commit(tx) }); err != nil {
		return err
	}
	for _, m := range tx.messages {
		if m.receipt != nil {
			c.sendReceipt(m.receipt)
		}
	}
	return c.waitForRoom()
}

// commit returns when the queues have made tx durable. If a message fails its checks, nothing of tx
// takes effect.
func (c *conn) commit(tx *transaction) error {
	p := c.ch.NewPublisher(c)
	defer p.Close()
	p.SelectTx()
	for i, m := range tx.messages {
		if err := m.publish(p); err != nil {
			return err
		}
		tx.messages[i] = message{receipt: m.receipt} // p has a copy
		c.free(tx, m.content())
	}
	for _, a := range tx.acks {
		a.settle(c.ch.Deliveries, p)
	}
	done := make(chan error, 1)
	p.Commit(func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-c.Ending():
		return frontend.ErrEnding
	}
}
