package auth

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	delayStep    = 100 * time.Millisecond // added by each failure beyond the free ones
	forgiveEvery = 10 * time.Second       // one failure
	maxAddresses = 1 << 14
)

// throttle slows down password guessing. A login from an address with many recent failures waits
// before its password is checked. Parallel logins would all wait at once, so each different
// password also needs a place in a line, which a wrong one keeps for the length of that wait.
//
// A line serves one name at one address, so it holds up neither that user elsewhere nor other users
// behind a shared address. Credentials that have worked from an address never wait.
type throttle struct {
	slowed atomic.Uint64

	mu       sync.Mutex
	forgiven map[netip.Prefix]time.Time // when the last failure of an address is forgiven
	proven   map[digest]struct{}
	lines    map[lineKey]*line // those with attempts
}

type lineKey struct {
	source netip.Prefix
	name   string // in lower case, since directories ignore case
}

type line struct {
	places   chan struct{} // a semaphore of Options.FreeFailures
	attempts map[digest]*attempt
}

// attempt is a password that has a place or waits for one. Equal logins share it.
type attempt struct {
	decided chan struct{}
	err     error // set before decided is closed, if no place became free
}

var errThrottled = Delayed("too many passwords have come from this address")

// sourceOf groups the addresses that one machine can choose among.
func sourceOf(a netip.Addr) netip.Prefix {
	a = a.Unmap()
	p, _ := a.Prefix(min(a.BitLen(), 64)) // the length fits
	return p
}

func proofOf(c Credentials) digest { return digestOf(sourceOf(c.Address).String(), c.Name, c.Password) }

// delay returns the wait of an address whose failures are forgiven at the given time.
func (o *Options) delay(forgiven time.Time) time.Duration {
	failures := (max(time.Until(forgiven), 0) + forgiveEvery - 1) / forgiveEvery
	return min((failures+1-time.Duration(o.FreeFailures))*delayStep, o.MaxDelay)
}

// admit waits until the password may be checked, for twice Options.MaxDelay at most. Unless it
// fails, the caller must pass the result of the login to done.
func (t *throttle) admit(ctx context.Context, o *Options, c Credentials) (done func(error), err error) {
	source, proof := sourceOf(c.Address), proofOf(c)
	t.mu.Lock()
	delay := o.delay(t.forgiven[source])
	_, proven := t.proven[proof]
	t.mu.Unlock()
	if delay > 0 && !proven {
		t.slowed.Add(1)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return nil, errThrottled
		}
	}
	var leave func()
	if !proven {
		leave, err = t.enter(o, lineKey{source, strings.ToLower(c.Name)}, proof)
	}
	return func(result error) {
		if hold := t.note(o, source, proof, result); leave != nil && hold > 0 {
			time.AfterFunc(hold, leave)
		} else if leave != nil {
			leave()
		}
	}, err
}

// enter waits for a place in a line. leave is nil if the place is that of an equal login.
func (t *throttle) enter(o *Options, key lineKey, proof digest) (leave func(), _ error) {
	t.mu.Lock()
	if t.lines == nil {
		t.lines = make(map[lineKey]*line)
	}
	l := t.lines[key]
	if l == nil {
		l = &line{make(chan struct{}, max(o.FreeFailures, 1)), make(map[digest]*attempt)}
		t.lines[key] = l
	}
	if a := l.attempts[proof]; a != nil {
		t.mu.Unlock()
		<-a.decided
		return nil, a.err
	}
	a := &attempt{decided: make(chan struct{})}
	l.attempts[proof] = a
	t.mu.Unlock()

	defer close(a.decided)
	forget := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if delete(l.attempts, proof); len(l.attempts) == 0 {
			delete(t.lines, key)
		}
	}
	select {
	case l.places <- struct{}{}:
		return func() { forget(); <-l.places }, nil
	case <-time.After(o.MaxDelay):
		forget()
		a.err = errThrottled
		return nil, a.err
	}
}

// note records the result of a login, and returns how long it keeps its place. A success forgives
// nothing, or else one valid account would be enough to guess at full speed.
func (t *throttle) note(o *Options, source netip.Prefix, proof digest, err error) (hold time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		putBounded(&t.proven, maxAddresses, proof, struct{}{})
	} else if errors.Is(err, ErrLoginRefused) {
		delete(t.proven, proof)
		most := (time.Duration(o.FreeFailures) + o.MaxDelay/delayStep) * forgiveEvery
		debt := min(max(time.Until(t.forgiven[source]), 0)+forgiveEvery, most)
		putBounded(&t.forgiven, maxAddresses, source, time.Now().Add(debt))
		hold = o.delay(t.forgiven[source])
	}
	return hold
}

// Throttled returns the addresses whose logins are being slowed down, sorted.
func (c *Chain) Throttled() (list []string) {
	o, t := c.options(), &c.throttle
	t.mu.Lock()
	defer t.mu.Unlock()
	for source, forgiven := range t.forgiven {
		if o.delay(forgiven) > 0 {
			list = append(list, source.String())
		}
	}
	slices.Sort(list)
	return list
}
