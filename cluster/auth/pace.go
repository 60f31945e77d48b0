package auth

import (
	"sync"
	"time"
)

const (
	// firstStep is refusalPace.step until a hash has been measured.
	firstStep = 100 * time.Millisecond
	// maxPace bounds how long a refusal is held back.
	maxPace = 2 * time.Second
)

// refusalPace times refusals so that they do not tell which users exist, although only the
// passwords of existing users are worth a slow hash.
//
// A login that comes alone gets a hash in any case. The others are refused as late as if each login
// ahead of them had taken two hashes, which is later than the real ones end. Only logins that come
// alone are measured, so the pace does not depend on the names either. A real backlog beyond
// maxPace does show, but equally in the refusals of all names.
type refusalPace struct {
	mu   sync.Mutex
	step time.Duration // twice the time of the last measured hash
	last time.Time     // when the latest login joined
	owed time.Duration // the backlog at that time, without that login's step
}

// join returns when a login that begins now may be refused, by steady.
func (p *refusalPace) join() (due int64, step time.Duration, alone bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owed = min(p.owed+p.step-time.Since(p.last), maxPace-p.step)
	p.last = time.Now()
	if p.owed <= 0 {
		p.owed = 0
		return steady(), p.step, true
	}
	return steady() + int64(p.owed+p.step), p.step, false
}

// measured notes how long the hash of a login that came alone has taken.
func (p *refusalPace) measured(hash time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step = min(2*hash, maxPace/2)
}
