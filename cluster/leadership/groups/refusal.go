package groups

import (
	"context"
	"errors"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/replica"
)

// ErrTryLater is wrapped by errors that come from a node or leader that is lost, or not ready.
var ErrTryLater = errors.New("it may work later")

// Refusal says what was not done to a queue or its members, and why. It wraps What, Cause, and ErrTryLater if Later is set.
type Refusal struct {
	What   error // begins the text
	Reason string
	Later  bool
	Cause  error // of which Reason is the text; nil if it is not known
}

// Error implements error.
func (r *Refusal) Error() string {
	text := r.What.Error() + ": " + r.Reason
	if r.Later {
		text += "; " + ErrTryLater.Error()
	}
	return text
}

// Unwrap returns what the refusal is by errors.Is.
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

// passing are errors that come from a node or leader that is lost meanwhile.
var passing = []error{
	meta.ErrNotLeader, meta.ErrNoLeader, meta.ErrLeadershipLost, meta.ErrTimeout, meta.ErrNotSent, meta.ErrShutdown, meta.ErrOwnerEnded,
	replica.ErrSteppedDown, queue.ErrUnavailable, context.DeadlineExceeded,
}

// Refuse returns a Refusal of what was asked for if err comes from a node or leader that is lost, or is a Refusal of something else on the way. Other errors
// stay as they are.
func Refuse(what, err error) error {
	var r *Refusal
	if errors.As(err, &r) {
		return &Refusal{what, r.Reason, r.Later, r.Cause}
	}
	for _, p := range passing {
		if errors.Is(err, p) {
			return &Refusal{what, err.Error(), true, err}
		}
	}
	return err
}
