package queue

import (
	"log/slog"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/internal/clock"
)

// Options configure a Queue for its lifetime.
type Options struct {
	ID         uint64
	Name       string // for logs, and as x-death has it
	LogID      uint64 // the queue's ID in Log; 0 means ID
	Durable    bool   // persistent messages survive a restart
	AutoDelete bool   // Events.OnUnused is called when the last consumer has left
	// Replicated means that Log is a Raft log and the engine lives until StepDown. It implies
	// Durable. The engine starts from Recovered and is paused until Begin.
	Replicated bool
	// Lead lets a replicated queue make sure that this node still leads it. It may be nil.
	Lead Lead
	// Epoch identifies this period of leadership. Later periods have greater numbers.
	Epoch uint64
	// Log keeps the messages. It must not be nil: transient messages are written to it to free
	// memory.
	Log block.Log
	// Recovered is what Log holds of an existing queue, which may be nothing. It is nil for a new
	// queue.
	Recovered *block.Recovered
	// Incoming is set for a queue that arrives by a Handoff. Recovered is then ignored, and the
	// queue is paused until Begin.
	Incoming *IncomingQueue
	Memory   *Memory
	// Tenant names whose shares of Memory the queue's keys and groups count towards.
	Tenant string
	// Turns is shared by the queues of a node. Without it each runner is a goroutine of its own.
	Turns *Turns
	// MaxPriority is the highest priority of messages; 0 for a queue without priorities. At most
	// 255.
	MaxPriority uint8
	// TwoPriorities replaces MaxPriority by the two weighted priorities of priority.go. Both decide
	// which subqueue stores a message, so all engines of a queue must have the same values.
	TwoPriorities bool
	// StrictPriorities replaces MaxPriority in the same way, by the 32 priorities of priority.go.
	StrictPriorities bool
	// SingleActive restricts deliveries to one consumer at a time, see active.go.
	SingleActive bool
	// Deduplication, if set, makes the queue drop messages whose key it has seen.
	Deduplication *dedup.Options
	// Delays makes the queue hold each message until its deadline and then pass it to the Router,
	// in order of deadline and then of arrival. Such a queue has no priorities.
	Delays bool
	// Service, if set, answers QueryService and QueryChange.
	Service Service
	// Settings are the initial settings. The zero value means NoSettings.
	Settings Settings
	// Refilling says that a queue with Settings.Frozen has yet to get back messages that clients know of.
	Refilling bool
	// Discards, if set, is updated for each batch of discarded messages.
	Discards *DiscardCounts
	// Bin is needed for Settings.Undo, Settings.Replay and Shelve, and for a log that they have written.
	Bin Bin
	// Observer, if set, follows the messages.
	Observer Observer
	// Disks, if set, makes the queue's own moves wait for disk space.
	Disks Disks
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
	// Now lets a test replace Clock.Now. Timers always use real time,
	// but they only wake the runner.
	Now    func() int64
	Logger *slog.Logger

	// The callbacks to the rest of the node, by purpose.
	Router   Router
	Events   Events
	Features Features
	Host     Host
}

// Router takes the messages that a queue passes on to others, and says when it may do so.
type Router struct {
	// DeadLetter receives discarded messages while Settings.DeadLetters is set. It is called on the
	// runner and must not block. It may publish to any queue.
	DeadLetter func(*DeadLetterBatch)
	// Forward, if set, makes the queue the filter of a deduplicating exchange. It requires
	// Deduplication. Forward routes the records of p that g admits, answers p and then calls done.
	// Both may be called from any goroutine. Forward must not block.
	Forward func(g *dedup.Sequencer, p *Publication, done func())
	// WhenCurrent, if set, says that DeadLetter may not know all routes and queues yet. Dead
	// letters wait until it calls ready, from any goroutine. It is called by New and must not
	// block.
	WhenCurrent func(ready func())
	// Outdated, if set, is asked before dead letters are routed, and before Forward. If it returns
	// true, they wait until it calls ready. It must not block, and may be called from any goroutine.
	Outdated func(ready func()) bool
	// WhenReachable calls again, from any goroutine, when an unreachable target of dead letters is
	// worth another try. It is called on the runner and must not block. Nil means a retry every
	// second.
	WhenReachable func(queue uint64, again func())
	// WhenChanged calls again, from any goroutine and after at least pause, when a target that
	// refused dead letters is worth another try. If queue is 0 it waits for new routes instead.
	// seen is a comparable token for the state that it observed. The next call passes it as since,
	// which is nil at first. WhenChanged is called on the runner and must not block. Nil means a
	// retry after each pause.
	WhenChanged func(queue uint64, since any, pause time.Duration, again func(seen any))
}

