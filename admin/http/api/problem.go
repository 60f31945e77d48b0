package api

import (
	"errors"
	"fmt"
	nethttp "net/http"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// problem is an error as clients see it.
type problem struct {
	status        int
	error, reason string
}

func (p *problem) Error() string { return p.error + ": " + p.reason }

var (
	errNotFound        = &problem{nethttp.StatusNotFound, "Object Not Found", "Not Found"}
	errVHostNotFound   = &problem{nethttp.StatusNotFound, "not_found", "vhost_not_found"}
	errDefaultExchange = refused("operation not permitted on the default exchange")
	errNotJSON         = bad("not_json")
)

// refused is a request that the user may not make.
func refused(cause string) error { return status.Error(codes.PermissionDenied, cause) }

// refusal answers such a request. RabbitMQ's reason has no cause, so its tools get that in a header.
func (c *call) refusal(cause string) *problem {
	reason := "Access refused."
	if c.likeRabbitMQ() {
		c.warn([]string{cause})
	} else {
		reason += " Cause: " + cause
	}
	return &problem{nethttp.StatusUnauthorized, "not_authorised", reason}
}

// bad returns a 400 error.
func bad(format string, args ...any) error {
	return &problem{nethttp.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...)}
}

// amqpCode matches the prefix of AMQP error texts.
var amqpCode = regexp.MustCompile(`^([A-Z_]+) - `)

func withoutCode(text string) string { return amqpCode.ReplaceAllString(text, "") }

// problemOf translates an error of the admin API.
func (c *call) problemOf(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	text := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.PermissionDenied, codes.Unauthenticated:
		return c.refusal(withoutCode(text))
	case codes.NotFound:
		return errNotFound
	case codes.InvalidArgument, codes.FailedPrecondition, codes.AlreadyExists, codes.ResourceExhausted:
		return &problem{nethttp.StatusBadRequest, "bad_request", withoutCode(text)}
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted:
		return &problem{nethttp.StatusServiceUnavailable, "service_unavailable", text}
	}
	return &problem{nethttp.StatusInternalServerError, "internal_server_error", text}
}

// missing makes a NOT_FOUND error name the missing object. Other errors are unchanged.
func missing(err error) error {
	if status.Code(err) != codes.NotFound {
		return err
	}
	return &problem{nethttp.StatusNotFound, "not_found", withoutCode(status.Convert(err).Message())}
}

var replyCodes = map[string]int{"CONTENT_TOO_LARGE": 311, "CONNECTION_FORCED": 320, "ACCESS_REFUSED": 403, "NOT_FOUND": 404, "RESOURCE_LOCKED": 405,
	"PRECONDITION_FAILED": 406, "NOT_ALLOWED": 530, "INTERNAL_ERROR": 541}

// replyCodeOf returns the AMQP reply code behind an error of the admin API, or 0. Nodes of every
// release pass it on as AMQP does: by its name, ahead of anything that a client has chosen.
func replyCodeOf(err error) int {
	name, _, _ := strings.Cut(status.Convert(err).Message(), " - ")
	return replyCodes[name]
}

// asReply adds the AMQP reply code, as RabbitMQ does for errors of publish and get.
func asReply(err error) error {
	n := replyCodeOf(err)
	if n == 0 || n == 403 {
		return err
	}
	return bad("%d %s", n, status.Convert(err).Message())
}
