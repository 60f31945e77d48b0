package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/internal/contain"
)

// parkRetry is the pause after a Parking could not be opened.
const parkRetry = 5 * time.Second

// outlet is a pump's use of one sink. The zero value stands for none.
type outlet struct {
	life      context.Context // ends when the sink fails, or with the pump's work
	end       context.CancelCauseFunc
	ended     <-chan struct{}
	confirms  chan []Confirm
	published chan struct{}
	busy      bool // a helper is in Publish, and owns the batch
}

// help runs f on a helper goroutine, and passes its failure to fail.
func (s *pumping) help(end string, fail func(error), f func() error) {
	s.helpers.Go(func() {
		if err := contain.Call(contain.Link, f); err != nil {
			fail(fmt.Errorf("%s: %w", end, err))
		}
	})
}

// openOutlet begins to use Sink.
func (s *pumping) openOutlet(work context.Context) {
	life, end := context.WithCancelCause(work)
	sink, confirms := s.Sink, make(chan []Confirm)
	s.out = outlet{life: life, end: end, ended: life.Done(), confirms: confirms, published: make(chan struct{}, 1)}
	s.help("destination", end, func() error { return relay(life, confirms, sink.Confirms) })
}

// publish passes the batch to the sink.
func (s *pumping) publish() {
	out, sink, batch := s.out, s.Sink, s.batch
	s.out.busy = true
	s.help("destination", out.end, func() error {
		if err := sink.Publish(out.life, batch); err != nil {
			return err
		}
		clear(batch)
		out.published <- struct{}{}
		return nil
	})
}

// closeOutlet gives up on the sink. All messages wait again.
func (s *pumping) closeOutlet() {
	if s.out.end != nil {
		s.out.end(errClosed)
	}
	s.waiting = fifo{list: slices.Concat(s.refused.all(), s.inFlight.all(), s.waiting.all())}
	s.out, s.refused, s.inFlight, s.batch, s.allowed = outlet{}, fifo{}, fifo{}, nil, 0
	s.progress = time.Now()
}

// lose takes a failure on the way to the destination, and returns it if the pump is to end at once.
// Otherwise the pump first collects the rest of its window, which it may have to park.
func (s *pumping) lose(err error) error {
	if s.Parking == nil || s.parks || s.lost != nil {
		return cmp.Or(s.lost, err)
	}
	s.lost = err
	s.closeOutlet()
	s.cancel()
	return nil
}

// mustPark reports whether the pump is in trouble with a message that cannot afford a return.
func (s *pumping) mustPark() bool {
	blocked := s.silent || s.refused.len() > 0 && s.inFlight.len() == 0
	return s.Parking != nil && !s.parks && s.returned > 0 && (s.lost != nil || blocked && !time.Now().Before(s.parkAfter))
}

// park makes the Parking the pump's destination for the rest of the window. If that fails, the pump
// goes on as it would without one.
func (s *pumping) park(work context.Context) bool {
	k := s.Parking
	sink, err := k.sink(work, slices.Concat(s.refused.all(), s.inFlight.all(), s.waiting.all()))
	if err != nil {
		k.jobs.log.note("a link cannot park messages that are close to their delivery limit", "queue", k.queue, "error", err)
		s.parkAfter = time.Now().Add(parkRetry)
		return false
	}
	k.jobs.log.note("a link parks messages to spare their delivery limit", "vhost", ParkingVHost, "queue", k.queue)
	s.closeOutlet()
	s.Sink.Close()
	onward := s.Pump
	s.onward, s.Sink, s.parks, s.DropUnroutable = &onward, sink, true, nil
	s.Transform = func(m *Message) (bool, error) { m.Queue = k.queue; return true, nil }
	s.openOutlet(work)
	s.cancel()
	return true
}

// unpark turns to the destination again after the Parking has refused a message, which may be too
// large for this node. It reports whether the destination could be reached.
func (s *pumping) unpark(ctx, work context.Context) bool {
	sink, err := s.Reopen(ctx)
	if err != nil {
		return false
	}
	s.closeOutlet()
	s.Sink.Close()
	s.Sink, s.Transform, s.DropUnroutable = sink, s.onward.Transform, s.onward.DropUnroutable
	s.parks, s.lost, s.silent, s.allowed, s.parkAfter = false, nil, false, 1, time.Now().Add(parkRetry)
	s.openOutlet(work)
	return true
}
