package standby

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"fmt"
	"maps"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// maxHeld bounds the bytes of progress.Held. A rescue repeats the messages of what does not fit.
	maxHeld = 2 << 20
	// stallTime is how long a rescue waits for queues that cannot be read or written.
	stallTime      = 15 * time.Second
	maxDifferences = 100
)

// encodeHeld keeps what a rescue needs of the holdings.
func encodeHeld(held map[meta.Name]*holding) []byte {
	kept, left := map[meta.Name]*holding{}, maxHeld
	for n, h := range held {
		h.Queue.Ends, h.Stream.Names = nil, nil
		numbers := 2*len(h.Queue.Present) + 2*len(h.Queue.Probes) + len(h.Digests)
		if size := len(n.VHost) + len(n.Name) + 9*numbers + 50; size <= left && (numbers > 0 || h.Stream.Next > 0) {
			kept[n], left = h, left-size
		}
	}
	var b bytes.Buffer
	_ = gob.NewEncoder(&b).Encode(kept) // nothing is held then
	return b.Bytes()
}

func decodeHeld(data []byte) map[meta.Name]*holding {
	held := map[meta.Name]*holding{}
	_ = gob.NewDecoder(bytes.NewReader(data)).Decode(&held) // likewise
	return held
}

// rescuer reads the queues of a superseded cluster, and sends their messages to its successor.
type rescuer struct {
	reader
	s        *Service
	pair     *pair
	other    *partner
	held     map[meta.Name]*holding // what the successor has got
	messages uint64
}

// Rescue hands over what only this superseded cluster has. A repeated call continues, and repeats at
// most one round.
func (s *Service) Rescue(ctx context.Context) (*adminv1.RescueMessagesResponse, error) {
	s.Greet(ctx)
	p, err := s.current(ctx)
	if err == nil && p.Role != meta.Superseded {
		return nil, refusef("a rescue runs on a former primary that has learned of a forced promotion, and this cluster is %s", roleNames[p.Role])
	} else if p, err = s.claim(ctx, meta.Superseded); err != nil {
		return nil, err
	}
	rs := &rescuer{s: s, pair: p, other: s.partnerOf(p), held: decodeHeld(p.Held)}
	defer rs.other.close()
	a, err := rs.other.ask(ctx, &request{Op: opLacks})
	if err != nil {
		return nil, err
	}
	own := s.broker.State()
	if p.Held == nil {
		rs.held = decodeHeld(a.Progress.Held)
		maps.DeleteFunc(rs.held, func(n meta.Name, _ *holding) bool {
			q := own.AnyQueue(n.VHost, n.Name)
			return q == nil || q.ID > a.Progress.Known
		})
	}
	if p.Pending {
		if err := rs.run(ctx); err != nil {
			return nil, err
		} else if a, err = rs.other.ask(ctx, &request{Op: opLacks}); err != nil { // it also tells of the end
			return nil, err
		}
	}
	out := &adminv1.RescueMessagesResponse{Messages: rs.messages}
	theirs, err := a.Round.Delta.Apply(nil)
	if err != nil {
		return nil, err
	}
	list := own.Lacking(theirs, a.Round.Delta.Covers(), same)
	for _, e := range list[:min(len(list), maxDifferences)] {
		out.Differences = append(out.Differences, describe(e))
	}
	return out, nil
}

func (rs *rescuer) run(ctx context.Context) error {
	rs.restart()
	rs.ask = func(ctx context.Context, r *request) (*reply, error) {
		r.From = rs.s.greeting()
		out, err := rs.s.cut(ctx, r)
		return &reply{Round: out}, err
	}
	for quiet, progressed, fed := 0, time.Now(), 0; quiet < 2; quiet++ {
		before := rs.messages
		r, err := rs.round(ctx)
		if err != nil {
			return err
		}
		why := r.busy
		if len(r.lagging) > 0 {
			why = rs.laggards(r)[0].String()
		}
		if rs.messages > before || len(rs.feeds) > fed {
			quiet, progressed, fed = -1, time.Now(), max(fed, len(rs.feeds))
		} else if why != "" {
			if quiet = -1; time.Since(progressed) > stallTime || !tasks.Sleep(ctx, 4*pollPause) {
				return status.Errorf(codes.Aborted, "the rescue has handed over %d messages, and must be repeated for the rest: %s", rs.messages, why)
			}
		}
	}
	rs.pair.progress = progress{}
	return rs.s.store(ctx, rs.pair)
}

