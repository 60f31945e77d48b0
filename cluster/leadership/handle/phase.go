package handle

import "github.com/brokerd/brokerd/amqp/queue"

// phase says how a handle stands to its queue's leader, and so what happens to a request.
//
//	leaderless --AwaitLeader--> awaiting --Abandon--> abandoned (also straight from leaderless)
//	any phase before yielded --Lead--> [dormant -->] attaching --> open
//	dormant, attaching, open --Lose--> leaderless
//	any phase before closed --Yield--> yielded --Restore--> leaderless
//	any phase before closed --Close--> closed, or --Drop--> dropped
type phase uint8

const (
	phaseLeaderless phase = iota // requests wait for a leader, up to their timeouts
	phaseAwaiting                // the leader's node may return: calls fail, publications wait
	phaseAbandoned               // no leader is expected: calls and publications fail
	phaseDormant                 // Queue.postponed runs when a client first uses the queue
	phaseAttaching               // a transition runs, and requests wait for it
	phaseOpen                    // requests go to the leader
	phaseYielded                 // the local engine is moving away: requests wait in Queue.late
	phaseClosed                  // the node is stopping
	phaseDropped                 // the queue is deleted
)

// hasLeader reports whether Queue.leader is set.
func (p phase) hasLeader() bool {
	return p == phaseDormant || p == phaseAttaching || p == phaseOpen
}

// followsLeaders reports whether Lead, Lose, AwaitLeader and Abandon have an effect.
func (p phase) followsLeaders() bool { return p != phaseYielded && !p.ended() }

// ended reports whether the phase is final.
func (p phase) ended() bool { return p == phaseClosed || p == phaseDropped }

// err returns the answer to all requests in a final phase, and nil in the others.
func (p phase) err() error {
	switch p {
	case phaseClosed:
		return queue.ErrUnavailable
	case phaseDropped:
		return queue.ErrGone
	}
	return nil
}

// engineID is a queue.Queue.EngineID. It names the memory in which a classic queue keeps the
// numbers that it has accepted. A quorum queue keeps them in its log, and has the ID 0.
type engineID uint64

// classic reports whether what the leader knows of this node ends with its engine. That also holds
// for a sequencer. It is false for a quorum queue, and before the first leader.
func (id engineID) classic() bool { return id != 0 }
