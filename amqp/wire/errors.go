package wire

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// ReplyCode is the code of connection.close, channel.close and basic.return.
type ReplyCode uint16

// Reply codes of AMQP 0-9-1.
const (
	ReplySuccess       ReplyCode = 200
	ContentTooLarge    ReplyCode = 311
	NoRoute            ReplyCode = 312
	NoConsumers        ReplyCode = 313
	ConnectionForced   ReplyCode = 320
	InvalidPath        ReplyCode = 402
	AccessRefused      ReplyCode = 403
	NotFound           ReplyCode = 404
	ResourceLocked     ReplyCode = 405
	PreconditionFailed ReplyCode = 406
	FrameError         ReplyCode = 501
	SyntaxError        ReplyCode = 502
	CommandInvalid     ReplyCode = 503
	ChannelError       ReplyCode = 504
	UnexpectedFrame    ReplyCode = 505
	ResourceError      ReplyCode = 506
	NotAllowed         ReplyCode = 530
	NotImplemented     ReplyCode = 540
	InternalError      ReplyCode = 541
)

// String returns the name that reply texts begin with, such as "NOT_FOUND".
func (c ReplyCode) String() string {
	switch c {
	case ReplySuccess:
		return "REPLY_SUCCESS"
	case ContentTooLarge:
		return "CONTENT_TOO_LARGE"
	case NoRoute:
		return "NO_ROUTE"
	case NoConsumers:
		return "NO_CONSUMERS"
	case ConnectionForced:
		return "CONNECTION_FORCED"
	case InvalidPath:
		return "INVALID_PATH"
	case AccessRefused:
		return "ACCESS_REFUSED"
	case NotFound:
		return "NOT_FOUND"
	case ResourceLocked:
		return "RESOURCE_LOCKED"
	case PreconditionFailed:
		return "PRECONDITION_FAILED"
	case FrameError:
		return "FRAME_ERROR"
	case SyntaxError:
		return "SYNTAX_ERROR"
	case CommandInvalid:
		return "COMMAND_INVALID"
	case ChannelError:
		return "CHANNEL_ERROR"
	case UnexpectedFrame:
		return "UNEXPECTED_FRAME"
	case ResourceError:
		return "RESOURCE_ERROR"
	case NotAllowed:
		return "NOT_ALLOWED"
	case NotImplemented:
		return "NOT_IMPLEMENTED"
	case InternalError:
		return "INTERNAL_ERROR"
	}
	return fmt.Sprintf("REPLY_CODE_%d", uint16(c))
}

// Hard reports whether an error with this code closes the connection rather than one channel. Codes
// that AMQP does not define are hard.
func (c ReplyCode) Hard() bool {
	switch c {
	case ReplySuccess, ContentTooLarge, NoRoute, NoConsumers, AccessRefused, NotFound, ResourceLocked, PreconditionFailed:
		return false
	}
	return true
}

// ErrUnknownMethod is wrapped by the error of [ParseMethod] for a class or method that AMQP 0-9-1
// does not have.
var ErrUnknownMethod = errors.New("unknown method")

// These causes tell apart errors that share a reply code. See [Error.Because].
var (
	// ErrUnknownType is the cause of a SYNTAX_ERROR for a field of a type that AMQP does not have.
	ErrUnknownType = errors.New("unknown field type")
	// ErrLimit is the cause of a refusal because a number of connections, channels or objects is reached.
	ErrLimit = errors.New("a limit is reached")
	// ErrNoPermission is the cause of an ACCESS_REFUSED for lack of a configure, write or read permission.
	ErrNoPermission = errors.New("a permission is missing")
)

// ErrInternal is INTERNAL_ERROR without an explanation. Like RabbitMQ's, it never names a method.
var ErrInternal = &Error{Code: InternalError, Text: InternalError.String()}

// BadArgument is the cause of an error about one argument of a declaration. It is the argument's name.
type BadArgument string

