package migrate

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RabbitMQ 4 converts a message for a consumer of the other protocol. Both conversions lose fields,
// and neither reveals that it has happened. The migration therefore reads a message twice: first
// over 0-9-1, and after requeuing it over AMQP 1.0. The message that moves has the properties of the
// first reading, and as its envelope what only the second one shows.

// rereadPause lets messages gather between two readings of a queue that has no backlog.
const rereadPause = 20 * time.Millisecond

// native10 reports whether a release of RabbitMQ stores messages of AMQP 1.0 as they are.
func native10(version string) bool { return version != "" && !strings.HasPrefix(version, "3.") }

// reading is the state of a transfer between the two readings.
type reading struct {
	views  []view // of the first reading, in the order of the queue
	cut    bool   // the first reading has met a message that must not be read again
	second bool
}

// view is a message as 0-9-1 shows it. It keeps no body.
type view struct {
	fingerprint uint64
	properties  []byte
}

var fingerprintSeed = maphash.MakeSeed()

func fingerprint(m *link.Message) uint64 {
	return maphash.Comparable(fingerprintSeed, [3]uint64{maphash.String(fingerprintSeed, m.Exchange),
		maphash.String(fingerprintSeed, m.RoutingKey), maphash.Bytes(fingerprintSeed, m.Body)})
}

// mayReread excludes an auto-delete queue that cannot be pinned: any consumer would doom one that has
// none, and the pin could become the single active one.
func (p *pair) mayReread(s *situation) bool {
	q := s.queues[there]
	return s.from == there && native10(p.r.spec.Version) && (!q.AutoDelete || s.anchors() && !q.singleActive())
}

// prepareRereading connects over AMQP 1.0 before any message is taken, so that a failure requeues none.
func (t *transfer) prepareRereading(ctx context.Context) (err error) {
	if !t.mayReread(&t.began) {
		return nil
	}
	in := t.lane(there)
	in.use, in.amqp10 = consuming, true
	t.pin, err = with(ctx, t.r.pool, in, func(conn link.Conn) (link.Source, error) {
		if !t.origin.AutoDelete {
			return nil, nil
		}
		return conn.Source(ctx, link.Subscription{Queue: t.origin.Queue, Tag: t.r.spec.ID, Idle: true})
	})
	if err != nil {
		return fmt.Errorf("reading over AMQP 1.0: %w", err)
	}
	t.change(func(s *pairState) { s.pinned = t.pin != nil })
	return nil
}

// expects10 reports whether there is a sign of messages from AMQP 1.0.
func (p *pair) expects10() bool {
	return p.native || slices.ContainsFunc(p.r.remote.Load().clients, func(c *adminv1.MigrationClient) bool {
		return c.GetVhost() == p.VHost && strings.Contains(c.GetProtocol(), "AMQP 1")
	})
}

// contested reports whether an application's consumer at RabbitMQ would take each message that the
// first reading requeues, and see it as redelivered.
func (s *situation) contested() bool { return s.consumers[there] > 0 && s.counts[there].ready == 0 }

// leavesToRabbit reports whether consumers at RabbitMQ keep up with messages that need two readings.
func (p *pair) leavesToRabbit(s *situation) bool {
	return p.mayReread(s) && s.contested() && p.expects10()
}

// firstWindow isolates a message that RabbitMQ fails to convert.
func (t *transfer) firstWindow() int64 {
	if t.misses > 1 {
		return 1
	}
	return t.prefetch
}

// rereads reports whether the messages that have just arrived should be read again.
func (t *transfer) rereads(ctx context.Context) bool {
	const maxMisses = 4
	switch {
	case len(t.views) > 0:
		return true
	case !t.mayReread(&t.began):
		return false
	case t.misses >= maxMisses:
		t.r.log.Warn("a message cannot be read over AMQP 1.0, and moves as 0-9-1 shows it", "vhost", t.VHost, "queue", t.Name)
		t.misses = 0
		return false
	case !t.cancelled && time.Since(t.last.at) > reviewPause:
		_ = t.review(ctx) // continues meets an error again
	}
	return !t.last.contested() || t.expects10()
}

// sift returns the messages of a batch that move now. The others are requeued.
func (t *transfer) sift(ctx context.Context, batch []link.Message) []link.Message {
	if t.second {
		return t.complete(batch)
	}
	converted := func(m link.Message) bool { return hasEncodedBody(&m) } // the only trace that a conversion leaves
	seen := t.from == there && native10(t.r.spec.Version) && slices.ContainsFunc(batch, converted)
	if t.native = t.native || seen; len(batch) > 0 && t.rereads(ctx) {
		batch = t.view(batch)
	}
	if seen && slices.ContainsFunc(batch, converted) {
		t.r.lose(lostFields(t.name))
	}
	return batch
}

