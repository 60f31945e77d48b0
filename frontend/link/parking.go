package link

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

// ParkingVHost holds the queues of all parkings. No user has permissions there and no policy
// applies, so nobody can read, add or expire the messages of another's link.
const ParkingVHost = meta.ParkingVHost

// parkingPoll is the interval at which a link looks whether it has emptied its parking.
const parkingPoll = 100 * time.Millisecond

// lastReturn is the least delivery limit that the manual allows for a source.
const lastReturn = 2

// Parking is a quorum queue of this cluster for messages that a link can neither forward nor give
// back. RabbitMQ counts every return against a quorum queue's delivery limit, whatever its cause,
// and tells a consumer the count but not the limit. So a link risks one return. If it is in trouble
// again with such a message, its Pump moves the whole window here. If that does not fit the
// vhost's quota, it risks a second return first.
//
// A link empties its parking before it consumes from its source again. That keeps the order, and
// bounds the queue by one window. The queue exists only in between. It belongs to the link's vhost,
// see meta.State.TenantOf.
type Parking struct {
	jobs         *Supervisor
	vhost, queue string
	prefetch     uint16 // set by For
}

// Parking returns the parking of a job that has logged in at reached, one of its uris, to read source.
// A redefined job inherits the messages only with the same login at the same hosts.
// What a broker says of itself does not count, because any host can say the same.
func (s *Supervisor) Parking(job Key, uris []URI, reached URI, source ...string) *Parking {
	var hosts []string
	for _, u := range uris {
		hosts = append(hosts, u.Address)
	}
	slices.Sort(hosts)
	origin := fmt.Sprintf("%q%q%q", slices.Compact(hosts), reached.reader(), source)
	return &Parking{jobs: s, vhost: job.VHost, queue: UniqueName(job.Kind+" "+job.Name, job.VHost, origin)}
}

// UniqueName returns a name for a queue that begins like title, and differs if any argument does.
func UniqueName(title string, rest ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q", title, rest))
	return fmt.Sprintf("%s (%.6x)", strings.ToValidUTF8(title[:min(len(title), 200)], ""), sum)
}

var uniqueEnding = regexp.MustCompile(` \([0-9a-f]{12}\)$`)

// IsUniqueName reports whether name has the form that UniqueName gives.
func IsUniqueName(name string) bool { return uniqueEnding.MatchString(name) }

// Occupied reports whether the link must read from the parking's Source instead of its own.
func (k *Parking) Occupied() bool { return k.jobs.Broker.State().Queue(ParkingVHost, k.queue) != nil }

// For returns the Pump.Parking for a consumer at from. It is nil where a return costs nothing.
func (k *Parking) For(from Conn, mode AckMode, prefetch uint16) *Parking {
	if from.URI().Local() || mode == NoAck || k.Occupied() {
		return nil
	}
	return &Parking{k.jobs, k.vhost, k.queue, cmp.Or(prefetch, math.MaxUint16)}
}

// need estimates the bytes of a window from its first messages. It is 0 if one of them has had its
// last return, because the quota must not cost a message.
func (k *Parking) need(first []Message) (bytes float64) {
	for i := range first {
		if first[i].Failures >= lastReturn {
			return 0
		}
		bytes += float64(first[i].size())
	}
	return bytes * max(float64(k.prefetch)/float64(len(first)), 1)
}

// admit is quota.Ledger.MayPark. k may be nil.
func (k *Parking) admit(bytes float64) error {
	if k == nil || !k.jobs.Broker.Adopted(upgrade.ParkedQuota) {
		return nil
	}
	return k.jobs.Broker.Quotas().MayPark(k.vhost, bytes)
}

func (k *Parking) dial(ctx context.Context) (Conn, error) {
	return k.jobs.Dial(ctx, []URI{LocalURI(ParkingVHost)}, DialOptions{Name: "Parking of " + k.queue,
		Author: meta.Author{Administrator: true}, Dedicated: true})
}

