package mqttstore

import (
	"cmp"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
)

const (
	// requestLen is the size at which a request is full, and maxQueued the size of the unsent ops
	// of a vhost at which callers wait. Both are in bytes.
	requestLen = 1 << 20
	maxQueued  = 8 << 20
	// maxOp keeps a request within a frame between nodes, and a value within its parts.
	maxOp = 34 << 20
)

// Stores locates the stores of vhosts.
type Stores interface {
	// Find returns the queue of a store, or nil if there is none. It does not block.
	Find(vhost string) queue.Handle
	// Create is Find, but declares a missing store.
	Create(vhost string) (queue.Handle, error)
	// Spawn runs a task in a goroutine, unless the node is stopping.
	Spawn(task func()) bool
}

// Client is a node's access to all stores. The operations on one vhost take effect in the order of
// the calls, and are answered once committed. After an error other than a Refusal, the effect is
// unknown.
type Client struct {
	stores Stores

	mu    sync.Mutex
	room  sync.Cond        // a lane has shrunk
	lanes map[string]*lane // by vhost, while a request is in flight
}

// lane holds the ops that wait for the next request.
type lane struct {
	ops   []op
	done  []func(result, error)
	bytes int
}

// NewClient returns a Client.
func NewClient(s Stores) *Client {
	c := &Client{stores: s, lanes: map[string]*lane{}}
	c.room.L = &c.mu
	return c
}

// Retain makes an encoded record, which it keeps, the retained message of a topic. An empty record
// deletes the message. Retain blocks only while too much is unsent. done must not block. It gets
// ErrClaimed if the topic has a message from a later connection of the same client.
func (c *Client) Retain(vhost, topic string, record []byte, by Author, done func(error)) {
	c.submit(vhost, op{Kind: opRetain, Topic: topic, Record: record, By: by}, func(_ result, err error) { done(err) })
}

// Page returns retained messages that match a valid filter, starting at the topic from. The empty
// filter matches all topics, even those that begin with $.
func (c *Client) Page(vhost, filter, from string) (Page, error) {
	r, err := c.call(vhost, op{Kind: opMatch, Topic: filter, From: from})
	return r.Page, err
}

// RetainAll is Retain for each message. It waits, and returns the first error.
func (c *Client) RetainAll(vhost string, list []Retained) (err error) {
	done := make(chan error, len(list))
	for _, m := range list {
		c.Retain(vhost, m.Topic, m.Record, Author{}, func(err error) { done <- err })
	}
	for range list {
		err = cmp.Or(err, <-done)
	}
	return err
}

// Claim makes owner, a random number other than 0, the only writer of a session. It returns the
// session's state.
func (c *Client) Claim(vhost string, session, owner uint64) ([]byte, error) {
	r, err := c.call(vhost, op{Kind: opClaim, Write: Write{Session: session, Owner: owner}})
	return r.State, err
}

// Write commits w and keeps its slices. It may be repeated after any error.
func (c *Client) Write(vhost string, w Write) error {
	_, err := c.call(vhost, op{Kind: opWrite, Write: w})
	return err
}

// Stats describes a store. The result is zero if the vhost has none.
func (c *Client) Stats(vhost string) (Stats, error) {
	r, err := c.call(vhost, op{Kind: opStats})
	return r.Stats, err
}

func (c *Client) call(vhost string, o op) (r result, _ error) {
	done := make(chan error, 1)
	c.submit(vhost, o, func(answer result, err error) {
		r = answer
		done <- err
	})
	err := <-done
	return r, err
}

func (c *Client) submit(vhost string, o op, done func(result, error)) {
	if queued, err := c.enqueue(vhost, o, done); !queued {
		done(result{}, err)
	}
}

func (c *Client) enqueue(vhost string, o op, done func(result, error)) (queued bool, _ error) {
	size := o.size()
	if size > maxOp {
		return false, ErrTooLarge
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.lanes[vhost]
	for ; l != nil && l.bytes > maxQueued; l = c.lanes[vhost] {
		c.room.Wait()
	}
	if l == nil {
		if !o.creates() && c.stores.Find(vhost) == nil {
			return false, nil
		}
		if !c.stores.Spawn(func() { c.run(vhost) }) {
			return false, queue.ErrUnavailable
		}
		l = new(lane)
		c.lanes[vhost] = l
	}
	l.ops, l.done, l.bytes = append(l.ops, o), append(l.done, done), l.bytes+size
	return true, nil
}

// run sends one request at a time until the lane of a vhost is empty.
func (c *Client) run(vhost string) {
	for next := c.take(vhost); len(next.ops) > 0; next = c.take(vhost) {
		results, err := c.ask(vhost, next.ops)
		for i, done := range next.done {
			switch {
			case i >= len(results):
				done(result{}, err)
			case results[i].Refusal != "":
				done(result{}, results[i].Refusal)
			default:
				done(results[i], nil)
			}
		}
	}
}

// take removes the ops of a request from a lane, or the lane if it is empty.
func (c *Client) take(vhost string) lane {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, n, size := c.lanes[vhost], 0, 0
	for ; n < len(l.ops) && size < requestLen; n++ {
		size += l.ops[n].size()
	}
	if n == 0 {
		delete(c.lanes, vhost)
	}
	next := lane{ops: l.ops[:n], done: l.done[:n]}
	*l = lane{append([]op(nil), l.ops[n:]...), l.done[n:], l.bytes - size} // the copy frees sent records
	c.room.Broadcast()
	return next
}

func (c *Client) ask(vhost string, ops []op) (_ []result, err error) {
	h := c.stores.Find(vhost)
	if h == nil && slices.ContainsFunc(ops, func(o op) bool { return o.creates() }) {
		h, err = c.stores.Create(vhost)
	}
	if h == nil {
		return nil, err
	}
	a, err := queue.Ask(h, nil, queue.Query{Kind: queue.QueryService, Request: ops})
	results, _ := a.Response.([]result)
	if err == nil && len(results) != len(ops) {
		return nil, errUnknown
	}
	return results, err
}
