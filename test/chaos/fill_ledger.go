//go:build linux

package chaos

import (
	"fmt"
	"sync"
)

// ledger knows what must become of each message of [Fill]. It is safe for concurrent use.
type ledger struct {
	mu     sync.Mutex
	fates  map[string]*fate
	broken []error
}

// fate is what is known of one message.
type fate struct {
	route     string // where it was published
	confirmed bool
	optional  bool // it may have been purged
	gone      bool // it was purged or acknowledged
	repeats   bool // it was on its way to another queue when that was interrupted
}

func newLedger() *ledger { return &ledger{fates: map[string]*fate{}} }

// send returns the id of a new message.
func (l *ledger) send(route string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := fmt.Sprint(route, "#", len(l.fates))
	l.fates[id] = &fate{route: route}
	return id
}

func (l *ledger) confirm(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fates[id].confirmed = true
}

// take notes a delivery that the client acknowledges.
func (l *ledger) take(id, from string, intact bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch f := l.fates[id]; {
	case f == nil || !intact:
		l.broken = append(l.broken, fmt.Errorf("message %q in %s was not published like this", id, from))
	case f.gone && !f.repeats:
		l.broken = append(l.broken, fmt.Errorf("message %s has returned in %s", id, from))
	default:
		f.gone = true
	}
}

// each calls do for the messages of a route that are not gone.
func (l *ledger) each(route string, do func(*fate)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.fates {
		if f.route == route && !f.gone {
			do(f)
		}
	}
}

// purge notes the effect of request on a queue without consumers.
func (l *ledger) purge(queue string, request func() error) error {
	stored := map[*fate]bool{}
	l.each(queue, func(f *fate) { stored[f] = f.confirmed })
	err := request()
	l.each(queue, func(f *fate) { f.optional, f.gone = true, err == nil && stored[f] })
	return err
}

// missing returns the confirmed messages that have yet to be delivered.
func (l *ledger) missing() (ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range sorted(l.fates) {
		if f := l.fates[id]; f.confirmed && !f.optional && !f.gone {
			ids = append(ids, id)
		}
	}
	return ids
}
