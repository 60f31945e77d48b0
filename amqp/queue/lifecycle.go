package queue

import (
	"fmt"

	"github.com/brokerd/brokerd/internal/invariant"
)

// lifecycle decides what a queue may do. It has three inputs: the state of the engine, the mode that
// the settings ask for, and short suspensions. Only the transitions in this file change them, and
// each recomputes the permissions, so other files just ask Queue.may. The runner owns it.
//
// A transition has no other effect. Its caller does the work that follows, such as Queue.unpark.
type lifecycle struct {
	allowed permission // what permissions returns for the other fields
	state   state

	// The mode is a copy of these Settings.
	paused, frozen bool
	role           StandbyRole
	// resting means that the role lets no more dead letters leave. A Copy always rests. A Halted queue
	// rests once those in flight are answered.
	resting bool
	// refilling is Options.Refilling.
	refilling bool

	suspended [suspensions]int32 // calls of suspend without a resume
}

// state is where an engine is in its life. An open engine can pause, and all pauses but
// stateCondemned can reopen. Any engine can end, and then never serves again.
type state uint8

const (
	stateOpen state = iota

	// The pauses. Publications, settlements and most calls are parked (parking.go).
	statePrepared  // for a deletion, until Drop or Resume
	stateCondemned // see condemn.go
	stateIncoming  // moved here or newly elected; waits for Begin
	stateMoving    // see Handoff

	// The ends.
	stateGone        // deleted
	stateShelved     // deleted, but the bin does not have its messages yet; see Shelve
	stateStopped     // the node is stopping
	stateSteppedDown // another engine may have taken over, see Handoff.Complete and StepDown
)

// suspension is a reason to stop one activity while the others go on. Suspensions nest.
type suspension uint8

const (
	quiescing   suspension = iota // the leader is about to change, see Quiesce
	verifying                     // a commit must come first, see leadCheck and groups.catchUp
	replacing                     // an operator has reserved messages, see replace.go
	draining                      // the node is stopping, see deadLetters.drain; never resumed
	staleRoutes                   // see Router.WhenCurrent
	backingUp                     // see Queue.PauseTransit

	suspensions = iota
)

// permission is a set of things that a queue may do.
type permission uint32

// These permissions let an activity begin.
const (
	accept        permission = 1 << iota // take publications
	acceptLetters                        // take dead letters, which a move needs (transfer.admits)
	settle                               // apply settlements
	requeue                              // apply requeues, which must not wait for Begin
	deliver                              // serve consumers and gets
	expire                               // act on deadlines, retry times and length limits
	operate                              // answer calls such as Purge, and do its own upkeep
	edit                                 // change single messages for an operator
	adopt                                // take rescued messages
	beginRestore                         // be emptied for a restore
	shed                                 // give up the blocks that it needs next
	tendSenders                          // look after the dead letters for other nodes

	// The remaining ones restrict a step of an activity that has begun. They ignore the state, so that
	// a queue that moves or is deleted can still pass on its dead letters.

	expectConsumers // count on deliveries, now or when the engine reopens
	pickNext        // choose the next message for a client; without it, deliveries stall
	deliverNoAck    // hand a message to a client that will not acknowledge it
	dropHead        // discard messages for a length limit
	releaseDue      // wake up for deadlines, and pass on the messages of Options.Delays
	deadLetter      // take discarded messages to the Router
	trustRoutes     // rely on the Router to know all routes
	sendDeferred    // send dead letters to their deferred targets
	refuseResent    // refuse, when full, what its sender would send again
	keepForUndo     // pass lost messages to the bin
	expireUnused    // act on Settings.Expires
	indexGroups     // act on Settings.Groups
)

// may reports whether the queue has all the permissions in p. Only the runner calls it.
func (q *Queue) may(p permission) bool { return q.life.allowed&p == p }

