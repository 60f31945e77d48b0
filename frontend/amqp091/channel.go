package amqp091

import (
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/tasks"
)

type channelState uint8

const (
	channelClosed  channelState = iota // only channel.open is allowed
	channelOpen                        //
	channelClosing                     // the server sent channel.close and waits for close-ok
)

// channel is the state of one channel number. It implements frontend.Owner and frontend.Confirmer.
//
// One goroutine owns it at a time: the reader while busy is false. For a method that may block, the
// reader sets busy and starts a goroutine. That goroutine handles the method and all frames that
// arrive meanwhile, then clears busy. Only the reader sets busy, so a false that it loads stays
// false. The goroutine clears busy under mu and only with an empty backlog, so no frame is left
// behind.
type channel struct {
	conn *conn
	id   uint16

	busy    atomic.Bool
	done    chan struct{} // closed when the channel's goroutine ends; set by the reader
	room    chan struct{} // signals that backlog was taken
	mu      sync.Mutex
	backlog []byte // whole frames, in order; guarded by mu
	// clock stands while frames wait behind a method, because settlements may be among them.
	clock frontend.AckClock

	failure atomic.Pointer[wire.Error] // set by Fail; cleared when the channel is reopened

	dirty bool // listed in conn.dirty; used by the reader only

	// Only the owning goroutine uses the rest.
	state     channelState
	shared    *frontend.Channel // nil while the channel is closed
	pub       *frontend.Publisher
	del       *frontend.Deliveries
	failed    *frontend.FailedPublishes // of pub, while the channel is closing
	content   content
	lastQueue string // what an empty queue name stands for
	left      bool   // the client has sent channel.close; see note
}

func newChannel(c *conn, id uint16) *channel {
	return &channel{conn: c, id: id, room: make(chan struct{}, 1)}
}

// Fail closes the channel, or the connection if err is a hard error. It may be called by any
// goroutine and never waits. Errors other than *wire.Error are internal errors.
func (ch *channel) Fail(err error) {
	e := ch.conn.internal(err)
	if e.Hard() {
		ch.conn.End(e)
		return
	}
	if ch.failure.CompareAndSwap(nil, e) {
		ch.conn.ask(ch, true)
	}
}

// start makes the channel busy with a method that may wait, or with closing it because of e. The
// reader calls it.
func (ch *channel) start(m wire.Method, e *wire.Error) {
	work := ch.occupy(m, e)
	go func() {
		tasks.GrowStack()
		ch.conn.Guard(work)
	}()
}

// occupy is start, but returns the work of the channel's goroutine.
func (ch *channel) occupy(m wire.Method, e *wire.Error) func() {
	ch.busy.Store(true)
	ch.done = make(chan struct{})
	return func() { ch.run(m, e) }
}

// wait returns when the channel is not busy. The reader calls it.
func (ch *channel) wait() {
	if ch.busy.Load() {
		<-ch.done
	}
}

// keep adds a frame to the backlog of a busy channel. It returns false when the channel is not busy
// any more; then the caller owns it. When the backlog is full it waits.
func (ch *channel) keep(frame []byte) bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for ch.busy.Load() && !ch.conn.MayBacklog(len(ch.backlog), len(frame)) && !ch.conn.Interrupted() {
		ch.mu.Unlock()
		ch.conn.pushAll()
		ch.conn.Suspend() // the peer's heartbeats are in the socket and cannot be seen
		select {
		case <-ch.room:
		case <-ch.done:
		}
		ch.conn.Resume()
		ch.mu.Lock()
	}
	if !ch.busy.Load() {
		return false
	}
	if len(ch.backlog) == 0 {
		ch.clock.Stop() // until run takes the backlog
	}
	ch.backlog = append(ch.backlog, frame...)
	ch.conn.CountBacklog(len(frame))
	return true
}

// run is the goroutine of a busy channel.
func (ch *channel) run(m wire.Method, e *wire.Error) {
	defer close(ch.done)
	if e != nil {
		ch.closeWith(e)
	} else {
		ch.attempt(m)
	}
	var spare []byte
	for {
		ch.flush(false)
		ch.mu.Lock()
		frames := ch.backlog
		failure := ch.failure.Load()
		if ch.state != channelOpen {
			failure = nil
		}
		if len(frames) == 0 && failure == nil {
			ch.backlog = nil
			closed := ch.state == channelClosed
			ch.busy.Store(false)
			ch.mu.Unlock()
			if closed {
				ch.conn.ask(ch, false)
			}
			return
		}
		ch.backlog = spare[:0]
		ch.mu.Unlock()
		tasks.Signal(ch.room)
		if failure != nil {
			ch.closeWith(failure)
		}
		if len(frames) > 0 {
			ch.clock.Start()
		}
		ch.replay(frames)
		ch.conn.CountBacklog(-len(frames))
		spare = frames
	}
}

