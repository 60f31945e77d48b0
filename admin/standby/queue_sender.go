package standby

import (
	"context"
	"maps"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
)

// stallTime is how long a queueSender waits for queues that cannot be read or written.
const stallTime = 15 * time.Second

// stalled is the error of a queueSender that has sent all that it could.
type stalled string

func (e stalled) Error() string { return string(e) }

// queueSender reads queues of this cluster, and sends their messages to the primary, for a rescue
// or a hand-back.
type queueSender struct {
	reader
	send func(context.Context, *request) (*reply, error)
	// rounds ends a round that is on its way, which a repetition then sends again. So the caller's
	// patience is no part of it.
	rounds  context.Context
	tenants map[string]tenant
	held    map[uint64]*holding // the queues to read, and what the primary has of each
	// save stores held after a round. It gets the number of messages that each queue has sent.
	save func(context.Context, map[uint64]uint64) error
	// announce stores that a round is on its way; see progress.Unanswered. save takes that back.
	announce func(context.Context) error
	letters  *letterSearch // nil for a hand-back, which has restored the definitions before
	halted   uint64        // see roundRequest
	wentBack bool          // see request
	whole    bool          // it also sends recent history and deduplication keys

	messages uint64
	remarks  map[string]bool // for the operator
	detoured bool            // the last round has put some messages into a vhost of another name
}

func (s *Service) newQueueSender(rounds context.Context, p *pair, send func(context.Context, *request) (*reply, error)) *queueSender {
	c := &queueSender{send: send, rounds: rounds, tenants: tenantsOf(s.broker.State(), p.Partner), held: map[uint64]*holding{}, remarks: map[string]bool{}}
	c.restart()
	c.announce = func(ctx context.Context) error {
		p.Unanswered++
		return s.store(ctx, p)
	}
	c.ask = func(ctx context.Context, r *request) (*reply, error) {
		r.From = s.greeting()
		out, err := s.cut(ctx, r)
		return &reply{Round: out}, err
	}
	return c
}

func (c *queueSender) request(op op) *request {
	return &request{Op: op, Tenants: c.tenants, WentBack: c.wentBack, Queues: map[uint64]*meta.Queue{}, Parcels: map[uint64]*parcel{}}
}

// run works until two rounds in a row find nothing. Errors include stalled.
func (c *queueSender) run(ctx context.Context) error {
	for quiet, progressed, fed, why := 0, time.Now(), 0, ""; quiet < 2; quiet++ {
		before := c.messages
		r, err := c.round(ctx)
		if ctx.Err() != nil && why != "" { // the round knows only that it was cut short
			return stalled(why)
		} else if err != nil {
			return err
		}
		maps.DeleteFunc(r.lagging, func(id uint64, _ string) bool { return c.held[id] == nil })
		if why = r.busy; len(r.lagging) > 0 {
			why = c.laggards(r)[0].String()
		}
		if c.messages > before || len(c.feeds) > fed {
			quiet, progressed, fed = -1, time.Now(), max(fed, len(c.feeds))
		} else if why != "" {
			quiet = -1
			if time.Since(progressed) > stallTime || !tasks.Sleep(ctx, 4*pollPause) {
				return stalled(why)
			}
		}
	}
	return nil
}

func (c *queueSender) round(ctx context.Context) (*round, error) {
	ask := roundRequest{Rest: true, Halted: c.halted, Budget: roundBytes, Open: map[uint64]*holding{}}
	for id, h := range c.held {
		if _, fed := c.feeds[id]; !fed && len(ask.Open) < maxOpens {
			ask.Open[id] = h
		}
	}
	r, err := c.read(ctx, ask)
	if err != nil {
		return nil, err
	}
	send := c.pack(r)
	if len(send.Parcels) == 0 {
		return r, nil
	}
	if err := c.announce(ctx); err != nil {
		return nil, err
	}
	a, err := c.send(c.rounds, send)
	if err != nil {
		return nil, err
	}
	for range a.resent { // each attempt may have arrived
		if err := c.announce(c.rounds); err != nil {
			return nil, err
		}
	}
	c.detoured = len(a.Differences) > 0
	for _, text := range a.Differences {
		c.remarks[text] = true
	}
	taken := map[uint64]uint64{}
	for id, p := range send.Parcels {
		switch done := a.Receipts[id]; {
		case done.Unwanted:
			c.remarks[describe(&meta.VHost{Name: send.Queues[id].VHost})+" was deleted at the primary: its messages are left out"] = true
			c.drop(r, id, "")
			delete(c.held, id)
		case done.Failure != "":
			c.drop(r, id, "the primary cannot take its messages: "+done.Failure)
		default:
			if done.Taken < p.Content.count() {
				c.drop(r, id, "it is full on the primary: raise its limit or let it drain")
			}
			c.held[id], taken[id] = c.held[id].with(p.Content, done.Taken), done.Taken
			c.messages += done.Taken
		}
	}
	return r, c.save(c.rounds, taken)
}

func (c *queueSender) pack(r *round) *request {
	send := c.request(opRescue)
	for id, u := range r.updates {
		q, p := c.defs.QueueByID(id), &parcel{Content: u.Content}
		if !c.whole && q.Role() == meta.RoleHistory { // it has only copies
			continue
		}
		if c.whole && u.Content.Queue != nil {
			p.Keys, u.Content.Queue.Keys = u.Content.Queue.Keys, nil
		}
		if p.Content.count() > 0 || len(p.Keys) > 0 {
			send.Queues[id], send.Parcels[id] = q, p
			c.letters.add(&send.Letters, q)
		}
	}
	return send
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
		for _, w := range c.Store.Waiting {
			n += w.Count
		}
	}
	return n
}

// with returns h and the first n messages of c. An MQTT store recognizes repetitions itself.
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
