package records

import (
	"errors"
	"testing"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
)

// doomedStream is deleted at its leader just before the first publication arrives.
type doomedStream struct {
	Handle
	ended error
}

func (s *doomedStream) Publish(p *queue.Publication) {
	s.ended = queue.ErrGone
	p.Answer(nil)
}

func (s *doomedStream) Status() (queue.Status, error) { return queue.Status{}, s.ended }

func TestPublishFailsBeforeTheMetadataShowsTheDeletion(t *testing.T) {
	t.Parallel()
	s := &Store{opts: Options{
		State:  func() *meta.State { return new(meta.State) },
		Handle: func(*meta.Queue) Handle { return &doomedStream{} },
	}}
	if err := s.Publish(t.Context(), &meta.Queue{ID: 1}, &queue.Publication{}); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v, want %v", err, ErrUnavailable)
	}
}