// replay handles frames that were kept. They are dropped when the connection is being ended.
func (ch *channel) replay(frames []byte) {
	for len(frames) > 0 && !ch.conn.Interrupted() {
		f, n, err := wire.ParseFrame(frames, 0)
		if n == 0 {
			ch.conn.End(err) // unreachable: the reader has parsed the frame before
			return
		}
		frames = frames[n:]
		m, err := ch.frame(f)
		switch {
		case err != nil:
			ch.note(m)
			ch.raise(err)
		case m != nil && len(frames) > 0:
			ch.clock.Stop()
			ch.attempt(m)
			ch.clock.Start()
		case m != nil:
			ch.attempt(m)
		}
	}
}

// attempt executes a method that may wait.
func (ch *channel) attempt(m wire.Method) {
	if ch.conn.Interrupted() || ch.state != channelOpen {
		return
	}
	ch.flushAhead() // what was published before must be in its queues
	if !ch.pub.WaitForReturns() || ch.failure.Load() != nil || !ch.conn.Out.WaitForRoom(ch.conn.Ending()) {
		ch.note(m)
		return // run closes the channel; or the connection is ending
	}
	if err := ch.conn.Retry(func() error { return ch.execute(m) }); err != nil {
		ch.raise(named(err, m.Key()))
	}
}

// note records a method that is skipped because the channel has failed. A channel.close is still
// answered, because some clients wait for nothing else.
func (ch *channel) note(m wire.Method) {
	if _, ok := m.(*wire.ChannelClose); ok {
		ch.left = true
	}
}

// raise closes the channel or ends the connection. It is called by the channel's goroutine.
func (ch *channel) raise(err error) {
	if e, ok := softError(err); ok {
		ch.closeWith(e)
		return
	}
	ch.conn.End(ch.conn.classify(err))
}

// flush is frontend.Channel.Flush for an open channel.
func (ch *channel) flush(inline bool) {
	if ch.state == channelOpen {
		ch.shared.Flush(inline)
	}
}

// flushAhead is the same for frontend.Channel.FlushAhead.
func (ch *channel) flushAhead() {
	if ch.state == channelOpen {
		ch.shared.FlushAhead()
	}
}

// Waiting implements frontend.Owner. A busy channel waits on its own goroutine, not on the reader.
func (ch *channel) Waiting() {
	if !ch.busy.Load() {
		ch.conn.pushAll()
	}
}

// open answers channel.open. The error is that of Access.OpenChannel.
func (ch *channel) open() error {
	shared, err := ch.conn.OpenChannel(ch.id, ch)
	if err != nil {
		return err
	}
	ch.failure.Store(nil)
	ch.shared, ch.pub, ch.del = shared, shared.NewPublisher(ch), shared.Deliveries
	ch.del.RunBy(&ch.clock)
	ch.pub.AcceptExtensions()
	ch.del.SetPrefetch(ch.conn.Rules().Prefetch, false, func() {})
	ch.lastQueue, ch.content, ch.left = "", content{}, false
	ch.state = channelOpen
	ch.answer(&wire.ChannelOpenOk{})
	return nil
}

// closeWith closes the channel because of an error. What comes from the client is ignored until its
// close-ok.
func (ch *channel) closeWith(e *wire.Error) {
	if ch.state != channelOpen {
		return
	}
	ch.pub.WaitForReturns() // returns come before channel.close
	log := ch.conn.Log.Warn
	if e.Code == wire.NotFound && (e.Method == wire.KeyQueueDeclare || e.Method == wire.KeyExchangeDeclare) {
		log = ch.conn.Log.Info // a passive declare is how clients test for existence
	} else {
		ch.conn.Failed(e)
	}
	log("channel closed", "channel", ch.id, "user", ch.conn.UserName(), "vhost", ch.conn.VHost,
		"name", ch.conn.Name, "cause", e)
	ch.pub.StopConfirms() // the failed message is part of the batch that is about to be pushed
	ch.flush(false)
	ch.failed = ch.pub.Failed()
	ch.shared.SetFailure(e)
	ch.end()
	ch.state = channelClosing
	ch.send(&wire.ChannelClose{ReplyCode: e.Code, ReplyText: e.Text, ClassID: e.Method.Class(), MethodID: e.Method.Method()})
	if ch.left {
		ch.send(&wire.ChannelCloseOk{})
	}
}

// closed makes the number free again.
func (ch *channel) closed() {
	ch.state = channelClosed
	ch.shared.Close()
	ch.shared = nil
}

// release closes the channel when its connection ends.
func (ch *channel) release() {
	if ch.state == channelOpen {
		ch.end()
	}
	if ch.state != channelClosed {
		ch.closed()
	}
}

// end drops incomplete and uncommitted work, cancels the consumers and requeues what is not
// settled. It waits for the queues.
func (ch *channel) end() {
	ch.shared.Stop()
	ch.pub, ch.del, ch.lastQueue, ch.content = nil, nil, "", content{}
}

func (ch *channel) send(m wire.Method) { ch.conn.send(ch.id, m) }

func (ch *channel) answer(m wire.Method) { ch.conn.answer(ch.id, m) }
