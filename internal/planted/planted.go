// Package planted names the faults that can be put into a broker on purpose, to show that the tests
// find them. A release has none. A build with the tag "planted" has the one that the environment
// variable [Variable] names, if any.
package planted

// Variable is the environment variable that chooses the fault.
const Variable = "PLANTED_FAULT"

// Fault is a bug that some test must find.
type Fault string

// Faults that test/chaos finds.
const (
	ConfirmEarly  Fault = "confirm_early"  // the store confirms a message before writing it
	ApplyEarly    Fault = "apply_early"    // a declaration is answered before it is committed
	CommitEarly   Fault = "commit_early"   // an operation completes before a majority has it
	ForgetHolders Fault = "forget_holders" // a message group that is held is freed when its queue moves
	ResumeAtEnd   Fault = "resume_at_end"  // a stream's reader skips to the end after a failover
	ForgetIDs     Fault = "forget_ids"     // an MQTT session resumes without its packet ids
)

// ReadErrorIsDamage makes a read that fails count as proof of damage. The simulation finds it.
const ReadErrorIsDamage Fault = "read_error_is_damage"

// NewestBehaviour makes an upgrade change the behaviour at once. test/differential finds it.
const NewestBehaviour Fault = "newest_behaviour"

// Faults that matter only in moments that random faults seldom hit. The tests of cluster/replica
// and internal/raftpulse find them. The simulation finds the faults of both lists.
const (
	ForgetVote       Fault = "forget_vote"       // a vote is kept only in memory
	ServeEarly       Fault = "serve_early"       // a new leader serves before it has applied its log
	TrustTail        Fault = "trust_tail"        // a member that has lost the end of its journal votes and leads
	UnsyncedSegments Fault = "unsynced_segments" // the log is cut although the segments are not durable
	ForgetEmpty      Fault = "forget_empty"      // a snapshot omits an empty stream, whose offsets are given again
	DropAcknowledged Fault = "drop_acknowledged" // a snapshot drops blocks that the member has acknowledged
	CountUnsynced    Fault = "count_unsynced"    // a leader counts itself for entries that it has not synced
	TermBack         Fault = "term_back"         // heartbeats race with Raft's main goroutine and lower the term
)

// Faults that a release has had. The simulation finds them with seeds that have no focus.
const (
	StickyClock    Fault = "sticky_clock"    // a node keeps the latest time that its system clock has shown
	ExpireInUse    Fault = "expire_in_use"   // a declare does not stop an expiry that has begun
	ForgetRefusals Fault = "forget_refusals" // nobody writes a dead letter again that a full disk has refused
)

// Faults of a standby cluster. The simulation finds them.
const (
	NoCut         Fault = "no_cut"         // a round counts as complete although queues lag
	NoPins        Fault = "no_pins"        // arrivals during a round are left out
	SwitchEarly   Fault = "switch_early"   // a switchover has no last rounds
	KeepFeeds     Fault = "keep_feeds"     // the primary never forgets a dead standby
	LiveCopy      Fault = "live_copy"      // the standby's messages expire
	TrustSource   Fault = "trust_source"   // the standby follows another cluster, or one that went back
	RescueNothing Fault = "rescue_nothing" // a rescue only counts the messages
)
