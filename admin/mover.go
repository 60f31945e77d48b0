package admin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend"
)

// mover sends messages of one queue to other queues, in batches. It reserves a batch, publishes the
// copies, and removes the originals of those that were confirmed while the next batch is under way.
// A failure may leave both, but never neither. One goroutine uses it, and must await the last
// removal.
type mover struct {
	service *queueService
	access  *cluster.Access
	from    *meta.Queue
	source  source
	detail  string // for the history
	dryRun  bool

	targets  map[uint64]*target // by queue ID
	batch    []move
	bytes    int        // of batch
	removing chan error // the result of the removal in flight, or nil

	sent, left uint64
	why        error // the last reason for leaving a message
	blocked    error // set if a full target blocks its publishers
}

// move is a message on its way.
type move struct {
	original *queue.Peeked
	copy     frontend.Message
	targets  []*target
}

// maxBatchBytes is the size at which a batch is sent.
const maxBatchBytes = 1 << 20

var errFiltered = errors.New("does not pass the filter")

// leave counts a message that stays. The filter never hides another reason.
func (m *mover) leave(why error) {
	if m.left++; m.why == nil || why != errFiltered {
		m.why = why
	}
}

// add puts a message into the batch if all its targets have room for it, and leaves it otherwise.
func (m *mover) add(ctx context.Context, original *queue.Peeked, to frontend.Message) error {
	v := move{original: original, copy: to}
	if why := m.route(&v); why != nil {
		m.leave(why)
		return nil
	}
	for _, t := range v.targets {
		if err := m.awaitRoom(ctx, t, &v); err != nil {
			return err
		}
	}
	for _, t := range v.targets {
		if why := cmp.Or(t.closed, t.refusal(&v)); why != nil {
			m.leave(why)
			return nil
		}
	}
	for _, t := range v.targets {
		t.messages, t.bytes = t.with(&v)
	}
	m.batch = append(m.batch, v)
	if m.bytes += original.Record.Len(); m.bytes >= maxBatchBytes {
		return m.flush(ctx)
	}
	return nil
}

// flush sends the batch and starts the removal of its originals.
func (m *mover) flush(ctx context.Context) error {
	batch := m.batch
	if m.batch, m.bytes = batch[:0], 0; m.dryRun || len(batch) == 0 {
		m.sent += uint64(len(batch))
		return nil
	}
	if err := cmp.Or(ctx.Err(), m.access.CheckRead(m.from.Name)); err != nil {
		return err
	}
	batch, remove, err := m.source.reserve(batch)
	if err != nil {
		return m.access.QueueError(err, m.from.Name)
	}
	confirmed, err := m.publish(ctx, batch)
	m.sent += uint64(len(confirmed))
	earlier, removed, by := m.awaitRemoval(), make(chan error, 1), operator(ctx)
	m.removing = removed
	go func() {
		removed <- guard(func() error {
			if err := remove(confirmed); err != nil && len(confirmed) > 0 {
				return status.Errorf(codes.Unknown, "the copies have arrived, but up to %d of their originals may still be in queue '%s': %v",
					len(confirmed), text(m.from.Name), err)
			}
			for _, v := range confirmed {
				m.service.broker.Records().History().Changed(by, m.from, history.Removed, m.detail, v.original.Record.Properties)
			}
			return nil
		})
	}()
	return cmp.Or(earlier, err)
}

// publish returns the part of batch that was confirmed, and an error if the mover must stop.
func (m *mover) publish(ctx context.Context, batch []move) (confirmed []move, stop error) {
	list, by := make([]frontend.Message, len(batch)), operator(ctx)
	for i, v := range batch {
		list[i] = v.copy
		list[i].Operator = &by
	}
	confirmed = make([]move, 0, len(batch)) // outlives batch, which is reused
	// A caller that gives up must not leave duplicates, so the confirms get some more time.
	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(queue.ReplaceTime, cancel) })()
	for i, r := range m.service.amqp.PublishAll(patient, m.access, callerOf(ctx).as(), m.from.VHost, list...) {
		v := &batch[i]
		for _, t := range v.targets {
			t.measured = t.measured && !t.limited()
		}
		switch {
		case errors.Is(r.Err, context.Canceled):
			stop = status.Error(codes.Unavailable, "a queue did not confirm in time: the message stays where it is, but a copy may still arrive")
			m.leave(stop)
		case r.Err != nil:
			if m.leave(r.Err); !errors.As(r.Err, new(*wire.Error)) {
				stop = r.Err
			}
		case !r.Routed:
			m.leave(errUnroutable)
		case !r.Confirmed:
			m.leave(v.refused())
		default:
			confirmed = append(confirmed, *v)
		}
	}
	return confirmed, stop
}

// refused closes the targets of v, so that no later batch overtakes it, and returns the reason.
func (v *move) refused() error {
	why := notHere("one of its queues refused it, and the others may have got a copy")
	if v.copy.Queue != "" {
		why = notHere("queue '%s' refused it", text(v.copy.Queue))
	}
	for _, t := range v.targets {
		t.closed = why
	}
	return why
}

func (m *mover) awaitRemoval() (err error) {
	if m.removing != nil {
		err, m.removing = <-m.removing, nil
	}
	return err
}

// finish sends the batch and waits until all removals are durable.
func (m *mover) finish(ctx context.Context) error {
	err := m.flush(ctx)
	return cmp.Or(m.awaitRemoval(), err)
}

// reason describes why.
func (m *mover) reason() string { return text(status.Convert(m.why).Message()) }