func (rs *rescuer) round(ctx context.Context) (*round, error) {
	ask := roundRequest{Rest: true, Halted: rs.pair.Revision, Budget: roundBytes, Open: map[uint64]*holding{}}
	for _, q := range rs.unfed() {
		ask.Open[q.ID] = cmp.Or(rs.held[nameOf(q)], new(holding))
	}
	r, err := rs.read(ctx, ask)
	if err != nil {
		return nil, err
	}
	send := &request{Op: opRescue, Queues: map[uint64]*meta.Queue{}, Parcels: map[uint64]*parcel{}}
	for id, u := range r.updates {
		if q := rs.defs.QueueByID(id); u.Content.count() > 0 && q.Role() != meta.RoleHistory { // that has only copies
			send.Queues[id], send.Parcels[id] = q, &parcel{Content: u.Content}
		}
	}
	if len(send.Parcels) == 0 {
		return r, nil
	}
	a, err := rs.other.ask(ctx, send)
	if err != nil {
		return nil, err
	}
	for id, p := range send.Parcels {
		if why := a.Receipts[id].Failure; why != "" {
			rs.drop(r, id, "the new primary cannot take its messages: "+why)
			continue
		}
		n, taken := nameOf(send.Queues[id]), a.Receipts[id].Taken
		if taken < p.Content.count() {
			rs.drop(r, id, "it is full on the new primary: raise its limit or let it drain, or give up the rest with standby follow --discard")
		}
		rs.held[n], rs.messages = cmp.Or(rs.held[n], new(holding)).with(p.Content, taken), rs.messages+taken
	}
	rs.pair.Held = encodeHeld(rs.held)
	return r, rs.s.store(ctx, rs.pair)
}

// count returns the number of messages in c.
func (c content) count() (n uint64) {
	switch {
	case c.Queue != nil:
		for _, b := range c.Queue.Blocks {
			n += uint64(b.Count)
		}
	case c.Stream != nil:
		for _, r := range c.Stream.Runs {
			n += uint64(r.Count)
		}
	case c.Store != nil:
		n = uint64(len(c.Store.Retained))
	}
	return n
}

// with returns h and the first n messages of c. A repeated retained message has no effect.
func (h holding) with(c content, n uint64) *holding {
	if c.Stream != nil {
		h.Stream = streamHolding{Next: c.Stream.Next}
	} else if c.Queue != nil {
		sent := queue.Reach{}
		for _, b := range c.Queue.Blocks {
			if k := min(n, uint64(b.Count)); k > 0 {
				sent.Extend(b.Base + k)
				n -= k
			}
		}
		h.Queue.Present = queue.Union(append(sent.Ranges(), h.Queue.Present...))
	}
	return &h
}

// adopt is the successor's side of a round. It declares the queues that it lacks.
func (s *Service) adopt(ctx context.Context, p *pair, r *request) (map[uint64]*receipt, error) {
	if why := s.alarm(); why != "" {
		return nil, status.Error(codes.Unavailable, why)
	}
	receipts, parcels, sources := map[uint64]*receipt{}, map[uint64]*parcel{}, map[uint64]uint64{}
	for id, q := range r.Queues {
		var err error
		if exchange, store := q.StoreOf(); store {
			err = fmt.Errorf("declare the exchange '%s' with its bindings there", exchange)
		} else if homeOf(s.broker.State(), q).id == 0 {
			err = s.declareMissing(ctx, q)
		}
		if own := homeOf(s.broker.State(), q).id; own != 0 {
			parcels[own], sources[own] = r.Parcels[id], id
		} else {
			receipts[id] = &receipt{Failure: textOf(cmp.Or(err, queue.ErrGone))}
		}
	}
	for own, done := range s.deliver(ctx, opAdopt, p.Revision, parcels) {
		receipts[sources[own]] = done
	}
	return receipts, nil
}

// declareMissing declares a queue, and its vhost if need be. Nobody has permissions in that.
func (s *Service) declareMissing(ctx context.Context, q *meta.Queue) error {
	propose := func(c meta.Command) error { _, err := s.broker.Cluster().Propose(ctx, c); return err }
	if s.broker.State().VHost(q.VHost) == nil {
		if err := propose(meta.PutVHost{VHost: meta.VHost{Name: q.VHost}}); err != nil {
			return err
		}
	}
	return s.broker.DeclareLike(ctx, q, nil, propose)
}