// sink declares the queue and returns a sink for it.
func (k *Parking) sink(ctx context.Context, window []Message) (Sink, error) {
	b := k.jobs.Broker
	if err := k.admit(k.need(window)); err != nil {
		return nil, err
	}
	if b.State().VHost(ParkingVHost) == nil {
		if _, err := b.Admin().PutVHost(ctx, meta.VHost{Name: ParkingVHost, Description: "Messages that shovels and federation links have yet to forward"}); err != nil {
			return nil, err
		}
	}
	c, err := k.dial(ctx)
	if err != nil {
		return nil, err
	}
	sink, err := c.Sink(ctx)
	if err == nil && sink.Blocked() != "" {
		err = errors.New(sink.Blocked())
	}
	if err == nil {
		_, err = EnsureQueue(ctx, c, wire.QueueDeclare{Queue: k.queue, Durable: true,
			Arguments: wire.Table{}.Set("x-queue-type", wire.String("quorum")).Set("x-delivery-limit", wire.Int64(-1)).
				Set(meta.ParkedFor, wire.String(k.vhost))})
	}
	if err == nil && b.State().VHost(k.vhost) == nil { // its deletion came before the queue
		_, err = b.Admin().DeleteQueue(context.WithoutCancel(ctx), ParkingVHost, k.queue, false, true)
		err = errors.Join(ErrRemoved, err)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return sink, nil
}

// Source consumes the parked messages in place of the consumer s at from. After the last it deletes
// the queue, and fails with ErrAgain.
func (k *Parking) Source(ctx context.Context, from Conn, s Subscription) (Source, error) {
	c, err := k.dial(ctx)
	if err != nil {
		return nil, err
	}
	source, err := c.Source(ctx, Subscription{Queue: k.queue, Prefetch: s.Prefetch, NoAck: s.NoAck})
	if err != nil {
		c.Close()
		return nil, err
	}
	return &parked{Source: source, conn: c, queue: k.queue, origin: from, replaces: s}, nil
}

// parked is the Source of a Parking.
type parked struct {
	Source
	conn, origin Conn
	queue        string
	replaces     Subscription

	unacked   atomic.Int64
	cancelled atomic.Bool // by the caller
}

func (p *parked) Receive(ctx context.Context) ([]Message, error) {
	for {
		limited, cancel := context.WithTimeoutCause(ctx, parkingPoll, errNoAnswer)
		batch, err := p.Source.Receive(limited)
		cancel()
		if err == io.EOF && !p.cancelled.Load() {
			return nil, p.remove(ctx)
		}
		if err != errNoAnswer {
			for i := range batch {
				batch[i].Redelivered = true
			}
			if !p.replaces.NoAck {
				p.unacked.Add(int64(len(batch)))
			}
			return batch, err
		}
		if p.unacked.Load() > 0 {
			continue
		}
		ready, err := p.Source.Backlog(ctx)
		if err == nil && ready == 0 {
			err = p.Source.Cancel(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
}

// remove deletes the queue. It waits for the acknowledgements, because if-empty ignores deliveries.
func (p *parked) remove(ctx context.Context) error {
	for p.unacked.Load() > 0 {
		if !tasks.Sleep(ctx, parkingPoll) {
			return context.Cause(ctx)
		}
	}
	if _, err := p.conn.Call(ctx, &wire.QueueDelete{Queue: p.queue, IfUnused: true, IfEmpty: true}); err != nil {
		return err
	}
	return ErrAgain
}

func (p *parked) Ack(tags ...uint64) error {
	defer p.unacked.Add(-int64(len(tags)))
	return p.Source.Ack(tags...)
}

func (p *parked) Cancel(ctx context.Context) error {
	p.cancelled.Store(true)
	return p.Source.Cancel(ctx)
}

// Backlog includes the link's own source. Asking also keeps that queue from expiring.
func (p *parked) Backlog(ctx context.Context) (int, error) {
	there, _ := backlog(ctx, p.origin, p.replaces.Queue) // 0 if the broker does not tell
	here, err := p.Source.Backlog(ctx)
	return here + there, err
}

// AwaitRoom waits while p.Sink is blocked, before a link consumes queue at another broker. An alarm of
// this node blocks the parking too, and the consumer timeout would take back window after window.
// The same goes for a quota that parked messages have filled.
func AwaitRoom(ctx context.Context, p *Pump, from Conn, queue string, r *Reporter) error {
	for !from.URI().Local() {
		if why := p.Sink.Blocked(); why != "" {
			r.block(blocksPublishers + why)
		} else if err := p.Parking.admit(0); err != nil {
			r.block("other links have parked too much: " + err.Error())
		} else {
			break
		}
		if n, err := backlog(ctx, from, queue); err == nil {
			r.SetBacklog(int64(n))
		}
		if !tasks.Sleep(ctx, time.Second) {
			return context.Cause(ctx)
		}
	}
	return nil
}
