package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// outageTime is how long a request is repeated after its first transient failure.
	outageTime = time.Minute
	// libraryAttempts lets the library follow a bucket to its region.
	libraryAttempts = 2
)

// store is the connection that all folders of one address share.
type store struct {
	*minio.Core
	// down is set from the end of outageTime until the store answers again. Meanwhile no request is
	// repeated, so that a command does not wait for each step of its cleanup.
	down atomic.Bool
}

// patiently repeats do during an outage. limit bounds each attempt.
func (s *store) patiently(ctx context.Context, limit time.Duration, do func(context.Context) error) error {
	var since time.Time
	for pause := (tasks.Backoff{First: 100 * time.Millisecond, Last: 5 * time.Second}); ; {
		attempt, cancel := context.WithTimeout(ctx, limit)
		err := do(attempt)
		cancel()
		if since.IsZero() {
			since = time.Now()
		}
		if again := transient(err); !again || s.down.Load() || time.Since(since) >= outageTime || !pause.Wait(ctx) {
			s.down.Store(again)
			return err
		}
	}
}

// transient reports whether err may go away without an operator.
func transient(err error) bool {
	if answer, ok := errors.AsType[minio.ErrorResponse](err); ok {
		switch answer.StatusCode {
		case http.StatusRequestTimeout, http.StatusTooManyRequests:
			return true
		case http.StatusNotImplemented, http.StatusInsufficientStorage:
			return false
		}
		return answer.StatusCode >= http.StatusInternalServerError || answer.Code == "RequestTimeout" || answer.Code == "SlowDown"
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, http.ErrSchemeMismatch) {
		return false
	}
	return errors.As(err, new(net.Error)) || errors.Is(err, io.ErrUnexpectedEOF)
}
