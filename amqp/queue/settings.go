package queue

// None stands for a limit or a time that is not set.
const None = -1

// Settings come from a queue's arguments and policies. They can change while it runs. The
// engine never rewrites them: lifecycle.go says what Paused, Frozen and Role take away.
type Settings struct {
	MessageTTL  int64 // milliseconds that a message may wait, or None
	Expires     int64 // milliseconds that the queue may be unused, or None
	MaxLength   int64 // limit on ready messages, or None
	MaxBytes    int64 // limit on the body bytes of ready messages, or None
	Overflow    Overflow
	DeadLetters bool // discarded messages go to Router.DeadLetter
	// AtLeastOnce keeps dead letters, and counts them for the limits, until all their targets have
	// accepted them. Overflow must be RejectPublish or BlockPublish.
	AtLeastOnce   bool
	DeliveryLimit int64 // a message with more failed deliveries is discarded; or None
	// ReturnsAreFree means that a Release is not a failed delivery. Retry may still delay it.
	ReturnsAreFree bool
	// CountsApart counts as RabbitMQ 4.3 does: x-delivery-count and the retry delay follow only the
	// failed deliveries, x-acquired-count has all, and dead letters keep both. It needs ReturnsAreFree.
	CountsApart bool
	// PurgesLetters makes Purge also remove the dead letters that are kept for AtLeastOnce.
	PurgesLetters bool
	// RequeueToBack makes a replicated queue put a message behind the ready ones on Requeue or
	// Release. It applies if there is no DeliveryLimit, or free returns have taken the message
	// beyond it.
	RequeueToBack bool
	// Paused stops deliveries, and makes Get find nothing. Unlike in a paused state of the engine,
	// all else goes on.
	Paused bool
	// Frozen lets only a restore change the messages. Publications are parked, and nothing is
	// delivered, expires, is dropped or goes to the dead-letter exchange.
	Frozen bool
	Role   StandbyRole
	// Undo passes the messages to Options.Bin that would be lost, and Replay the acknowledged ones.
	Undo, Replay bool
	// LeastBusy gives the next message to the consumer with the fewest unsettled ones.
	LeastBusy bool
	// DeliveryRate limits the deliveries to all consumers and to Get together, see rate.go.
	DeliveryRate Rate
	// Session refuses a new exclusive consumer until the deliveries of earlier ones are settled, so
	// that none of them can come back after later messages.
	Session bool
	// AwaitsLost is how many milliseconds the deliveries of a Consumer.Lost wait for its return.
	AwaitsLost int64
	Retry      Retry
	// Groups is nil for a queue without message groups. It overrides RequeueToBack.
	Groups *Grouping
}

// NoSettings are the settings of a plain queue.
var NoSettings = Settings{MessageTTL: None, Expires: None, MaxLength: None, MaxBytes: None, DeliveryLimit: None}

// countsFailures reports whether failed deliveries matter.
func (s *Settings) countsFailures() bool {
	return s.DeliveryLimit >= 0 || s.Retry != (Retry{}) || s.CountsApart
}

// byClient reports whether the client caused the requeue.
func (o Outcome) byClient() bool { return o != Return && o != Cut }

// fails reports whether the outcome counts as a failed delivery.
func (s *Settings) fails(how Outcome) bool {
	return s.countsFailures() && how.byClient() && (how != Release || !s.ReturnsAreFree)
}

// retryDelay returns the milliseconds that a message with these attempts waits for its next one.
func (s *Settings) retryDelay(a attempts) int64 {
	if s.ReturnsAreFree && s.Retry.Returned && !s.CountsApart {
		return s.Retry.after(a.total())
	}
	return s.Retry.after(a.failed)
}

// Overflow says what a full queue does with a new message.
type Overflow uint8

const (
	DropHead         Overflow = iota // the oldest ready messages are discarded
	RejectPublish                    // the new one is refused
	RejectPublishDLX                 // the new one is refused, and dead-lettered
	BlockPublish                     // its publisher waits, see room.go
)

// Configure changes the settings without waiting. Queued messages keep their deadlines
// (docs/behaviour.md 6.5). Lower limits take effect at once.
func (q *Queue) Configure(s Settings) { q.Reconfigure(s, nil, func() {}) }

// Reconfigure is Configure that calls switching, which must not block, at the moment of the change.
// If s ends the dead-letter exchange, former replaces Router.DeadLetter for the dead letters that have
// yet to be routed. If it is nil, they are dropped.
func (q *Queue) Reconfigure(s Settings, former func(*DeadLetterBatch), switching func()) {
	q.post(&item{fn: func() {
		switching()
		if q.life.ended() {
			return
		}
		accepted := q.may(acceptLetters) // the first permission that a parked publication can gain
		q.deadLetters.changeRoute(&s, former)
		q.configure(s)
		if !accepted && q.may(acceptLetters) {
			q.unpark()
		}
	}})
}

func (q *Queue) configure(s Settings) {
	counted, leastBusy, role := q.backlog.countBytes, q.set.LeastBusy, q.set.Role
	if s.MaxLength != q.set.MaxLength {
		q.books.newLimit = s.MaxLength >= 0 && int64(q.backlog.readyN) > s.MaxLength
	}
	q.set = s
	q.life.configure(&s)
	if leastBusy != s.LeastBusy {
		q.consumers.reorder()
	}
	q.backlog.countBytes = s.MaxBytes >= 0
	if counted != q.backlog.countBytes {
		q.backlog.countReadyBytes()
	}
	q.deadLetters.tryNow()
	if role != s.Role {
		q.copy.changeRole(role)
	}
	q.regroup()
	q.throttle = q.throttle.withRate(q, s.DeliveryRate)
	q.idle.restart()
}
