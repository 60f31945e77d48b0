package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	maxNames = 4096
	// lookupTimeout bounds a lookup for which no caller waits any more.
	lookupTimeout = 30 * time.Second
	// lookupOverdue is when a lookup is reported as failed, although its answer may still come.
	lookupOverdue = 3 * time.Second
)

// Names remembers the addresses of the host names that it has dialed. Its exported fields must not
// change after the first use.
type Names struct {
	// Patience is how long a lookup may take before the remembered addresses are used.
	Patience time.Duration
	// Authenticated says that the caller verifies who answers before it sends a secret. The remembered
	// addresses are then tried even if the name server denies that the name exists.
	Authenticated bool
	// OnFailure, if set, is told of each failed or overdue lookup of a remembered name.
	OnFailure func(host string, err error)

	mu    sync.Mutex
	known *simplelru.LRU[string, *name] // by host; nil until the first use
}

// name is a host that has had addresses. Names.mu guards it.
type name struct {
	ips     []string // never empty; replaced, never changed in place
	pending *lookup  // may be nil
}

// lookup is a question to the name server. All dials share it, so that only the first ones wait
// during an outage.
type lookup struct {
	began time.Time
	done  chan struct{} // closed once the fields below are set
	ips   []string
	err   error
}

// Dial is [net.Dialer.DialContext] for TCP and UDP.
func (n *Names) Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isName(host) {
		return d.DialContext(ctx, network, address)
	}
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	ips, err := n.resolve(ctx, d.Resolver, host)
	if err == nil {
		return connectAny(ctx, d, network, ips, port)
	}
	if old := n.Known(host); n.Authenticated && old != nil {
		// The machine is probably gone with its name, and must not hold up the next attempt.
		d.Timeout = n.Patience
		if c, err := connectAny(ctx, d, network, old, port); err == nil {
			return c, nil
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: err}
}

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return host != "" && err != nil
}

// resolve returns the addresses of host. For a remembered name, it fails only if the name server
// answers that there is no such name.
func (n *Names) resolve(ctx context.Context, r *net.Resolver, host string) ([]string, error) {
	old, l := n.refresh(r, host)
	if l == nil {
		return n.ask(ctx, r, host)
	}
	wait := n.Patience - time.Since(l.began)
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the rest is for the connection
	}
	select {
	case <-l.done:
		if l.err == nil || denied(l.err) {
			return l.ips, l.err
		}
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return old, nil
}

// ask looks host up, and remembers the answer.
func (n *Names) ask(ctx context.Context, r *net.Resolver, host string) ([]string, error) {
	found, err := r.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, &net.DNSError{Err: "no address", Name: host, IsNotFound: true}
	}
	var ips []string
	for _, ip := range found {
		ips = append(ips, ip.String())
	}
	n.Remember(host, ips)
	return ips, nil
}

// askAgain is ask for a remembered name. The resolver tries a name with each search domain, and reports
// one denial even if another question has failed. So a denial counts only if a strict lookup confirms
// it. That cannot come first, because it ends at a failing domain although a later one has the name.
func (n *Names) askAgain(ctx context.Context, r *net.Resolver, host string) ([]string, error) {
	ips, err := n.ask(ctx, r, host)
	if !denied(err) {
		return ips, err
	}
	strict := &net.Resolver{StrictErrors: true}
	if r != nil {
		strict.PreferGo, strict.Dial = r.PreferGo, r.Dial
	}
	return n.ask(ctx, strict, host)
}

// denied reports whether a lookup has ended with the answer that there is no such name.
func denied(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// refresh returns the remembered addresses of host and a running lookup, or nil for both. The
// lookup outlives its dial, so that even a slow name server gets a new address through.
func (n *Names) refresh(r *net.Resolver, host string) ([]string, *lookup) {
	n.mu.Lock()
	defer n.mu.Unlock()
	known := n.find(host)
	if known == nil {
		return nil, nil
	}
	if known.pending != nil {
		return known.ips, known.pending
	}
	l := &lookup{began: time.Now(), done: make(chan struct{})}
	known.pending = l
	go func() {
		defer close(l.done)
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		overdue := time.AfterFunc(lookupOverdue, func() {
			n.report(host, &net.DNSError{Err: "the name server does not answer", Name: host, IsTimeout: true})
		})
		l.ips, l.err = n.askAgain(ctx, r, host)
		unreported := overdue.Stop()
		if l.err != nil && unreported {
			n.report(host, l.err)
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		known.pending = nil
	}()
	return known.ips, l
}

func (n *Names) report(host string, err error) {
	if n.OnFailure != nil {
		n.OnFailure(host, err)
	}
}

// find returns nil for an unknown host. mu is held.
func (n *Names) find(host string) *name {
	if n.known == nil {
		n.known, _ = simplelru.NewLRU[string, *name](maxNames, nil) // the size is valid
	}
	known, _ := n.known.Get(host)
	return known
}

// Known returns the remembered addresses of host, or nil. The caller must not change them.
func (n *Names) Known(host string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if known := n.find(host); known != nil {
		return known.ips
	}
	return nil
}

// Remember sets the addresses of host, and keeps the slice. It ignores an empty one.
func (n *Names) Remember(host string, ips []string) {
	if len(ips) == 0 {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if known := n.find(host); known != nil {
		known.ips = ips
		return
	}
	n.known.Add(host, &name{ips: ips})
}
