package standby

import (
	"cmp"
	"context"
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/mqttstore"
)

// source is a queue, stream or MQTT store of which a session reports the changes.
type source struct {
	*cluster.Engine
	session *session
	holding *holding // of the copy, until one of the feeds is opened
	queue   *queue.Feed
	stream  *streamFeed
	store   *mqttstore.Feed
	// streak is the bytes that were read of the queue since it was last caught up or refused.
	streak int

	// The rest describes the current round.
	update       update
	read, behind bool
	refused      bool // the round has no room for its next block
}

// admit asks for the room for a block.
func (src *source) admit(bytes int) bool {
	src.refused = !src.session.large.admit(bytes)
	return !src.refused
}

// more reports whether another read in this round would bring something.
func (src *source) more() bool { return src.behind && !src.refused }

// epoch identifies a term of a group's leader. It is zero for a classic queue.
type epoch struct{ group, number uint64 }

func (src *source) epoch() epoch {
	switch {
	case src.Def.Group == 0:
		return epoch{}
	case src.Stream != nil:
		return epoch{src.Def.Group, src.Stream.Epoch()}
	}
	return epoch{src.Def.Group, src.Queue.Epoch()}
}

func (src *source) alive() bool {
	if src.Stream != nil {
		_, err := src.Stream.Status()
		return err == nil
	}
	return src.Queue.Transit() != queue.Transit{}
}

// verify commits an entry in the source's group.
func (src *source) verify(ctx context.Context) error {
	if src.Queue != nil {
		return awaitDone(ctx, src.Queue.Verify)
	}
	return awaitDone(ctx, func(done func(error)) {
		go func() {
			_, err := src.Stream.Call(stream.Request{Op: stream.OpSequence})
			done(err)
		}()
	})
}

// fail ends the source with this round, unless err is nil.
func (src *source) fail(err error) {
	if err != nil {
		src.update.Failure, src.behind = cmp.Or(src.update.Failure, textOf(err)), false
	}
}

func (src *source) close() {
	if src.queue != nil {
		src.queue.Close()
	} else if src.store != nil {
		src.store.Close()
	}
}

func (src *source) open(pins *queue.Pins, rest bool) (err error) {
	h := src.holding
	src.holding, src.update.Opened = nil, new(placeOf(src.Def))
	switch {
	case src.Frozen && !rest:
		return errors.New("it is being restored")
	case src.Stream != nil:
		src.stream, err = openStream(src.Stream, &h.Stream, rest)
	case src.MQTT != nil && len(h.LostTargets) > 0:
		src.store = src.MQTT.OpenStranded(h.LostTargets)
	case src.MQTT != nil:
		src.store = src.MQTT.OpenFeed(h.Digests)
	case rest:
		src.queue, err = src.Queue.StandbySource().OpenRest(&h.Queue, pins)
	default:
		src.queue, err = src.Queue.StandbySource().OpenFeed(&h.Queue, pins, src.Older)
		if err == nil {
			src.update.Damaged = src.queue.Damage
		}
	}
	if errors.Is(err, queue.ErrDiverged) {
		src.update.Diverged, src.update.Holes = true, errors.Is(err, queue.ErrHoles)
		src.update.Damaged, _ = errors.AsType[*queue.Damage](err)
		return nil
	}
	return err
}

// begin reads what must be older than the time of the round, and returns its bytes.
func (src *source) begin(pins *queue.Pins, rest bool, limit int) (n int) {
	var err error
	if src.holding != nil {
		err = src.open(pins, rest)
	}
	if src.read = true; src.queue != nil {
		src.queue.Admit = src.admit
		n, src.behind, err = src.queue.Read(limit)
		src.streak += n
		if !src.more() {
			src.streak = 0 // a refused block needs a chance to be the first of a round
		}
	} else if src.stream != nil {
		src.stream.begin()
	}
	src.fail(err)
	return n
}

func (src *source) finishQueue(ctx context.Context, urgent bool) {
	u, err := await(ctx, func(done func(*queue.Update, error)) { src.queue.Finish(urgent, done) })
	if src.fail(err); err != nil {
		return
	}
	if src.behind, src.update.Busy = u.Behind, u.Busy; !u.Empty() {
		src.update.Content.Queue = u
	}
}

// readOther reads a stream or a store, and returns the bytes. No message leaves those for a queue, so
// any moment after the time of the round will do.
func (src *source) readOther(ctx context.Context, limit int, halted bool) (n int) {
	var err error
	switch c := &src.update.Content; {
	case src.update.Failure != "":
	case src.stream != nil:
		n, src.behind, err = src.stream.read(limit, src.admit)
	default:
		u := cmp.Or(c.Store, new(mqttstore.Update))
		if n, src.behind, err = src.store.Read(u, limit, halted); n > 0 && err == nil {
			c.Store, err = u, src.verify(ctx)
		}
	}
	src.fail(err)
	return n
}

// take ends the round.
func (src *source) take(halted bool) update {
	u := src.update
	src.refused = false
	if src.stream != nil {
		u.Content.Stream = src.stream.take()
	}
	if u.Busy = u.Busy && halted; src.behind {
		u.Lag = "its messages are being copied"
	}
	if src.update, src.read, src.behind = (update{}), false, false; u.Failure != "" {
		return update{Failure: u.Failure}
	}
	return u
}