func (a BadArgument) Error() string { return "bad argument " + string(a) }

// Error is an AMQP error: what goes into connection.close or channel.close. It is immutable and may
// be shared.
type Error struct {
	Code ReplyCode
	// Text is the complete reply text, such as "NOT_FOUND - no queue 'q' in vhost '/'", at most 255
	// bytes.
	Text string
	// Method is the method that failed, 0 when the error is not caused by a method.
	Method MethodKey
	// Connection makes the error close the connection even if Code would only close a channel.
	Connection bool

	cause error // see Because
}

// Errorf returns an error whose text is the name of code, " - ", and the formatted explanation, cut
// to 255 bytes.
func Errorf(code ReplyCode, format string, args ...any) *Error {
	return &Error{Code: code, Text: cutText(code.String() + " - " + fmt.Sprintf(format, args...))}
}

// Forced returns the CONNECTION_FORCED that has why as its explanation and its cause.
func Forced(why error) *Error { return Errorf(ConnectionForced, "%v", why).Because(why) }

// Because returns a copy of e in which errors.Is and errors.As find cause. The cause is not sent,
// and does not change the text. Code must decide by it and never by Text, which holds names that
// clients choose, and may be cut.
func (e *Error) Because(cause error) *Error {
	c := *e
	c.cause = cause
	return &c
}

// Unwrap returns the cause, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Explanation returns Text without the name of the code.
func (e *Error) Explanation() string { return strings.TrimPrefix(e.Text, e.Code.String()+" - ") }

// Error returns the code, the reply text and the method, for logs.
func (e *Error) Error() string {
	if e.Method != 0 {
		return fmt.Sprintf("%d %s (%s)", uint16(e.Code), e.Text, e.Method)
	}
	return fmt.Sprintf("%d %s", uint16(e.Code), e.Text)
}

// Hard reports whether the error closes the connection.
func (e *Error) Hard() bool { return e.Connection || e.Code.Hard() }

// WithMethod returns a copy of e that names the method that failed.
func (e *Error) WithMethod(k MethodKey) *Error {
	c := *e
	c.Method = k
	return &c
}

// maxShortstr is the longest short string in bytes.
const maxShortstr = 255

// cut shortens s to what a short string can hold without splitting a UTF-8 sequence.
func cut(s string) string { return cutTo(maxShortstr, s) }

func cutTo(n int, s string) string {
	if len(s) <= n {
		return s
	}
	for least := n - utf8.UTFMax; n > least && !utf8.RuneStart(s[n]); {
		n--
	}
	return s[:n]
}

// cutText is cut for reply texts: like RabbitMQ's, one that is cut ends with an ellipsis.
func cutText(s string) string {
	const ellipsis = "..."
	if len(s) <= maxShortstr {
		return s
	}
	return cutTo(maxShortstr-len(ellipsis), s) + ellipsis
}

// errMalformedUTF8 has no method: RabbitMQ reports this error with class and method 0.
var errMalformedUTF8 = Errorf(FrameError, "Malformed UTF-8 in shortstr")

// cannotDecode is the error for a method whose arguments (without the 4 bytes of ids) do not fit
// its definition.
func cannotDecode(k MethodKey, args []byte) *Error {
	// The text is cut at 255 bytes anyway, so a large frame need not be printed whole.
	return Errorf(FrameError, "cannot decode %s", appendOctets(nil, args[:min(len(args), maxShortstr)])).WithMethod(k)
}

// MalformedFrame returns RabbitMQ's error for invalid framing. reason is an Erlang term such as
// "unknown_frame". The text shows at most the first 16 bytes of payload.
func MalformedFrame(typ byte, payload []byte, reason string) *Error {
	which := "all"
	if len(payload) > 16 {
		which, payload = "first 16", payload[:16]
	}
	return Errorf(FrameError, "type %d, %s octets = %s: %s", typ, which, ErlangBytes(payload), reason)
}
