package mqttstore

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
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
	// Retains reports whether a vhost has a store that may hold retained messages. It does not block.
	Retains(vhost string) bool
	// Prepare is Find, but first declares a missing store, or opens it for a further use.
	Prepare(vhost string, use Use) (queue.Handle, error)
	// KnowChanges reports whether all nodes know queue.QueryChange. It does not block.
	KnowChanges() bool
	// Spawn runs a task in a goroutine, unless the node is stopping.
	Spawn(task func()) bool
}

// Client is a node's access to all stores. The operations on one vhost take effect in the order of
// the calls, unless they are independent (pipeline.go), and are answered once committed. After an
// error other than a Refusal, the effect is unknown.
type Client struct {
	stores Stores
	clock  *clock.Clock

	mu        sync.Mutex
	room      sync.Cond            // a pipeline has shrunk
	pipelines map[string]*pipeline // by vhost, while a request is in flight
}

// NewClient returns a Client.
func NewClient(s Stores, now *clock.Clock) *Client {
	c := &Client{stores: s, clock: now, pipelines: map[string]*pipeline{}}
	c.room.L = &c.mu
	return c
}

// Retain makes an encoded record, which it keeps, the retained message of a topic. An empty record
// deletes the message. Retain blocks only while too much is unsent. done must not block. It gets
// ErrClaimed if a later connection of the same client has set or deleted the topic's message. A
// call that is held up has no effect if someone else has done so meanwhile.
func (c *Client) Retain(vhost, topic string, record []byte, by Author, done func(error)) {
	c.RetainWill(vhost, topic, record, by, false, done)
}

// RetainWill is Retain. With ifOwned it is also refused whenever CheckWill would be.
func (c *Client) RetainWill(vhost, topic string, record []byte, by Author, ifOwned bool, done func(error)) {
	c.submit(vhost, op{Kind: opRetain, Topic: topic, Record: record, By: by, IfOwned: ifOwned, received: time.Now()},
		func(_ result, err error) { done(err) })
}

// KeepWill stores a will and keeps its data. It includes Succeed.
func (c *Client) KeepWill(vhost string, by Author, w Will) (pending bool, _ error) {
	r, err := c.call(vhost, op{Kind: opKeepWill, By: by, Will: w})
	return r.Pending, err
}

// Succeed reports a new connection of a client, which drops its delayed wills if it resumes the
// session and makes all others due. pending means that the store is still publishing one.
func (c *Client) Succeed(vhost string, by Author, resumes bool) (pending bool, _ error) {
	r, err := c.call(vhost, op{Kind: opSucceed, By: by, Will: Will{Resumes: resumes}})
	return r.Pending, err
}

// DelayWill reports that the connection of a will has ended, and that its delay begins.
func (c *Client) DelayWill(vhost string, by Author, delay time.Duration) error {
	_, err := c.call(vhost, op{Kind: opDelayWill, By: by, Will: Will{Delay: delay}})
	return err
}

// CheckWill returns ErrClaimed unless a stored will is still for its own node to publish.
func (c *Client) CheckWill(vhost string, by Author) error {
	_, err := c.call(vhost, op{Kind: opCheckWill, By: by})
	return err
}

// RevokeWills deletes wills. It returns the first error.
func (c *Client) RevokeWills(vhost string, list ...Revocation) (err error) {
	done := make(chan error, len(list))
	for _, r := range list {
		c.submit(vhost, op{Kind: opRevokeWill, By: r.By, IfOwned: r.IfOwned}, func(_ result, err error) { done <- err })
	}
	for range list {
		err = cmp.Or(err, <-done)
	}
	return err
}

// Page returns retained messages that match a valid filter, starting at the topic from. The empty
// filter matches all topics, even those that begin with $.
func (c *Client) Page(vhost, filter, from string) (Page, error) {
	if !c.stores.Retains(vhost) {
		return Page{}, nil
	}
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

// Take commits t and keeps its slices. It may be repeated after any error.
func (c *Client) Take(vhost string, t Take) (Taken, error) {
	r, err := c.call(vhost, op{Kind: opTake, Take: t})
	return r.Taken, err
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
	if o.size() > maxOp {
		return false, ErrTooLarge
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.pipelines[vhost]
	for ; l != nil && l.waiting.bytes > maxQueued; l = c.pipelines[vhost] {
		c.room.Wait()
	}
	if l == nil {
		if o.use() == unused && c.stores.Find(vhost) == nil {
			return false, nil
		}
		l = newPipeline()
	}
	l.add(o, done)
	c.addSender(vhost, l)
	if l.senders == 0 { // the node is stopping
		return false, queue.ErrUnavailable
	}
	c.pipelines[vhost] = l
	return true, nil
}

// addSender starts a goroutine if l has a request for it. The caller holds mu.
func (c *Client) addSender(vhost string, l *pipeline) {
	if l.needsSender() && c.stores.Spawn(func() { c.run(vhost, l) }) {
		l.senders++
	}
}

// run sends one request at a time until l has none that may leave.
func (c *Client) run(vhost string, l *pipeline) {
	tasks.GrowStack()
	for r := c.next(vhost, l, nil); r != nil; r = c.next(vhost, l, r) {
		c.send(vhost, r)
	}
}

// next ends a sender's last request, which may be nil, and returns another. After nil the sender
// must end. Any op that still waits then does so for another sender's request.
func (c *Client) next(vhost string, l *pipeline, last *request) *request {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last != nil {
		l.finish(last)
	}
	if !l.ready() {
		l.senders--
		if l.senders == 0 {
			delete(c.pipelines, vhost)
		}
		return nil
	}
	c.room.Broadcast()
	return l.take()
}

// send passes r to the store and reports its results.
func (c *Client) send(vhost string, r *request) {
	results, err := c.ask(vhost, c.timed(r.ops, true))
	if i := slices.IndexFunc(results, func(r result) bool { return r.Refusal == errAgain }); i >= 0 {
		var rest []result
		rest, err = c.ask(vhost, c.timed(r.ops[i:], false))
		results = append(results[:i], rest...)
	}
	for i, done := range r.done {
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

func (c *Client) ask(vhost string, ops []op) (_ []result, err error) {
	h, use := c.stores.Find(vhost), unused
	for i := range ops {
		use = max(use, ops[i].use())
	}
	if use != unused {
		h, err = c.stores.Prepare(vhost, use)
	}
	if h == nil {
		return nil, err
	}
	ask := askService
	if onlyChanges(ops) && c.stores.KnowChanges() {
		ask = askChanges
	}
	results, err := ask(h, ops)
	if err == nil && len(results) != len(ops) {
		return nil, errUnknown
	}
	return results, err
}
