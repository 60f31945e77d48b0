package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/contain"
	"github.com/brokerd/brokerd/internal/tasks"
)

// AckMode says when a message leaves its source.
type AckMode uint8

// The modes. Only OnConfirm loses nothing when a node or a connection fails.
const (
	OnConfirm AckMode = iota // when the destination has confirmed it
	OnPublish                // when it is passed to the destination
	NoAck                    // when it is delivered; the Subscription must have NoAck
)

var ackModes = []string{"on-confirm", "on-publish", "no-ack"}

// String returns RabbitMQ's name of the mode.
func (m AckMode) String() string { return ackModes[m] }

const blocksPublishers = "the destination blocks publishers: "

// Bounds of a Pump.
const (
	batchBytes  = 1 << 20  // of one Publish
	windowBytes = 16 << 20 // of the messages that it holds before it stops receiving
	// stopTimeout is how long a graceful stop waits for the next confirm.
	stopTimeout           = 10 * time.Second
	firstRetry, lastRetry = 50 * time.Millisecond, 2 * time.Second
	// surveyEvery is the interval at which a busy pump looks at its backlog and its destination.
	surveyEvery = 2 * time.Second
	// idleSurveyEvery is that of an idle pump. Messages can pile up without a delivery, as when it
	// consumes on demand or another consumer is the single active one.
	idleSurveyEvery = 30 * time.Second
	// stallAfter is how long a pump waits for a confirm before it counts as blocked.
	stallAfter = 10 * time.Second
)

// Pump moves messages from a Source to a Sink, in order.
//
// When the sink refuses a message, the pump keeps it and tries again, and sends no later ones until
// it is through. Giving it back instead would count against the source queue's delivery limit,
// which drops it in the end. Messages that were in flight behind it may overtake it.
type Pump struct {
	Source Source
	Sink   Sink
	Mode   AckMode
	// Transform, if set, changes a copy of the message before each attempt to publish it. A message
	// that it does not keep is acknowledged. An error ends the pump.
	Transform func(*Message) (keep bool, err error)
	// DropUnroutable, if not nil, reports whether to acknowledge a message that has reached no queue.
	DropUnroutable func() bool
	// Parking, if set, takes the window when the pump is in trouble with a message that has Failures.
	// Run then returns ErrAgain, or the failure of the destination.
	Parking *Parking
	// Reopen returns a further sink like Sink, for messages that the Parking refuses. It goes with Parking.
	Reopen func(context.Context) (Sink, error)
	// Limit, if positive, ends the pump after so many messages.
	Limit int64
	// Budget, if set, counts the messages that the pump holds.
	Budget *budget.Budget
	// Reporter, if set, gets the pump's figures. Several pumps may share one.
	Reporter *Reporter
	// Confirmed, if set, is called on Run's goroutine with each count of messages that the sink has
	// confirmed.
	Confirmed func(n int)
}

// pumping is the state of a running Pump. Run's goroutine owns it. Helper goroutines make the calls
// that block, so that acknowledgements go on while the sink is blocked: they may end its alarm.
type pumping struct {
	Pump
	// A message is in one of these three, each in the order of tags.
	waiting, inFlight, refused fifo

	bytes    int   // of all three
	received int64 // counts towards Limit
	ackedTo  uint64
	tags     []uint64 // to acknowledge
	batch    []Message
	// allowed bounds inFlight after a refusal, and is 0 otherwise. It starts at 1, because a refusal
	// may leave the fate of all messages in flight unknown.
	allowed  int
	delay    tasks.Backoff // before the next retry
	refusal  error         // why the last message was refused, until a retry succeeds
	progress time.Time     // of the last outcome, or since when one is awaited
	silent   bool          // the destination answers nothing
	figures  figures

	helpers sync.WaitGroup
	out     outlet
	cancel  func() // cancels the consumer, once

	returned  int       // messages in the pump that have Failures
	lost      error     // why the pump has given up on its destination
	parks     bool      // Sink is that of the Parking
	parkAfter time.Time // of the next attempt
	onward    *Pump     // as it was before it last parked, or nil
}

// Run moves messages until Limit is reached or ctx ends, and then closes the source and the sink.
// When ctx ends it stops gracefully: it cancels the consumer, and completes the messages that are
// on their way, so that none is repeated. It then returns nil.
func (p Pump) Run(ctx context.Context) error {
	if p.Reporter == nil {
		p.Reporter = new(Reporter)
	}
	s := &pumping{Pump: p, figures: figures{backlog: -1}, delay: tasks.Backoff{First: firstRetry, Last: lastRetry}}
	work, abort := context.WithCancelCause(context.Background())
	err := contain.Call(contain.Link, func() error { return s.run(ctx, work, abort) })
	abort(errClosed)
	s.Sink.Close()
	p.Source.Close()
	s.helpers.Wait()
	for _, m := range slices.Concat(s.refused.all(), s.waiting.all()) {
		if p.Mode == NoAck || m.Tag <= s.ackedTo {
			s.figures.dropped++ // the source no longer has it
		}
	}
	p.Reporter.update(&s.figures, true)
	return err
}