// permissions is the table of what a queue may do.
func (l *lifecycle) permissions() (allowed permission) {
	allow := func(p permission, when bool) {
		if when {
			allowed |= p
		}
	}
	during := func(s suspension) bool { return l.suspended[s] > 0 }

	open := l.state == stateOpen
	standby := l.role == Halted || l.role == Copy
	frozen := l.frozen || standby
	paused := l.paused || frozen
	// A halted queue finishes what is in flight to and from it, so that its copy gets all messages.
	// A rejoin would discard those when it begins to fill the queue. No other restore runs in that role.
	flowing := !frozen || l.role == Halted && !(l.frozen && l.refilling)

	allow(accept, open && flowing)
	allow(acceptLetters, (open || l.state == stateMoving) && flowing)
	allow(settle|operate, open)
	// A node whose connection fails again before Begin may claim the same messages once more.
	allow(requeue, open || l.state == stateIncoming)
	allow(deliver, open && !paused)
	allow(expire|adopt, open && !frozen)
	allow(edit, open && !during(draining))
	allow(beginRestore, !l.ended() && frozen)
	allow(shed, open && (!frozen || standby))
	allow(tendSenders, !l.ended() && flowing && !l.resting)

	allow(expectConsumers, !paused)
	allow(pickNext, !during(verifying) && !during(replacing))
	allow(deliverNoAck, !during(quiescing))
	allow(dropHead, !during(replacing))
	allow(releaseDue, !during(draining))
	allow(deadLetter, !l.resting && !during(backingUp))
	allow(trustRoutes, !during(staleRoutes))
	allow(sendDeferred, !during(draining) && !during(staleRoutes) && !during(backingUp))
	// No consumer makes room in a halted queue, and the standby needs the messages.
	allow(refuseResent, l.role != Halted)
	allow(keepForUndo|expireUnused, !frozen)
	allow(indexGroups, l.role != Copy)
	return allowed
}

// newLifecycle returns the lifecycle of an open queue without settings.
func newLifecycle(refilling bool) lifecycle {
	l := lifecycle{refilling: refilling}
	l.recompute()
	return l
}

func (l *lifecycle) recompute() { l.allowed = l.permissions() }

// become enters a state. legal says whether the current one leads there.
func (l *lifecycle) become(to state, legal bool) {
	if invariant.Checking && !legal {
		invariant.Broken("a queue makes an illegal transition", fmt.Errorf("from state %d to %d", l.state, to))
	}
	l.state = to
	l.recompute()
}

func (l *lifecycle) becomePrepared()  { l.become(statePrepared, l.is(stateOpen)) }
func (l *lifecycle) becomeCondemned() { l.become(stateCondemned, l.is(stateOpen)) }
func (l *lifecycle) becomeIncoming()  { l.become(stateIncoming, l.is(stateOpen)) }
func (l *lifecycle) becomeMoving()    { l.become(stateMoving, l.is(stateOpen)) }

func (l *lifecycle) becomeOpen() {
	l.become(stateOpen, !l.ended() && !l.is(stateCondemned))
}

// becomeEnded enters one of the ends. Only stateShelved leads on to another.
func (l *lifecycle) becomeEnded(final state) {
	l.become(final, final >= stateGone && !l.emptied())
}

// configure takes the mode from s.
func (l *lifecycle) configure(s *Settings) {
	if s.Role != l.role {
		l.resting = s.Role == Copy
	}
	l.paused, l.frozen, l.role = s.Paused, s.Frozen, s.Role
	l.recompute()
}

// halting reports whether a Halted queue has yet to rest.
func (l *lifecycle) halting() bool { return l.role == Halted && !l.resting }

// rest ends halting.
func (l *lifecycle) rest() {
	l.resting = true
	l.recompute()
}

// suspend begins a suspension.
func (l *lifecycle) suspend(why suspension) {
	l.suspended[why]++
	l.recompute()
}

// resume undoes one call of suspend. A callback that comes twice does no harm.
func (l *lifecycle) resume(why suspension) {
	l.suspended[why] = max(l.suspended[why]-1, 0)
	l.recompute()
}

// is serves the code that enters or leaves s, or picks an answer by it. All other code asks Queue.may.
func (l *lifecycle) is(s state) bool { return l.state == s }

// isCopy reports whether the queue follows a source in another cluster.
func (l *lifecycle) isCopy() bool { return l.role == Copy }

// rests reports whether the role keeps all dead letters in the queue.
func (l *lifecycle) rests() bool { return l.resting }

// ended reports whether the engine has stopped serving for good.
func (l *lifecycle) ended() bool { return l.state >= stateGone }

// deleted reports whether clients must take the queue for deleted.
func (l *lifecycle) deleted() bool { return l.is(stateGone) || l.is(stateShelved) }

// emptied reports whether the engine has ended, and holds no messages.
func (l *lifecycle) emptied() bool { return l.ended() && !l.is(stateShelved) }

// refusal returns the error for a call that the state does not allow.
func (l *lifecycle) refusal() error {
	if l.is(stateSteppedDown) || l.is(stateCondemned) {
		return ErrUnavailable
	}
	return ErrGone
}
