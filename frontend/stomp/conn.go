package stomp

import (
	"bytes"
	"errors"
	"math/bits"
	"time"

	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

// conn is one connection. The reader owns all fields unless noted.
type conn struct {
	*frontend.Conn
	opts    *protocol
	frame   wirestomp.Parser // its Version is read-only after the handshake
	session string           // likewise
	ch      *frontend.Channel
	pub     *frontend.Publisher // nil until the first SEND

	properties []byte // scratch space
	sent       uint64 // sequence number of the last message in confirm mode
	last       []byte // receipt header of the frame that has ended the connection

	subscriptions map[string]*subscription // by consumer tag
	starting      *subscription            // belongs to Started while the reader is in Consume
	transactions  map[string]*transaction
	held          int // bytes in all transactions

	// The outbox's lock guards these.
	receipts receipts
	pulse    *time.Timer // sends heart-beats; may be nil
}

// keptProperties bounds the scratch space of an idle connection, in bytes.
const keptProperties = 1 << 10

// Parse implements frontend.Client.
func (c *conn) Parse() (need int, _ error) {
	defer c.frame.Forget()
	for {
		n, complete, err := c.frame.Next(c.In.Unread())
		if err != nil {
			return 0, fatal("Bad frame", "%v", err)
		}
		if c.In.Consume(n); !complete {
			if cap(c.properties) > keptProperties {
				c.properties = nil
			}
			if need = c.need(); need > transport.LargeInput && !bytes.HasPrefix(c.In.Unread(), []byte("SEND")) {
				return 0, fatal("Bad frame", "only a SEND frame may be larger than %d bytes", transport.LargeInput)
			}
			return need, nil
		}
		if err = c.handle(); err == nil {
			continue
		}
		receipt := c.frame.Get("receipt")
		if p, ok := errors.AsType[*problem](err); ok && !p.fatal {
			c.Log.Debug("frame refused", "cause", p)
			c.Failed(p)
			c.sendError(p, "receipt-id", receipt)
			err = c.waitForRoom()
		}
		if errors.Is(err, frontend.ErrEnding) {
			return 0, c.Cause()
		} else if err != nil {
			c.last = bytes.Clone(receipt)
			return 0, err
		}
	}
}

// need returns the size of the buffer for the incomplete frame. Without a content-length it doubles
// as bytes arrive.
func (c *conn) need() int {
	if end := c.frame.Announced(); end > 0 {
		return end + 1
	}
	return min(1<<bits.Len(uint(len(c.In.Unread()))), c.frame.MaxFrame)
}

// handle carries out the current frame.
func (c *conn) handle() (err error) {
	switch command := c.frame.Command; string(command) {
	case "SEND":
		return c.publish()
	case "ACK", "NACK":
		err = c.acknowledge()
	case "SUBSCRIBE":
		if err = c.wait(c.subscribe); err == nil {
			return c.waitForRoom() // Started has sent the receipt
		}
	case "UNSUBSCRIBE":
		err = c.wait(c.unsubscribe)
	case "BEGIN":
		err = c.begin()
	case "COMMIT", "ABORT":
		err = c.endTransaction()
	case "DISCONNECT":
		if err = c.wait(c.awaitReceipts); err == nil {
			err = frontend.ErrClosedByClient
		}
	case "CONNECT", "STOMP":
		err = fatal("Illegal command", "The client has logged in already")
	default:
		err = invalid("Bad command", "Could not interpret command %.40q\n", command)
	}
	if id := c.frame.Get("receipt"); id != nil && err == nil {
		c.ch.Flush(false)
		c.sendReceipt(id)
		return c.waitForRoom()
	}
	return err
}

// wait runs f, which may block, after all earlier frames have reached their queues.
func (c *conn) wait(f func() error) error {
	if c.ch.Flush(false); c.Interrupted() {
		return frontend.ErrEnding
	}
	c.Suspend()
	defer c.Resume()
	return f()
}

// waitForRoom stops reading from a client that leaves too many answers unread.
func (c *conn) waitForRoom() error {
	if !c.Out.Crowded() {
		return nil
	}
	return c.wait(func() error {
		c.Out.WaitForRoom(c.Ending())
		return nil
	})
}

// Flush implements frontend.Client.
func (c *conn) Flush() { c.ch.Flush(!c.In.Full()) }

// Waiting implements frontend.Owner.
func (c *conn) Waiting() {
	if c.pub != nil {
		c.pub.Push(false)
	}
}

// Fail implements frontend.Owner.
func (c *conn) Fail(err error) { c.End(err) }

// Blocked implements frontend.Client. STOMP has no frame for it.
func (c *conn) Blocked(string) {}

// Release implements frontend.Client.
func (c *conn) Release() {
	c.stopPulse()
	if c.ch != nil {
		c.ch.Stop()
		c.ch.Close()
	}
}

// Goodbye implements frontend.Client.
func (c *conn) Goodbye(cause error) {
	switch p := problemOf(cause); {
	case p != nil && p.receipt != nil:
		c.sendError(p, "receipt-id", p.receipt)
	case p != nil:
		c.sendError(p, "receipt-id", c.last)
	case !errors.Is(cause, frontend.ErrClosedByClient):
		return
	case c.last != nil:
		c.sendReceipt(c.last)
	}
	c.Linger()
}
