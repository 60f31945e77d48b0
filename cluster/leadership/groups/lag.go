package groups

import (
	"time"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Lag is how far a member is behind the leader of its group.
type Lag struct {
	Entries uint64        // number of entries that the member lacks
	Time    time.Duration // age of the oldest of them, accurate to a second
}

// caughtUpTime is the lag below which a member counts as caught up. It is the sampling interval.
const caughtUpTime = watchEvery

// CaughtUp reports whether the member is less than a second behind.
func (l Lag) CaughtUp() bool { return l.Time < caughtUpTime }

// lags is the leader's record of its followers' progress. Groups.mu guards it.
type lags struct {
	epoch   uint64 // the epoch that the data belongs to
	marks   []mark // oldest first
	reports map[string]report
}

// mark is a sample of the leader's last log index.
type mark struct {
	at   time.Time
	last uint64
}

// report is the latest progress report of a member.
type report struct {
	at   time.Time
	last uint64
	lag  Lag // at that time
}

const (
	// At maxMarks marks they are thinned to be 1/markShare of their age apart. About 500 then cover
	// a year.
	maxMarks, markShare = 640, 32
	// reportTTL is how long a report stays valid. Members report every second.
	reportTTL = 3 * watchEvery
)

// begin resets l if the epoch has changed. An epoch is also the index of its first log entry.
func (l *lags) begin(epoch uint64, now time.Time) {
	if l.epoch != epoch {
		*l = lags{epoch: epoch, marks: []mark{{now, epoch}}, reports: map[string]report{}}
	}
}

// note samples the leader's last index.
func (l *lags) note(now time.Time, last uint64) {
	if n := len(l.marks); n > 0 && l.marks[n-1].last >= last {
		return
	}
	if len(l.marks) == maxMarks {
		l.thin(now)
	}
	l.marks = append(l.marks, mark{now, last})
}

// thin removes marks whose neighbours are close together relative to their age.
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

// behind returns the lag of a member whose log ends at last, when the leader's ends at end.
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

// hear records that node's log ends at last, when the leader's ends at end.
func (l *lags) hear(node string, now time.Time, last, end uint64) {
	l.reports[node] = report{now, last, l.behind(now, last, end)}
}

// of returns the lag of node when the leader's log ends at end. A silent member is assumed to have
// made no progress since its last report, or since the epoch began. known is false for a reachable
// member that has not reported yet.
func (l *lags) of(node string, now time.Time, end uint64, reachable bool) (lag Lag, known bool) {
	h, spoke := l.reports[node]
	switch {
	case spoke && now.Sub(h.at) < reportTTL:
		return h.lag, true
	case !spoke && reachable:
		return Lag{}, false
	case !spoke:
		h.last = l.epoch - 1
	}
	return l.behind(now, h.last, end), true
}

// noteLag records node's report l for a group that this node leads. If l is nil, it samples the
// leader's own log.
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
	} else if l.GetLast() > 0 { // older releases do not report it
		p.lags.hear(node, now, l.GetLast(), end)
	}
}
