package frontend

import (
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
)

// A connection has one small read buffer for free. It reserves all other memory for its input from
// Options.Budget, and what does not fit waits in the socket.

// Budget returns the node's memory for input.
func (s *Server) Budget() *budget.Budget { return s.opts.Budget }

// budgetClient is the budget.Client of an open connection.
type budgetClient struct{ *Conn }

func (d budgetClient) Describe() string {
	return "connection '" + d.title() + "' of user '" + d.user.Name + "'"
}

func (d budgetClient) Owner() string {
	if d.user == nil {
		return ""
	}
	return d.VHost + "\x00" + d.user.Key()
}

// Excused holds in a mild alarm too, because a frame above mildFrame waits for its end.
func (d budgetClient) Excused() bool {
	return d.srv.alarm.Load() != nil || d.committing.Load() > 0 || d.paused.Load() > 0 && !d.Out.Crowded()
}

func (d budgetClient) Evict() {
	d.End(wire.Errorf(wire.ResourceError, "the client has stopped within a message or transaction, and others wait for its memory"))
}

// Reserve takes n bytes from the node's budget; Account.Release gives them back. Before it blocks it
// calls waiting, which has the job of Owner.Waiting. The only error is ErrEnding.
func (c *Conn) Reserve(use budget.Use, n int64, waiting func()) error {
	return c.reserve(use, n, waiting, c.ownBacklog)
}

// reserve is Reserve for a message that must not join the backlog that ahead returns.
func (c *Conn) reserve(use budget.Use, n int64, waiting func(), ahead func() heldBacklog) error {
	has := c.Account.Total()
	// Interleaved messages cannot wait for each other. A single one never reaches this bound.
	if most := max(c.opts.Budget.Memory()/2, 4*c.opts.MaxMessageSize); has > most {
		c.End(wire.Errorf(wire.ResourceError, "the incomplete messages and transactions of the connection take more than %d bytes", most))
		return ErrEnding
	}
	if (has+n <= budget.Allowance || ahead().low == nil) && c.Account.TryReserve(use, n) {
		return nil
	}
	waiting()
	c.Suspend()
	defer c.Resume()
	c.srv.rations.rivals.Add(1)
	defer c.srv.rations.rivals.Add(-1)
	for c.awaitBacklog(ahead) == nil && c.Account.Reserve(use, n, c.interrupt) {
		if ahead().low == nil { // the messages before this one may have made a backlog
			return nil
		}
		c.Account.Release(use, n)
	}
	return ErrEnding
}

// Trusts reports whether the announced size of a message may be reserved at once. Otherwise its
// buffer must grow with what arrives, because the connection has begun many messages.
func (c *Conn) Trusts(size int64) bool {
	has := c.Account.Total()
	return has <= 2*transport.LargeInput || has+size <= c.opts.Budget.Share(budget.Arriving)/2
}

// mildFrame is the largest frame that is read during a mild alarm, in bytes. A much larger one could
// take the whole margin of that alarm at once.
const mildFrame = 2 << 20

// reserveFrame reserves the read buffer for an incomplete frame of need bytes. It returns the room
// for the next read, which is less until enough has arrived to keep a buffer for.
func (c *Conn) reserveFrame(need int) (room int, err error) {
	have := len(c.In.Unread())
	size := max(transport.BufferFor(max(need, have+1)), c.In.Size())
	if size > transport.LargeInput {
		size *= 2 // its message will be copied
	}
	rationed := c.frame == 0 && max(need, have+1) > transport.MediumInput && c.srv.rations.scarce()
	switch {
	case rationed && have <= transport.MaxParked:
		return 0, nil
	case rationed && size <= transport.LargeInput:
		size = max(size, rationedMessage)
	case size <= max(c.frame, transport.SmallInput):
		return need, nil
	case !rationed && c.frame == 0 && have < transport.SmallInput && (c.opts.Budget.Contended() || c.srv.crowded()):
		c.In.Shrink(transport.SmallInput)
		return min(need, transport.SmallInput), nil
	case have <= transport.MaxParked:
		return min(need, transport.LargeInput), nil
	case c.frame <= transport.LargeInput && size > transport.LargeInput && !c.Paced:
		c.waitForAlarm(need) // a frame that has its memory is read to its end, since only that frees it
	}
	if c.Reserve(budget.Arriving, int64(size-c.frame), func() { c.In.Shrink(c.frame) }) != nil {
		return 0, c.Cause()
	}
	c.frame = size
	return need, nil
}

// releaseFrame follows the frame for which reserveFrame was called.
func (c *Conn) releaseFrame() {
	c.In.Shrink(transport.LargeInput)
	c.Account.Release(budget.Arriving, int64(c.frame))
	c.frame = 0
}

// MayBacklog reports whether a busy channel that has buffered some bytes of frames may add more.
// Otherwise the reader must wait for the channel.
func (c *Conn) MayBacklog(has, more int) bool {
	const usual, least = 1 << 20, 4 << 10
	return has+more <= least || (has == 0 || has+more <= usual) && !c.srv.rations.full()
}

// CountBacklog counts n bytes that a protocol has buffered, as for a busy channel, or if negative,
// handled. It must not be called after Client.Release.
func (c *Conn) CountBacklog(n int) {
	is := c.backlog.Add(int64(n))
	c.srv.rations.count(is-int64(n), is)
}

// closeAccount gives back all that the channels and the reader have left, as they do after a panic.
func (c *Conn) closeAccount() {
	if c.In.Size() > transport.LargeInput {
		c.In.Consume(len(c.In.Unread()))
		c.In.Park()
	}
	c.In.SetRations(nil)
	c.CountBacklog(-int(c.backlog.Load()))
	c.ReleaseDisk(int(c.claimedDisk.Load()))
	c.Account.Close()
}
