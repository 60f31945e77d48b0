package groups

import (
	"time"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Lag is how far a member is behind the leader of its group.
type Lag struct {
	Entries uint64        // that it does not have
	Time    time.Duration // since the leader has had the first of them, to within a second
}

// levelTime is how far a member may be behind and still counts as level: the leader looks no more often.
const levelTime = watchEvery

// Level says whether a member has all that is older than a moment.
func (l Lag) Level() bool { return l.Time < levelTime }

// lags is what a leader knows of how far the other members are. Groups.mu guards it.
type lags struct {
	epoch uint64 // to which it belongs
	marks []mark // in their order
	heard map[string]heard
}

// mark says that the log of the leader ended with an entry at a time.
type mark struct {
	at   time.Time
	last uint64
}

// heard is what a member said last.
type heard struct {
	at   time.Time
	last uint64
	lag  Lag // at that time
}

const (
	// maxMarks is how many marks there are until some go. Those that stay are a 32nd of their age apart, so that some 500 reach back for a year.
	maxMarks, markShare = 640, 32
	// heardTime is how long the word of a member counts: it says every second how far it is.
	heardTime = 3 * watchEvery
)

// begin forgets what belongs to an earlier reign. That began with the entry which has its number.
func (l *lags) begin(epoch uint64, now time.Time) {
	if l.epoch != epoch {
		*l = lags{epoch: epoch, marks: []mark{{now, epoch}}, heard: map[string]heard{}}
	}
}

// note takes down how long the leader's log is.
func (l *lags) note(now time.Time, last uint64) {
	if n := len(l.marks); n > 0 && l.marks[n-1].last >= last {
		return
	}
	if len(l.marks) == maxMarks {
		l.thin(now)
	}
	l.marks = append(l.marks, mark{now, last})
}

// thin removes marks whose neighbours are close to each other for their age.
func (l *lags) thin(now time.Time) {
	kept := l.marks[:1]
	for i, m := range l.marks[1:] {
		next := now
		if i+2 < len(l.marks) {
			next = l.marks[i+2].at
		}
		if next.Sub(kept[len(kept)-1].at) > now.Sub(next)/markShare {
			kept = append(kept, m)
		}
	}
	l.marks = kept
}

// behind returns the lag of a member that has the entries up to last, while the leader has those up to end.
func (l *lags) behind(now time.Time, last, end uint64) (b Lag) {
	if last >= end {
		return b
	}
	b.Entries = end - last
	for _, m := range l.marks {
		if m.last > last {
			b.Time = now.Sub(m.at)
			break
		}
	}
	return b
}

// hear takes down what a member says, while the leader has the entries up to end.
func (l *lags) hear(node string, now time.Time, last, end uint64) {
	l.heard[node] = heard{now, last, l.behind(now, last, end)}
}

// of returns how far a member is behind, while the leader has the entries up to end. One that is silent and cannot be reached has nothing of this
// reign, or nothing since it spoke. known is false for one that can be, but has not said anything.
func (l *lags) of(node string, now time.Time, end uint64, reachable bool) (lag Lag, known bool) {
	h, spoke := l.heard[node]
	switch {
	case spoke && now.Sub(h.at) < heardTime:
		return h.lag, true
	case !spoke && reachable:
		return Lag{}, false
	case !spoke:
		h.last = l.epoch - 1
	}
	return l.behind(now, h.last, end), true
}

// noteLag takes down how far the members of a group are that this node leads: itself if l is nil, else the node that says so.
func (g *Groups) noteLag(id uint64, node string, l *peerv1.Level) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.groups[id]
	if p == nil || p.ledGroup == nil || p.member == nil {
		return
	}
	now, end := time.Now(), p.member.Standing().Last
	p.lags.begin(p.ledGroup.leaderLog.ID(), now)
	if l == nil {
		p.lags.note(now, end)
	} else if l.GetLast() > 0 { // else it is of an older version
		p.lags.hear(node, now, l.GetLast(), end)
	}
}