// Events tell the node what has happened to a queue.
type Events struct {
	// OnUnused is called from the runner each time the last consumer of an AutoDelete queue has
	// left. It must not block.
	OnUnused func()
	// OnExpired is called from the runner when the queue was unused for Settings.Expires, maybe
	// before New has returned. It must not block.
	OnExpired func(*Queue)
	// OnCondemned, if set, is called once a conditional deletion is final (condemn.go). It must not
	// block.
	OnCondemned func()
	// OnConsumed reports messages that are acknowledged, or sent to a client that will not acknowledge.
	OnConsumed func(Range)
	// ExplainLoss, if set, returns a comparable Loss.Cause. The runner and New call it at the time of the
	// loss, because the settings may change before OnLoss. It must not block.
	ExplainLoss func(Exit) any
	// OnLoss, if set, is told of each loss once it is durable (loss.go). Any goroutine may call it,
	// but only one at a time. It must not block.
	OnLoss func(Loss)
}

// Features say which newer formats and rules the cluster has adopted. The answers change during a
// rolling upgrade, so the queue asks each time.
type Features struct {
	// Shares reports whether the tenants' shares of Memory are enforced. Nil means no. It must not
	// block, and any goroutine may call it.
	Shares func() bool
	// StoresBooks reports whether the log and handoffs may have the Books. Nil means no.
	StoresBooks func() bool
	// StoresAnnotations reports whether every node that may lead the queue can read stored annotations.
	// Nil means yes. It must not block.
	StoresAnnotations func() bool
	// CountsLetters, if set, reports whether dead letters keep their delivery count. It must not block.
	CountsLetters func() bool
	// CountsLikeRabbitMQ, if set, reports whether the delivery count of AMQP 1.0 leaves out the requeues
	// that clients of other protocols ask for. It must not block.
	CountsLikeRabbitMQ func() bool
	// Isolates reports whether a message that keeps losing its consumers is delivered alone
	// (isolation.go). Nil means no. It must not block.
	Isolates func() bool
	// AwaitsReturning reports whether an auto-delete queue waits for a consumer whose end it learns of
	// after an outage. It is nil for other queues. It must not block.
	AwaitsReturning func() bool
	// Lingers reports whether writes that no client awaits may wait. Nil means no. It must not block.
	Lingers func() bool
}

// Host says when the absence or failure of clients is not their own doing, so that the queue must
// draw no conclusion from it.
type Host struct {
	// InOutage, if set, reports whether an absent node may still return. A queue that has lost a
	// consumer counts as used until then. It must not block.
	InOutage func() bool
	// LockedOut, if set, reports whether this node or a balancer turns all clients away. Their leaving
	// then does not show that the queue is unused. It must not block.
	LockedOut func() bool
	// InDoubt, if set, is DoubtingReceiver.InDoubt for the clients of this node.
	InDoubt func() bool
	// Needed, if set, reports whether the queue counts as used without a consumer. It must not block.
	Needed func() bool
	// Lenient, if set, reports whether no delivery counts as failed for now. It must not block.
	Lenient func() bool
}

// steady returns milliseconds for measuring durations. A step of the clock does not change them.
func (o *Options) steady() int64 { return o.Now() - o.Clock.Stepped() }
