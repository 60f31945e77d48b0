package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
	"github.com/brokerd/brokerd/internal/shell"
)

// Exit codes of brokerctl, as in sysexits.h where that has one.
const (
	ExitFailure      = 1   // a comparison found differences, or a check failed
	ExitUsage        = 64  // invalid command line
	ExitData         = 65  // invalid value or file, or an object in the wrong state
	ExitNoInput      = 66  // a file cannot be read
	ExitNotThere     = 67  // no such queue, user or other object
	ExitNoNode       = 68  // no such node in the cluster
	ExitUnavailable  = 69  // the node is unreachable or unhealthy
	ExitInternal     = 70  // a bug in the node or in brokerctl
	ExitCannotCreate = 73  // a file cannot be created, or an object already exists
	ExitIO           = 74  // reading or writing failed
	ExitTemporary    = 75  // a retry may succeed: timeout, shortage or no leader
	ExitProtocol     = 76  // the node runs a release that lacks the request
	ExitPermission   = 77  // login or access refused
	ExitConfig       = 78  // invalid configuration file
	ExitInterrupted  = 130 // ended by a signal, as in shells
)

// Problem is an error with its exit code.
type Problem struct {
	Code int
	Err  error
}

// Error implements error.
func (p *Problem) Error() string { return p.Err.Error() }

// Unwrap returns the cause.
func (p *Problem) Unwrap() error { return p.Err }

// Problemf makes an error with an exit code.
func Problemf(code int, format string, args ...any) error {
	return &Problem{code, fmt.Errorf(format, args...)}
}

// ExitCode returns the exit code for err, 0 for nil.
func ExitCode(err error) int {
	var p *Problem
	switch {
	case err == nil:
		return 0
	case errors.As(err, &p):
		return p.Code
	case errors.Is(err, context.Canceled):
		return ExitInterrupted
	case errors.Is(err, context.DeadlineExceeded):
		return ExitTemporary
	}
	if s, ok := status.FromError(err); ok {
		return exitOfStatus(s.Code())
	}
	return ExitFailure
}

func exitOfStatus(c codes.Code) int {
	switch c {
	case codes.NotFound:
		return ExitNotThere
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return ExitData
	case codes.AlreadyExists:
		return ExitCannotCreate
	case codes.Unavailable:
		return ExitUnavailable
	case codes.DeadlineExceeded, codes.Aborted, codes.ResourceExhausted:
		return ExitTemporary
	case codes.Unimplemented:
		return ExitProtocol
	case codes.PermissionDenied, codes.Unauthenticated:
		return ExitPermission
	case codes.Canceled:
		return ExitInterrupted
	}
	return ExitInternal
}

// Explain adds advice and an exit code to a gRPC error from target. Other errors are unchanged.
func Explain(err error, target Target) error {
	// Only the status counts: status.FromError would add the text of the errors that wrap it.
	var carrier interface{ GRPCStatus() *status.Status }
	if errors.As(err, new(*Problem)) || !errors.As(err, &carrier) {
		return err
	}
	s := carrier.GRPCStatus()
	code := exitOfStatus(s.Code())
	for _, d := range s.Details() {
		if missing, ok := d.(*errdetails.ResourceInfo); ok && missing.GetResourceType() == "node" {
			code = ExitNoNode
		}
	}
	if InDoubt(err) && s.Code() != codes.Canceled {
		return &Problem{code, &statusError{explainDoubt(s, target), err}}
	}
	return &Problem{code, &statusError{explainStatus(s, target), err}}
}

// explainDoubt describes a change that has got no answer.
func explainDoubt(s *status.Status, target Target) string {
	const doubt = "the change may have been made, so check that before you repeat it"
	if s.Code() == codes.DeadlineExceeded {
		return fmt.Sprintf("%s did not answer in time (--timeout); %s", target, doubt)
	}
	return fmt.Sprintf("lost the connection to %s (%s); %s", target, oneLine(s.Message()), doubt)
}

// statusError replaces the text of the error that it wraps.
type statusError struct {
	text string
	err  error
}

func (e *statusError) Error() string { return e.text }
func (e *statusError) Unwrap() error { return e.err }

func explainStatus(s *status.Status, target Target) string {
	text := oneLine(s.Message())
	if several(s) {
		return s.Message()
	}
	switch s.Code() {
	case codes.Unavailable:
		if !socket.Unreached(text) {
			break // the node answered, and reports on another node
		}
		return explainUnreached(text, target)
	case codes.DeadlineExceeded:
		return fmt.Sprintf("%s did not answer in time; try again, or allow more with --timeout", target)
	case codes.Unauthenticated:
		if target.Token != nil {
			return text + "; get a new one for BROKERCTL_ACCESS_TOKEN or --access-token-file"
		}
		return text + "; set --user and the password (BROKERCTL_PASSWORD, --password-file)"
	case codes.Unimplemented:
		return fmt.Sprintf("%s does not know this request (%s); use the brokerctl of its release", target, text)
	case codes.Canceled:
		return "interrupted"
	}
	for _, d := range s.Details() {
		if bad, ok := d.(*errdetails.BadRequest); ok {
			text = withFields(text, bad)
		}
	}
	if s.Code() == codes.Internal || s.Code() == codes.Unknown {
		text = fmt.Sprintf("%s failed: %s; its log says more (%s)", target, text, shell.Anywhere("logs"))
	}
	return text
}

// several reports whether the message lists several violations, one on each line.
func several(s *status.Status) bool {
	for _, d := range s.Details() {
		if bad, ok := d.(*errdetails.BadRequest); ok {
			return len(bad.GetFieldViolations()) > 1 && strings.Count(s.Message(), "\n")+1 == len(bad.GetFieldViolations())
		}
	}
	return false
}

// withFields adds the names of the fields that are wrong, unless the text has them already.
func withFields(text string, bad *errdetails.BadRequest) string {
	for _, v := range bad.GetFieldViolations() {
		if v.GetField() != "" && !strings.Contains(text, v.GetField()) {
			text += fmt.Sprintf(" (%s)", v.GetField())
		}
		if d := oneLine(v.GetDescription()); d != "" && !strings.Contains(text, d) {
			text += ": " + d
		}
	}
	return text
}

// oneLine joins lines, so that an error is one line whatever the node sends.
func oneLine(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// FileProblem adds an exit code to an error from reading a file.
func FileProblem(err error) error {
	if err == nil {
		return nil
	}
	code := ExitIO
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		code = ExitNoInput
	}
	return &Problem{code, err}
}