// relay sends the results of next to a channel, until next fails or ctx ends.
func relay[T any](ctx context.Context, to chan<- T, next func(context.Context) (T, error)) error {
	for {
		v, err := next(ctx)
		if err != nil {
			return err
		}
		select {
		case to <- v:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *pumping) run(ctx, work context.Context, abort context.CancelCauseFunc) error {
	source, arrivals, backlogs := s.Source, make(chan []Message), make(chan int, 1)
	s.help("source", abort, func() error {
		if err := relay(work, arrivals, source.Receive); err != io.EOF {
			return err
		}
		close(arrivals)
		return nil
	})
	held := tab{budget: s.Budget}
	defer held.set(0)
	s.openOutlet(work)
	s.cancel = sync.OnceFunc(func() { s.help("source", abort, func() error { return source.Cancel(work) }) })
	var (
		stop                       = ctx.Done()
		retry                      <-chan time.Time
		survey                     = time.After(0) // nil while the pump is idle
		idleSurvey                 = time.Tick(idleSurveyEvery)
		stopping, exhausted, asked bool
	)
	for {
		if s.mustPark() && !s.park(work) && s.lost != nil {
			return s.lost
		}
		adrift := s.lost != nil && !s.parks // there is no sink
		if !adrift && !s.out.busy && s.refused.len() == 0 {
			if err := s.nextBatch(); err != nil {
				if err := s.lose(err); err != nil {
					return err
				}
				continue
			}
			if len(s.batch) > 0 {
				s.publish()
			}
		}
		if err := s.settle(); err != nil {
			return fmt.Errorf("source: %w", err)
		}
		stuck, full := s.refused.len() > 0 && s.inFlight.len() == 0, s.bytes > windowBytes
		switch {
		case exhausted && s.figures.pending == 0 && s.onward != nil:
			return cmp.Or(s.lost, ErrAgain)
		case exhausted && s.figures.pending == 0, stuck && stopping, adrift && (exhausted || full):
			return s.lost
		}
		if stuck && retry == nil {
			retry = time.After(s.delay.Next())
		}
		if survey == nil && (s.figures.pending > 0 || s.figures.backlog > 0 || stopping || adrift) {
			survey = time.After(surveyEvery)
		}
		intake := arrivals
		if held.set(s.bytes); exhausted || full || held.squeezed() && !adrift {
			intake = nil
		}
		var trouble error
		select {
		case batch, ok := <-intake:
			if exhausted = !ok; s.accept(batch) {
				s.cancel()
			}
		case list := <-s.out.confirms:
			s.confirm(list)
		case <-s.out.published:
			s.out.busy = false
		case <-s.out.ended:
			trouble = context.Cause(s.out.life)
		case <-retry:
			if retry = nil; stuck && !(s.parks && s.unpark(ctx, work)) {
				s.refused.push(s.waiting.all()...)
				s.waiting, s.refused, s.allowed = s.refused, fifo{}, 1
			}
		case <-idleSurvey:
			survey = time.After(0)
		case <-survey:
			survey = nil
			if s.survey(); (stopping || adrift) && time.Since(s.progress) > stopTimeout {
				trouble = fmt.Errorf("stopped with %d messages unconfirmed", s.inFlight.len())
			}
			if !asked && !stopping {
				asked = true
				s.help("source", abort, func() error { backlogs <- backlogOf(work, source); return nil })
			}
		case s.figures.backlog = <-backlogs:
			asked = false
		case <-stop:
			stop, stopping, s.progress = nil, true, time.Now()
			s.cancel()
		case <-s.Reporter.halt:
			return ErrFenced
		case <-work.Done():
		}
		switch {
		case s.Reporter.fence.expired() || errors.Is(context.Cause(ctx), ErrFenced):
			return ErrFenced
		case work.Err() != nil:
			return cmp.Or(s.lost, context.Cause(work))
		case trouble != nil:
			if err := s.lose(trouble); err != nil {
				return err
			}
		}
	}
}

func backlogOf(ctx context.Context, source Source) int {
	n, err := source.Backlog(ctx)
	if err != nil {
		return -1 // Receive reports a failure that matters
	}
	return n
}

// accept takes messages from the source, and reports whether Limit is reached.
func (s *pumping) accept(batch []Message) bool {
	if s.Limit > 0 {
		batch = batch[:min(int64(len(batch)), s.Limit-s.received)]
	}
	for i := range batch {
		if s.bytes += batch[i].size(); batch[i].Failures > 0 {
			s.returned++
		}
	}
	s.waiting.push(batch...)
	s.received += int64(len(batch))
	return s.Limit > 0 && s.received == s.Limit
}

// nextBatch fills batch from waiting.
func (s *pumping) nextBatch() error {
	if s.inFlight.len() == 0 && s.waiting.len() > 0 {
		s.progress = time.Now()
	}
	s.batch = s.batch[:0]
	for size := 0; size < batchBytes && s.waiting.len() > 0 && (s.allowed == 0 || s.inFlight.len() < s.allowed); {
		m := s.waiting.pop()
		if s.Mode == OnPublish && m.Tag > s.ackedTo {
			s.tags, s.ackedTo = append(s.tags, m.Tag), m.Tag
		}
		s.batch = append(s.batch, m)
		if last := len(s.batch) - 1; s.Transform != nil {
			if keep, err := s.Transform(&s.batch[last]); err != nil {
				s.inFlight.push(m)
				return err
			} else if !keep {
				s.batch = slices.Delete(s.batch, last, last+1)
				s.figures.skipped++
				s.finish(&m)
				continue
			}
		}
		s.inFlight.push(m)
		size += m.size()
	}
	return nil
}

// confirm applies the outcomes of the oldest messages in flight.
func (s *pumping) confirm(list []Confirm) {
	s.progress, s.silent = time.Now(), false
	for _, c := range list {
		for range c.Count {
			switch m := s.inFlight.pop(); {
			case c.Err == nil && s.parks:
				s.finish(&m)
			case c.Err == nil:
				if s.figures.forwarded++; m.Redelivered {
					s.figures.repeated++
				}
				s.finish(&m)
			case c.Err == ErrUnroutable && s.DropUnroutable != nil && s.DropUnroutable():
				s.figures.dropped++
				s.finish(&m)
			default:
				if s.refused.len() == 0 {
					s.refusal = fmt.Errorf("%w (a message that came from exchange '%s' with routing key '%s')", c.Err, m.Exchange, m.RoutingKey)
				}
				m.Redelivered = m.Redelivered || c.Err != ErrUnroutable
				s.refused.push(m)
			}
		}
		if c.Err == nil && !s.parks && s.Confirmed != nil {
			s.Confirmed(c.Count)
		}
		if s.allowed > 0 {
			s.allowed = min(s.allowed+c.Count, windowBytes)
		}
	}
	if s.refused.len() == 0 {
		s.refusal = nil
		s.delay.Reset()
	}
	s.figures.blocked = s.refusal
}

// finish lets go of a message.
func (s *pumping) finish(m *Message) {
	if m.Failures > 0 {
		s.returned--
	}
	if s.bytes -= m.size(); s.Mode == OnConfirm {
		s.tags = append(s.tags, m.Tag)
	}
}

// settle passes on the acknowledgements and figures of the last step.
func (s *pumping) settle() (err error) {
	if len(s.tags) > 0 {
		err = s.Source.Ack(s.tags...)
		s.tags = s.tags[:0]
	}
	s.figures.pending = s.waiting.len() + s.inFlight.len() + s.refused.len()
	s.Reporter.update(&s.figures, false)
	return err
}

// survey finds out why the destination is silent, if it is.
func (s *pumping) survey() {
	var silence error
	switch why := s.Sink.Blocked(); {
	case s.inFlight.len() == 0:
	case why != "":
		silence = errors.New(blocksPublishers + why)
	case time.Since(s.progress) > stallAfter:
		silence = fmt.Errorf("the destination has confirmed nothing for more than %v", stallAfter)
	}
	s.silent, s.figures.blocked = silence != nil, cmp.Or(silence, s.refusal)
}

// fifo is a queue of messages that reuses its memory.
type fifo struct {
	list []Message
	head int
}

func (q *fifo) all() []Message { return q.list[q.head:] }
func (q *fifo) len() int       { return len(q.list) - q.head }

func (q *fifo) push(m ...Message) {
	if q.head > q.len() {
		q.list, q.head = slices.Delete(q.list, 0, q.head), 0
	}
	q.list = append(q.list, m...)
}

func (q *fifo) pop() (m Message) {
	m, q.list[q.head] = q.list[q.head], Message{}
	q.head++
	return m
}
