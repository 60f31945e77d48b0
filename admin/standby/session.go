package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/planted"
)

const (
	// sessionTime is how long a node keeps its feeds without a round.
	sessionTime = 30 * time.Second
	// readers bounds the queues that a node reads at a time.
	readers = 4
	// lateTime is too short for a new queue to deliver messages and to lose its books in a failover.
	lateTime = time.Second / 4
)

// session holds a node's feeds for one reader. Service.mu guards it.
type session struct {
	broker        *cluster.Broker
	token, number uint64
	sources       map[uint64]*source
	pins          queue.Pins
	expiry        *time.Timer

	// The rest describes the current round.
	fresh   bool
	began   time.Time   // zero once it is finished
	before  *meta.State // at its beginning, so the definitions of the round are no older
	readers int
	budget  int
	large   *allowance
	left    atomic.Int64 // bytes
}

// pass is this node's part in a pass of a round.
func (s *Service) pass(ctx context.Context, r *request, out *part) error {
	if s.broker.Rejoining() {
		return errors.New("it is rejoining")
	} else if !s.mu.TryLock() {
		return errors.New("it still reads for an earlier round")
	}
	defer s.mu.Unlock()
	ask, n := &r.Round, s.session
	if r.Op == opBegin {
		if n == nil || n.token != ask.Token || n.number+1 != ask.Number || !n.began.IsZero() {
			n = s.newSession(ask.Token)
		}
		if n.expiry.Reset(sessionTime); !ask.Rest {
			s.hear(&r.From)
		}
		n.readers = s.readers()
		n.budget, n.large = s.limits(ask)
		return n.begin(ctx, ask)
	}
	if n == nil || n.token != ask.Token || n.number != ask.Number || n.began.IsZero() {
		return errors.New("it has not begun the round")
	}
	if r.Op == opRelay {
		n.readRelays(ctx, ask)
		return nil
	}
	if ask.Halted != 0 {
		out.Busy = s.busy(ask.Halted)
	}
	if ask.Urgent {
		linked := s.barAbsent(ask)
		out.Busy = cmp.Or(out.Busy, linked)
	}
	return n.finish(ctx, ask, out)
}

// busy says why this node could still confirm a message.
func (s *Service) busy(revision uint64) string {
	why := ""
	switch state := s.broker.State(); {
	case state.Serves() || state.Pairing().Revision != revision:
		why = "has not stopped"
	case s.broker.Connections() > 0:
		why = "still has connections"
	case s.Changing.Load() > 0:
		why = "still runs a command"
	default:
		return ""
	}
	return fmt.Sprintf("node '%s' %s", s.broker.Cluster().NodeName(s.broker.NodeID()), why)
}

// barAbsent says why a switchover cannot do without the absent nodes. Such a node may not know that its
// cluster has stopped. If it came back, its clients' messages could be confirmed after the last round.
func (s *Service) barAbsent(ask *roundRequest) string {
	halted := ask.Halted
	linked := s.broker.Leaders().Bar(ask.Absent, func() bool { return s.broker.State().Pairing().Revision == halted })
	if len(linked) == 0 {
		return ""
	}
	return fmt.Sprintf("node '%s' does not answer, but is still connected: stop it", s.broker.Cluster().NodeName(linked[0]))
}

// newSession replaces the session. mu is held.
func (s *Service) newSession(token uint64) *session {
	s.session.close()
	n := &session{broker: s.broker, token: token, sources: map[uint64]*source{}, fresh: true}
	n.expiry = time.AfterFunc(sessionTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.session == n && !planted.On(planted.KeepFeeds) {
			n.close()
			s.session = nil
			s.sent.Store(nil)
		}
	})
	s.session = n
	return n
}

// close ends all feeds. n may be nil.
func (n *session) close() {
	if n != nil {
		n.expiry.Stop()
		for id := range n.sources {
			n.drop(id)
		}
	}
}

func (n *session) drop(id uint64) {
	if src := n.sources[id]; src != nil {
		src.close()
		delete(n.sources, id)
	}
}

// add replaces the source of a queue by one that has yet to be opened, if this node leads the queue.
func (n *session) add(id uint64, h *holding) *source {
	n.drop(id)
	if e := n.broker.Engine(id); e != nil && e.Def.Lasts(meta.ThroughStandby) {
		n.sources[id] = &source{Engine: e, holding: h, session: n}
	}
	return n.sources[id]
}

func (n *session) filter(wanted func(*source) bool) (list []*source) {
	for _, src := range n.sources {
		if wanted(src) {
			list = append(list, src)
		}
	}
	return list
}

