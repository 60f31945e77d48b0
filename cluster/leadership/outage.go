package leadership

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// outagePoll is how often handles check whether the node of their queues is still awaited.
	outagePoll = 250 * time.Millisecond
	// A loss is logged after reportDelay, with those that follow meanwhile. Lines of one kind are at
	// least reportPause apart.
	reportDelay, reportPause = time.Second, 10 * time.Second
)

// lose tells the handles of one node's classic queues that it is unreachable. Their calls wait for
// lossTime plus grace. leaderOrder is held.
func (l *Leaders) lose(list []*usedQueue, grace time.Duration) {
	turns := make(map[*usedQueue]uint64, len(list))
	for _, u := range list {
		if turn := u.Lose(nil); turn != 0 {
			turns[u] = turn
		}
	}
	if len(turns) > 0 {
		node := list[0].def.Leader
		time.AfterFunc(lossTime+grace, func() { l.await(node, turns) })
	}
}

// await holds the handles that have found no leader since their turns while node may return, and
// then abandons them.
func (l *Leaders) await(node string, turns map[*usedQueue]uint64) {
	// The handles get a new link before its node stops being awaited.
	if !l.cluster.Awaits(node) || l.tasks.Staying().Err() != nil {
		for u, turn := range turns {
			u.Abandon(turn)
		}
		return
	}
	if maps.DeleteFunc(turns, func(u *usedQueue, turn uint64) bool { return !u.AwaitLeader(turn) }); len(turns) > 0 {
		time.AfterFunc(outagePoll, func() { l.await(node, turns) })
	}
}

// patience implements handle.Options.Patience.
func (l *Leaders) patience(replicated bool) time.Duration {
	if !l.cluster.InOutage() || replicated && l.opts.FixedPublishTimeout {
		return 0
	}
	return l.cluster.SilenceTimeout()
}

// Losses counts the messages that this node has given up because it did not reach another.
type Losses struct {
	Publishes  uint64 // their queue had no leader
	Deliveries uint64 // no-ack ones whose arrival at the consumer's node is unknown
}

// Losses returns the counts since the start.
func (l *Leaders) Losses() Losses { return Losses{l.refused.total.Load(), l.unreceived.total.Load()} }

// NoteDropped counts messages for an unreachable node that belong to no queue.
func (l *Leaders) NoteDropped(messages int) { l.handles.opts.OnRefused(0, messages) }

// lossCounter counts one kind of loss.
type lossCounter struct {
	total atomic.Uint64

	mu       sync.Mutex
	unlogged int
	logged   time.Time
}

// counting returns a function that adds the lost messages of a queue to c, and logs them soon. It
// leaves out the broker's own records, whose writers try again.
func (l *Leaders) counting(c *lossCounter, text string) func(queue uint64, messages int) {
	return func(id uint64, messages int) {
		q := l.cluster.State().QueueByID(id)
		if q != nil && q.HoldsRecords() {
			return
		}
		if q != nil && l.opts.OnLoss != nil {
			l.opts.OnLoss(q, messages, text)
		}
		c.total.Add(uint64(messages))
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.unlogged += messages; c.unlogged > messages {
			return
		}
		log, due := l.log, time.After(max(reportDelay, reportPause-time.Since(c.logged)))
		if q != nil {
			log = log.With("vhost", q.VHost, "first_queue", q.Name)
		}
		report := func() {
			log.Warn(text, "messages", c.unlogged)
			c.unlogged, c.logged = 0, time.Now()
		}
		spawned := l.tasks.Spawn(func() {
			tasks.Await(due, l.tasks.Leaving())
			c.mu.Lock()
			defer c.mu.Unlock()
			report()
		})
		if !spawned && time.Since(c.logged) > reportDelay { // the node is stopping
			report()
		}
	}
}
