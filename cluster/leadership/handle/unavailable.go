package handle

import (
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
)

// Unavailable is a queue.Handle whose operations fail with Err: queue.ErrGone for a queue that was
// just deleted, or queue.ErrUnavailable for one that this node cannot reach.
type Unavailable struct {
	Number uint64 // the queue's id
	Err    error
}

var _ queue.Handle = Unavailable{}

func (a Unavailable) ID() uint64 { return a.Number }

// Publish nacks the messages. If the queue is deleted it confirms them, as if they had arrived just
// before the deletion.
func (a Unavailable) Publish(p *queue.Publication) {
	if p.Flow != nil {
		p.Flow.Done(p.Block.Size())
	}
	if p.Batch == nil {
		return
	}
	if !errors.Is(a.Err, queue.ErrGone) {
		seqs := p.Seqs
		if len(seqs) == 0 {
			for i := range p.Block.Count {
				seqs = append(seqs, p.Batch.First+uint64(i))
			}
		}
		p.Batch.Lose()
		p.Batch.Refuse(seqs...)
	}
	p.Batch.Done()
}

// Settle fails the settlement, unless the queue is deleted.
func (a Unavailable) Settle(s *queue.Settlement) {
	if s.Failed != nil && !errors.Is(a.Err, queue.ErrGone) {
		s.Failed(a.Err)
	}
	if s.Done != nil {
		s.Done()
	}
}

func (a Unavailable) Consume(*queue.Consumer) error { return a.Err }

func (a Unavailable) Cancel(*queue.Consumer) {}

func (a Unavailable) Wake(*queue.Consumer) {}

func (a Unavailable) Get(bool) (queue.Piece, int, bool, error) { return queue.Piece{}, 0, false, a.Err }

func (a Unavailable) Purge() (int, error) { return 0, a.Err }

func (a Unavailable) Status() (queue.Status, error) { return queue.Status{}, a.Err }

func (a Unavailable) PrepareDelete(bool, bool) (int, error) { return 0, a.Err }

func (a Unavailable) Resume() {}

func (a Unavailable) Drop() {}

// Touch implements queue.Handle.
func (Unavailable) Touch() {}
