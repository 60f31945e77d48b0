package peer

import (
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// answered lists the answers that a response holds for sent.
type answered struct {
	sent             *sentPublications
	confirm, release bool
}

// read is the reader's loop. It runs until the connection breaks.
func (s *clientLink) read() error {
	defer s.framer.turns.Rest()
	for {
		m := &peerv1.LinkResponse{}
		n, err := s.framer.receive(m)
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		s.framer.turns.Next(time.Since(s.framer.born))
		s.heard.Store(true)
		small := n <= smallFrame
		if small {
			s.writes.hold()
		}
		s.answer(m)
		if m.Read > 0 {
			s.arrived(int(m.Read), true)
		}
		if m.ClearBodies {
			s.bodies.clear(s.protocol)
		}
		err = s.events(m.Events)
		if small {
			s.writes.release(s.writeNow)
		}
		if err != nil {
			return fmt.Errorf("bad message from node %s: %w", s.connector.node, err)
		}
		s.heard.Store(true)
	}
}

// answer completes the publications and settlements that m answers.
func (s *clientLink) answer(m *peerv1.LinkResponse) {
	if len(m.Refusals)+len(m.Done)+len(m.Released)+len(m.Settled) == 0 {
		return
	}
	s.mu.Lock()
	for _, r := range m.Refusals {
		if p := s.sent[r.Id]; p != nil {
			p.refused = append(p.refused, r.Indexes...)
			p.lost = p.lost || r.Lost
		}
	}
	for _, id := range m.Unkept {
		if p := s.sent[id]; p != nil {
			p.unkept = true
		}
	}
	for _, id := range m.Done {
		if p := s.sent[id]; p != nil && p.confirm {
			p.confirm = false
			if !p.release {
				delete(s.sent, id)
			}
			s.answered = append(s.answered, answered{sent: p, confirm: true})
		}
	}
	for _, id := range m.Behind {
		if p := s.sent[id]; p != nil {
			p.behind = true
		}
	}
	for _, id := range m.Released {
		if p := s.sent[id]; p != nil && p.release {
			p.release = false
			if !p.confirm {
				delete(s.sent, id)
			}
			s.answered = append(s.answered, answered{sent: p, release: true})
		}
	}
	for _, id := range m.Unsettled {
		if w := s.settles[id]; w.v != nil {
			w.failed = true
			s.settles[id] = w
		}
	}
	for _, id := range m.Settled {
		if w := s.settles[id]; w.v != nil {
			delete(s.settles, id)
			s.durable = append(s.durable, w)
		}
	}
	s.mu.Unlock()
	for _, a := range s.answered {
		if a.confirm && len(m.Done) <= inlineOperations && len(a.sent.parts) == 1 {
			a.sent.parts[0].pub.Batch.SetInline()
		}
		a.sent.answer(a.confirm, a.release)
	}
	for _, w := range s.durable {
		w.answer(errNotStored)
	}
	clear(s.answered)
	clear(s.durable)
	s.answered, s.durable = s.answered[:0], s.durable[:0]
}

// events handles events in order. Consecutive pieces for one consumer are delivered together.
func (s *clientLink) events(list []*peerv1.Event) error {
	for i := 0; i < len(list); i++ {
		e := list[i]
		switch {
		case e.Deliver != nil:
			id := e.Deliver.Consumer
			s.pieces = s.pieces[:0]
			for ; i < len(list) && list[i].Deliver != nil && list[i].Deliver.Consumer == id; i++ {
				p, err := s.piece(list[i].Deliver)
				if err != nil {
					return err
				}
				s.pieces = append(s.pieces, p)
			}
			i--
			s.deliver(id, s.pieces, len(s.pieces) == len(list) || len(list) <= inlineOperations)
			clear(s.pieces)
		case e.Chunk != nil:
			if err := s.asm.add(e.Chunk); err != nil {
				return err
			}
		case e.Reply != nil:
			if err := s.reply(e.Reply); err != nil {
				return err
			}
		case e.Cancelled != nil:
			if c := s.consumer(e.Cancelled.Consumer); c != nil {
				c.cancelledFor(e.Cancelled.Refusal)
			}
		case e.Paused != nil:
			if c := s.consumer(e.Paused.Consumer); c != nil {
				c.paused()
			}
		case e.Recall != nil:
			if c := s.consumer(e.Recall.Consumer); c != nil {
				c.recall()
			}
		case e.Turn != nil:
			if c := s.consumer(e.Turn.Consumer); c != nil {
				c.setActive(e.Turn.Active)
			}
		}
	}
	return nil
}

func (s *clientLink) piece(d *peerv1.Deliver) (queue.Piece, error) {
	if err := s.bodies.unpack(&d.Records, &d.Tail, d.Marks, d.TailMarks); err != nil {
		return queue.Piece{}, err
	}
	tail, err := s.asm.body(d.Tail, d.TailBefore)
	if err == nil && !d.TailBefore {
		tail, err = s.bodies.receiveTail(tail, d.TailAgain)
	}
	if err == nil && d.Count == 0 {
		err = fmt.Errorf("a delivery of no records to consumer %d", d.Consumer)
	}
	return queue.Piece{Records: d.Records, Tail: tail, First: d.First, Count: int(d.Count), Bytes: len(d.Records) + len(tail),
		Redelivered: d.Redelivered, Failures: d.Failures, Attempts: d.Attempts}, err
}

func (s *clientLink) consumer(id uint64) *remoteConsumer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

// deliver passes pieces to their consumer, or returns them to the queue if it has been removed.
func (s *clientLink) deliver(id uint64, pieces []queue.Piece, inline bool) {
	if c := s.consumer(id); c != nil {
		c.deliver(pieces, inline)
		return
	}
	m := &peerv1.Settle{Consumer: id, Outcome: peerv1.Outcome_OUTCOME_RETURN}
	for i := range pieces {
		p := &pieces[i]
		m.Ranges = append(m.Ranges, p.First, p.First+uint64(p.Count)-1)
	}
	s.push(queuedOperation{op: &peerv1.Operation{Settle: m}, key: noticeKey})
}

func (s *clientLink) reply(r *peerv1.Reply) error {
	if r.Piece != nil {
		tail, err := s.asm.body(r.Piece.Tail, r.Piece.TailBefore)
		if err != nil {
			return err
		}
		r.Piece.Tail = tail
	}
	s.mu.Lock()
	c := s.calls[r.Id]
	delete(s.calls, r.Id)
	s.mu.Unlock()
	if c != nil {
		c.answer(r)
	}
	return nil
}
