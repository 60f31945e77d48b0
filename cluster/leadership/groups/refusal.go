package groups

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// ErrTryLater is wrapped by transient errors, caused by a node that is lost or not ready.
var ErrTryLater = errors.New("it may work later")

// Refusal is an error that explains why a queue or group was not changed. It wraps What, Cause, and
// ErrTryLater if Later is set.
type Refusal struct {
	What   error // sentinel error that starts the message
	Reason string
	Later  bool
	Cause  error // the error behind Reason, or nil
}

// Error implements error.
func (r *Refusal) Error() string {
	text := r.What.Error() + ": " + r.Reason
	if r.Later {
		text += "; " + ErrTryLater.Error()
	}
	return text
}

// Unwrap returns the wrapped errors.
func (r *Refusal) Unwrap() []error {
	list := []error{r.What}
	if r.Later {
		list = append(list, ErrTryLater)
	}
	if r.Cause != nil {
		list = append(list, r.Cause)
	}
	return list
}

// transient are the errors caused by losing a node or leader during an operation.
var transient = []error{
	meta.ErrNotLeader, meta.ErrNoLeader, meta.ErrLeadershipLost, meta.ErrTimeout, meta.ErrNotSent, meta.ErrShutdown, meta.ErrOwnerEnded,
	replica.ErrSteppedDown, queue.ErrUnavailable, context.DeadlineExceeded,
}

// Refuse converts err to a Refusal of what, if err is transient or is itself a Refusal. It returns
// other errors, and nil, unchanged.
func Refuse(what, err error) error {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return &Refusal{what, r.Reason, r.Later, r.Cause}
	}
	for _, p := range transient {
		if errors.Is(err, p) {
			return &Refusal{what, err.Error(), true, err}
		}
	}
	return err
}
