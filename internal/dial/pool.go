package dial

import (
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// maxReusePatience bounds ReusePatience for a request with a distant deadline, or none.
const maxReusePatience = 20 * time.Second

// ReusePatience returns how long a request waits for the first byte on a connection from a pool, before
// it tries a new one. A proxy may have lost the other half of such a connection, and still acknowledge
// its packets. usual is how long the server has needed before, so that a slow one is not asked twice.
func ReusePatience(ctx context.Context, usual time.Duration) time.Duration {
	patience := maxReusePatience
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/3)
	}
	return max(patience, 2*usual)
}

// Pool is an HTTP transport that outlasts idle connections which have gone silent. After
// ReusePatience it closes the idle connections, and repeats the request on a new one. The first
// attempt goes on meanwhile, because the server may only be slow.
type Pool struct {
	reusing, fresh *http.Transport
	repeatable     func(*http.Request) bool
	usual          atomic.Int64 // the duration of the last successful attempt
}

// NewPool takes t over. It repeats only the requests for which repeatable returns true.
func NewPool(t *http.Transport, repeatable func(*http.Request) bool) *Pool {
	fresh := t.Clone()
	fresh.DisableKeepAlives = true
	return &Pool{reusing: t, fresh: fresh, repeatable: repeatable}
}

// Reads is for NewPool: it selects the requests that change nothing.
func Reads(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// All is for NewPool: it selects every request.
func All(*http.Request) bool { return true }

// CloseIdleConnections is that of [http.Transport].
func (p *Pool) CloseIdleConnections() { p.reusing.CloseIdleConnections() }

// roundTrip is one attempt at a request.
type roundTrip struct {
	cancel context.CancelFunc
	silent atomic.Bool   // it has a connection from the pool, on which nothing has arrived
	done   chan struct{} // closed once the fields below are set

	response *http.Response
	err      error
}

// RoundTrip implements [http.RoundTripper].
func (p *Pool) RoundTrip(r *http.Request) (*http.Response, error) {
	first := p.begin(p.reusing, r)
	patience := time.NewTimer(ReusePatience(r.Context(), time.Duration(p.usual.Load())))
	defer patience.Stop()
	select {
	case <-first.done:
	case <-patience.C:
		if again := p.repetition(r, first); again != nil {
			p.CloseIdleConnections()
			return faster(first, p.begin(p.fresh, again))
		}
	}
	response, err := first.result()
	if err != nil && first.silent.Load() {
		p.CloseIdleConnections() // or each of them would fail a request
	}
	return response, err
}

// repetition returns a copy of r, or nil if r is not to be sent again.
func (p *Pool) repetition(r *http.Request, first *roundTrip) *http.Request {
	if !first.silent.Load() || !p.repeatable(r) {
		return nil
	}
	again := r.Clone(r.Context())
	if r.Body == nil || r.Body == http.NoBody {
		return again
	}
	if r.GetBody == nil {
		return nil
	}
	body, err := r.GetBody()
	if err != nil {
		return nil
	}
	again.Body = body
	return again
}

// begin starts an attempt. The caller must call its result or its abandon.
func (p *Pool) begin(t *http.Transport, r *http.Request) *roundTrip {
	ctx, cancel := context.WithCancel(r.Context())
	trip := &roundTrip{cancel: cancel, done: make(chan struct{})}
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:              func(c httptrace.GotConnInfo) { trip.silent.Store(c.Reused) },
		GotFirstResponseByte: func() { trip.silent.Store(false) },
	})
	go func() {
		defer close(trip.done)
		began := time.Now()
		trip.response, trip.err = t.RoundTrip(r.WithContext(ctx))
		if trip.err == nil {
			p.usual.Store(int64(time.Since(began)))
		}
	}()
	return trip
}

// faster returns the first response of two attempts, or an error if both fail.
func faster(a, b *roundTrip) (*http.Response, error) {
	select {
	case <-a.done:
	case <-b.done:
		a, b = b, a
	}
	if a.err != nil {
		a, b = b, a
	}
	b.abandon()
	return a.result()
}

// result waits for the attempt, which lasts until the body of its response is closed.
func (t *roundTrip) result() (*http.Response, error) {
	<-t.done
	if t.err != nil {
		t.cancel()
		return nil, t.err
	}
	t.response.Body = cancellingBody{t.response.Body, t.cancel}
	return t.response, nil
}

func (t *roundTrip) abandon() {
	t.cancel()
	<-t.done
	if t.err == nil {
		_ = t.response.Body.Close() // nobody reads it
	}
}

// cancellingBody releases the context of its request.
type cancellingBody struct {
	io.ReadCloser
	cancel context.CancelFunc
}

// Close implements [io.Closer].
func (b cancellingBody) Close() error {
	defer b.cancel()
	return b.ReadCloser.Close()
}