// begin is the first pass.
func (n *session) begin(ctx context.Context, ask *roundRequest) error {
	n.number, n.began, n.before = ask.Number, time.Now(), n.broker.State()
	n.left.Store(int64(n.budget))
	n.pins.Open(n.budget)
	for _, id := range ask.Close {
		n.drop(id)
	}
	for id, h := range ask.Open {
		n.add(id, h)
	}
	for id := n.before.LastID(); ask.Index != 0 && !ask.Rest && id > ask.Known; id-- {
		n.add(id, new(holding))
	}
	list := n.filter(func(src *source) bool { return src.queue == nil || src.queue.Dirty() || ask.Halted != 0 })
	// Each queue gets an equal share first, so that a backlog does not hold up the others.
	for first := true; len(list) > 0 && (first || n.share(1) > 0); first = false {
		// The budget may not reach all. Backlogs that advance in step have their shared bodies in one reply.
		slices.SortStableFunc(list, func(a, b *source) int { return cmp.Compare(a.streak, b.streak) })
		share := max(n.share(len(list)), block.TargetLen)
		if err := each(list, n.readers, func(src *source) error {
			if src.holding != nil && time.Since(n.began) > commitTime {
				src.fail(errors.New("it waits to be compared"))
			} else {
				n.left.Add(-int64(src.begin(&n.pins, ask.Rest, min(share, n.share(1), maxRead))))
			}
			return nil
		}); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		list = slices.DeleteFunc(list, func(src *source) bool { return !src.more() })
	}
	return nil
}

// maxRead bounds the bytes of one read.
const maxRead = 1 << 20

// share divides the bytes that are left. A slow disk gets none after a second.
func (n *session) share(queues int) int {
	if time.Since(n.began) > time.Second {
		return 0
	}
	return int(n.left.Load()) / queues
}

// finish is the last pass.
func (n *session) finish(ctx context.Context, ask *roundRequest, out *part) error {
	ctx, cancel := context.WithTimeout(ctx, commitTime)
	defer cancel()
	if n.pins.Close(); ask.Index != 0 && !ask.Rest {
		n.addLate()
	}
	changed := n.filter(func(src *source) bool { return src.queue != nil && (src.read || src.queue.Dirty()) })
	var deposed map[epoch]error
	var verifying sync.WaitGroup
	verifying.Go(func() { deposed = n.verify(ctx) })
	err := each(changed, -1, func(src *source) error { src.finishQueue(ctx, ask.Urgent || ask.Rest); return nil })
	verifying.Wait()
	for _, src := range n.sources {
		src.fail(deposed[src.epoch()])
	}
	n.began = time.Now()
	n.left.Store(max(n.left.Load(), int64(n.budget/2)))
	if err == nil {
		others := n.filter(func(src *source) bool { return src.stream != nil || src.store != nil })
		err = each(others, n.readers, func(src *source) error {
			for more := true; more; more = src.more() && n.share(1) > 0 {
				n.left.Add(-int64(src.readOther(ctx, min(n.share(1), maxRead), ask.Halted != 0)))
			}
			return nil
		})
	}

	out.Fresh, out.Updates = n.fresh, map[uint64]*update{}
	out.Full = n.large.exceeded()
	n.fresh, n.began = false, time.Time{}
	for id, src := range n.sources {
		u := src.take(ask.Halted != 0)
		if u.Failure != "" {
			u.Failure = fmt.Sprintf("node '%s': %s", n.broker.Cluster().NodeName(n.broker.NodeID()), u.Failure)
		}
		if u != (update{}) {
			out.Updates[id] = new(u)
		}
		if u.Failure != "" || u.Diverged {
			n.drop(id)
		}
	}
	return err
}

// addLate opens the queues that were declared during the round, unless a message has left them. Without
// that, a cluster that keeps declaring queues would seldom complete a round.
func (n *session) addLate() {
	for id := n.broker.State().LastID(); id > n.before.LastID(); id-- {
		if src := n.add(id, new(holding)); src != nil && src.Def.Type != meta.TypeStore && src.Queue != nil {
			n.left.Add(-int64(src.begin(&n.pins, false, n.share(1))))
			if b, ok := src.Queue.Books(); ok && b.In == b.Present && time.Since(n.began) < lateTime {
				continue
			}
		}
		n.drop(id)
	}
}

// verify commits one entry in each group that this node thinks it leads. A deposed leader's idle queue
// would hide the messages of its successor.
func (n *session) verify(ctx context.Context) map[epoch]error {
	var mu sync.Mutex
	var commits sync.WaitGroup
	results, asked := map[epoch]error{}, map[epoch]bool{{}: true}
	for _, src := range n.sources {
		if e := src.epoch(); !asked[e] && src.alive() {
			asked[e] = true
			commits.Go(func() {
				err := src.verify(ctx)
				mu.Lock()
				defer mu.Unlock()
				results[e] = err
			})
		}
	}
	commits.Wait()
	for _, src := range n.sources {
		if !asked[src.epoch()] {
			results[src.epoch()] = queue.ErrUnavailable
		}
	}
	return results
}