// view removes the messages that are read again from a batch of the first reading.
func (t *transfer) view(batch []link.Message) []link.Message {
	return slices.DeleteFunc(batch, func(m link.Message) bool {
		only091, convertible := examine(&m)
		if !t.origin.spares(m.Failures) || only091 && len(t.views) == 0 {
			t.misses = 0
			return false
		}
		if t.cut = t.cut || !convertible; !t.cut {
			t.views = append(t.views, view{fingerprint(&m), slices.Clone(m.Properties)})
		}
		return true
	})
}

// complete joins the messages of the second reading with their views. One that has none has
// overtaken the others, and waits for the next turn if it can.
func (t *transfer) complete(batch []link.Message) (ready []link.Message) {
	for _, m := range batch {
		sum := fingerprint(&m)
		i := slices.IndexFunc(t.views, func(v view) bool { return v.fingerprint == sum && alike(v.properties, m.Properties) })
		switch {
		case i >= 0 && m.Redelivered:
			join(&m, t.views[i].properties)
			t.views = slices.Delete(t.views, i, i+1)
		case hasEncodedBody(&m) || !t.origin.spares(m.Failures): // RabbitMQ encodes such a body anew for 0-9-1
			dropAnnotations(&m, headerFailures, headerReturns)
		default:
			continue
		}
		ready, t.native, t.misses = append(ready, m), t.native || m.Envelope != nil, 0
	}
	return ready
}

// reread requeues the messages of the first reading, and moves them in the second.
func (t *transfer) reread(ctx context.Context) error {
	n := int64(len(t.views) + t.held)
	t.misses++
	t.second, t.cancelled = true, false
	if err := t.attach(ctx, true, t.origin, n, nil); err != nil {
		return fmt.Errorf("reading over AMQP 1.0: %w", err)
	}
	wait, cancel := context.WithTimeout(ctx, restPause) // another consumer may have taken them
	defer cancel()
	if _, err := t.forward(wait, ctx); err != nil {
		return err
	}
	if err := t.finish(ctx); err != nil {
		return err
	}
	if t.reading = (reading{}); t.held == 0 {
		t.detach()
	}
	if 2*n < t.prefetch {
		tasks.Sleep(ctx, rereadPause)
	}
	return nil
}

// rereadStream completes consecutive messages of a stream at RabbitMQ. A message that RabbitMQ fails
// to deliver over AMQP 1.0 stays as it is: no consumer there could see more of it.
func (p *pair) rereadStream(ctx context.Context, q *queueInfo, batch []link.Message) error {
	for most := len(batch); len(batch) > 0; {
		n := 0
		for ; n < min(most, len(batch)); n++ {
			if _, convertible := examine(&batch[n]); !convertible || header(&batch[n], headerOrigin).Str == p.r.origin() {
				break
			}
		}
		var err error
		if n > 0 {
			err = p.rereadRun(ctx, q, batch[:n])
		}
		if e, ok := errors.AsType[*wire10.Error](err); err != nil && (!ok || e.Condition != "amqp:internal-error" || !strings.Contains(e.Description, "amqp10_")) {
			return err
		} else if err != nil && n > 1 { // its codec has failed
			most = n / 2
			continue
		}
		batch, most = batch[max(n, 1):], min(2*most, len(batch))
	}
	return nil
}

// rereadRun reads consecutive messages of a stream with one consumer. It changes them only if it
// gets them all.
func (p *pair) rereadRun(ctx context.Context, q *queueInfo, run []link.Message) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	in, whole := p.lane(there), slices.Clone(run)
	in.amqp10 = true
	batch := whole
	source, err := p.consume(ctx, in, q, int64(len(batch)), startAt(header(&batch[0], streamOffset)))
	if err != nil {
		return fmt.Errorf("reading over AMQP 1.0: %w", err)
	}
	defer source.Close()
	for len(batch) > 0 {
		again, err := source.Receive(ctx)
		if err != nil {
			return fmt.Errorf("reading over AMQP 1.0: %w", err)
		}
		for _, m := range again[:min(len(again), len(batch))] {
			first := &batch[0]
			offset := header(first, streamOffset)
			if got := header(&m, streamOffset); got.IsInteger() && got.Int != offset.Int {
				return errors.New("its oldest messages were removed during the copy")
			}
			m.Tag, m.Exchange, m.RoutingKey = first.Tag, first.Exchange, first.RoutingKey
			if fingerprint(&m) == fingerprint(first) {
				join(&m, first.Properties)
			} else {
				dropAnnotations(&m, streamOffset)
				if err := m.Edit(func(p *wire.Properties) { p.Headers = p.Headers.Set(streamOffset, offset) }); err != nil {
					return err
				}
			}
			*first, batch = m, batch[1:]
		}
	}
	copy(run, whole)
	return nil
}
