package http

import (
	"context"
	"errors"
	"io"
	nethttp "net/http"
	"os"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
)

const (
	// bodyCopies is about how often a body is in memory while it is gathered, parsed and decoded.
	bodyCopies = 3
	// bodyStep is how many bytes of a body of unknown length are reserved at a time. That many are
	// read before a length is believed, which is more than a login may have.
	bodyStep = budget.Allowance / bodyCopies
	// http2Window bounds the bytes that a client of HTTP/2 may send ahead of the handlers.
	http2Window = 256 << 10
)

// Metered reserves the memory for the body of a request when h reads it, which is after the login.
func Metered(b *budget.Budget, maxBody int64, h nethttp.Handler) nethttp.Handler {
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if r.ContentLength < 0 || r.ContentLength > bodyStep {
			body := &meteredBody{ReadCloser: r.Body, ctx: r.Context(), w: w, from: r.RemoteAddr, length: min(r.ContentLength, maxBody)}
			body.account = b.Open(body)
			defer body.account.Close()
			r = r.WithContext(r.Context()) // the server still needs the original body
			r.Body = body
		}
		h.ServeHTTP(w, r)
	})
}

// meteredBody implements budget.Client.
type meteredBody struct {
	io.ReadCloser
	ctx     context.Context
	w       nethttp.ResponseWriter
	from    string
	account *budget.Account

	length, reserved, read int64 // bytes of the body

	mu      sync.Mutex
	reading bool // the handler is in Read, so w may be used
	evicted bool
}

func (b *meteredBody) Read(p []byte) (int, error) {
	if b.read == b.reserved {
		more := int64(bodyStep)
		if b.read > 0 {
			more = max(more, b.length+1-b.read) // the end takes a read too
		}
		ctx, cancel := context.WithTimeout(b.ctx, writeTimeout)
		defer cancel()
		if !b.account.Reserve(budget.Requests, bodyCopies*more, ctx.Done()) {
			return 0, errors.New("the node has had no memory for it")
		}
		b.reserved += more
	}
	defer b.setReading(false)
	if evicted := b.setReading(true); evicted {
		return 0, os.ErrDeadlineExceeded
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.reserved-b.read)])
	b.read += int64(n)
	b.account.Arrived(bodyCopies * n)
	return n, err
}

func (b *meteredBody) setReading(reading bool) (evicted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reading = reading
	return b.evicted
}

func (b *meteredBody) Describe() string { return "an HTTP request from " + b.from }

func (b *meteredBody) Owner() string { return "" }

func (b *meteredBody) Excused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.reading
}

func (b *meteredBody) Evict() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.evicted = true; b.reading {
		_ = nethttp.NewResponseController(b.w).SetReadDeadline(time.Now()) // fails if the client has left
	}
}
