package cluster

import (
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Constructors of errors for clients. wire.Errorf prefixes the text with the name of the reply
// code.

func errAccessRefused(text string) error { return wire.Errorf(wire.AccessRefused, "%s", text) }

func errPrecondition(format string, args ...any) error {
	return wire.Errorf(wire.PreconditionFailed, format, args...)
}

// errBadArgument is errPrecondition for the argument with this name.
func errBadArgument(name, format string, args ...any) error {
	return wire.Errorf(wire.PreconditionFailed, format, args...).Because(wire.BadArgument(name))
}

// errObjectLimit refuses a queue, exchange or vhost because there are too many.
func errObjectLimit(format string, args ...any) error {
	return wire.Errorf(wire.PreconditionFailed, format, args...).Because(wire.ErrLimit)
}

// errClientLimit refuses a connection or channel because there are too many.
func errClientLimit(format string, args ...any) error {
	return wire.Errorf(wire.NotAllowed, format, args...).Because(wire.ErrLimit)
}

// errNotFound means that an exchange or queue does not exist.
func errNotFound(r resource) error {
	return wire.Errorf(wire.NotFound, "no %s", r).Because(Missing{r.name, r.kind == kindExchange})
}

// Missing is the cause of a 404 for a queue or an exchange that does not exist.
type Missing struct {
	Name     string
	Exchange bool
}

func (m Missing) Error() string { return "'" + m.Name + "' does not exist" }

// errLocked means that a queue belongs to another connection, or is not exclusive when it was asked
// for as exclusive.
func errLocked(r resource) error {
	return wire.Errorf(wire.ResourceLocked, "cannot obtain exclusive access to locked %s. It could be originally declared "+
		"on another connection or the exclusive property value does not match that of the original declaration.", r)
}

func errReserved(r resource) error {
	return errAccessRefused(fmt.Sprintf("%s name '%s' contains reserved prefix '%s*'", r.kind, r.name, reservedPrefix))
}

func errInequivalent(field string, r resource, received, current string) error {
	return errBadArgument(field, "inequivalent arg '%s' for %s: received %s but current is %s", field, r, received, current)
}

func errArgumentsChanged(r resource) error {
	return errPrecondition("the arguments of %s have changed meanwhile, so nothing was done", r)
}

var errDefaultExchange = errAccessRefused("operation not permitted on the default exchange")

// errNotAllowed refuses connection.open.
func errNotAllowed(format string, args ...any) error {
	return wire.Errorf(wire.NotAllowed, format, args...)
}

// clientError converts the error of a proposal or engine concerning r into a *wire.Error. If the
// metadata names a missing entity, the text names that instead of r.
func clientError(err error, r resource) error {
	var amqp *wire.Error
	if err == nil || errors.As(err, &amqp) {
		return err
	}
	if refusal, ok := errors.AsType[stream.Refusal](err); ok {
		return errPrecondition("%s: %v", r, refusal)
	}
	if name, ok := errors.AsType[*meta.NameError](err); ok {
		switch {
		case errors.Is(err, meta.ErrNoExchange):
			return errNotFound(resource{kindExchange, name.Name, name.VHost})
		case errors.Is(err, meta.ErrNoQueue):
			return errNotFound(resource{kindQueue, name.Name, name.VHost})
		case errors.Is(err, meta.ErrExchangeInUse):
			return errPrecondition("%s in use", resource{kindExchange, name.Name, name.VHost})
		case errors.Is(err, meta.ErrArgumentsChanged):
			return errArgumentsChanged(r)
		case errors.Is(err, meta.ErrNoVHost):
			return wire.Errorf(wire.InternalError, "vhost '%s' is down", name.Name)
		}
	}
	switch {
	case errors.Is(err, queue.ErrGone):
		return errNotFound(r)
	case errors.Is(err, meta.ErrTooNew):
		return errPrecondition("%s is not available yet: %v", r, err)
	case errors.Is(err, queue.ErrInUse):
		return errPrecondition("%s in use", r)
	case errors.Is(err, queue.ErrNotEmpty):
		return errPrecondition("%s not empty", r)
	case errors.Is(err, queue.ErrExclusiveUse):
		return wire.Errorf(wire.AccessRefused, "%s in exclusive use", r).Because(queue.ErrExclusiveUse)
	case errors.Is(err, queue.ErrUnavailable):
		return wire.Errorf(wire.NotFound, "home node of %s is down or inaccessible", r)
	case errors.Is(err, meta.ErrNotLeader), errors.Is(err, meta.ErrLeadershipLost), errors.Is(err, meta.ErrTimeout),
		errors.Is(err, meta.ErrShutdown), errors.Is(err, meta.ErrOwnerEnded):
		return wire.Errorf(wire.InternalError, "the cluster could not commit a change of %s: %v", r, err)
	}
	return wire.Errorf(wire.InternalError, "change of %s failed: %v", r, err)
}
