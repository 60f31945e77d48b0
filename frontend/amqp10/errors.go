package amqp10

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
)

// Conditions of errors (sections 2.8.15 to 2.8.18 and 4.5.8).
const (
	internalError      = "amqp:internal-error"
	notFound           = "amqp:not-found"
	unauthorized       = "amqp:unauthorized-access"
	decodeError        = "amqp:decode-error"
	limitExceeded      = "amqp:resource-limit-exceeded"
	notAllowed         = "amqp:not-allowed"
	invalidField       = "amqp:invalid-field"
	notImplemented     = "amqp:not-implemented"
	resourceLocked     = "amqp:resource-locked"
	preconditionFailed = "amqp:precondition-failed"
	resourceDeleted    = "amqp:resource-deleted"
	illegalState       = "amqp:illegal-state"
	connectionForced   = "amqp:connection:forced"
	framingError       = "amqp:connection:framing-error"
	handleInUse        = "amqp:session:handle-in-use"
	unattachedHandle   = "amqp:session:unattached-handle"
	detachForced       = "amqp:link:detach-forced"
	messageTooLarge    = "amqp:link:message-size-exceeded"
	unknownTransaction = "amqp:transaction:unknown-id"
	rolledBack         = "amqp:transaction:rollback"
)

var conditions = map[wire.ReplyCode]string{
	wire.ConnectionForced: connectionForced, wire.AccessRefused: unauthorized, wire.NotFound: notFound,
	wire.ResourceLocked: resourceLocked, wire.PreconditionFailed: preconditionFailed, wire.ResourceError: limitExceeded,
	wire.NotAllowed: notAllowed, wire.NotImplemented: notImplemented, wire.CommandInvalid: invalidField,
	wire.SyntaxError: decodeError, wire.FrameError: decodeError,
}

// maxDescription lets an error fit in the smallest frame.
const maxDescription = 400

func failure(condition, format string, args ...any) *wire10.Error {
	text := fmt.Sprintf(format, args...)
	return &wire10.Error{Condition: condition, Description: strings.ToValidUTF8(text[:min(len(text), maxDescription)], "?")}
}

// translate returns what the client is told of err, which may be nil.
func translate(err error) *wire10.Error {
	if errors.Is(err, frontend.ErrExpired) {
		return failure(unauthorized, "credential expired")
	}
	if e, ok := errors.AsType[*wire10.Error](err); ok || err == nil {
		return e
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		text := e.Explanation()
		if e.Code == wire.ConnectionForced {
			text = "Connection forced: " + text // RabbitMQ's words, which clients look for
		}
		return failure(cmp.Or(conditions[e.Code], internalError), "%s", text)
	}
	return failure(internalError, "%v", err)
}

func malformed(err error) error { return failure(decodeError, "%v", err) }

// refusal names the queue and the cause, for people and for programs.
func refusal(why frontend.Refusal) *wire10.Error {
	e, reason := failure(internalError, "queue '%s' is unavailable or could not store the message", why.Queue), "unavailable"
	if why.Full {
		e, reason = failure(limitExceeded, "queue '%s' has reached its length limit", why.Queue), "maxlen"
	}
	e.Info = textMap("queue", why.Queue, "reason", reason)
	return e
}

// textMap returns a map from symbols to strings, which alternate in pairs.
func textMap(pairs ...string) wire10.Value {
	b, start := wire10.Begin(nil)
	for pair := range slices.Chunk(pairs, 2) {
		b = wire10.AppendString(wire10.AppendSymbol(b, pair[0]), strings.ToValidUTF8(pair[1], "?"))
	}
	return wire10.Encoded(wire10.EndMap(b, start))
}
