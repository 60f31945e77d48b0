package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/leadership"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
)

// violation is INVALID_ARGUMENT for one field, named as in the request.
func violation(field, format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return withViolations(field+": "+text, &errdetails.BadRequest_FieldViolation{Field: field, Description: text})
}

func withViolations(text string, list ...*errdetails.BadRequest_FieldViolation) error {
	return withDetail(codes.InvalidArgument, text, &errdetails.BadRequest{FieldViolations: list})
}

func withDetail(code codes.Code, text string, detail protoadapt.MessageV1) error {
	st, err := status.New(code, text).WithDetails(detail)
	if err != nil { // the detail is not valid UTF-8
		return status.Error(code, text)
	}
	return st.Err()
}

// toStatus converts a broker error to a gRPC status, with the text that AMQP clients get.
func toStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	var argument *cluster.ArgumentError
	var problems definitions.Errors
	var problem *definitions.Problem
	var amqp *wire.Error
	switch {
	case errors.As(err, &argument):
		text := "want " + argument.Want
		if argument.Value != "" {
			text = "got " + argument.Value + ", " + text
		}
		return withViolations(argument.Error(), &errdetails.BadRequest_FieldViolation{Field: argument.Field, Description: text})
	case errors.As(err, &problems):
		list := make([]*errdetails.BadRequest_FieldViolation, len(problems))
		for i, p := range problems {
			list[i] = &errdetails.BadRequest_FieldViolation{Field: p.Field, Description: p.Error()}
		}
		return withViolations(err.Error(), list...)
	case errors.As(err, &problem):
		return withViolations(err.Error(), &errdetails.BadRequest_FieldViolation{Field: problem.Field, Description: problem.Error()})
	case errors.As(err, new(stream.Refusal)):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.As(err, &amqp):
		return status.Error(cmp.Or(amqpCodes[amqp.Code], codes.Internal), amqp.Text)
	}
	var missing *meta.NameError
	if errors.As(err, &missing) && errors.Is(err, meta.ErrNoNode) {
		// The detail lets clients tell a missing node from other missing objects.
		return withDetail(codes.NotFound, err.Error(), &errdetails.ResourceInfo{ResourceType: "node", ResourceName: missing.Name})
	}
	for _, s := range statusCodes {
		if errors.Is(err, s.err) {
			return status.Error(s.code, err.Error())
		}
	}
	return status.Error(codes.Internal, err.Error())
}

// amqpCodes maps AMQP reply codes. INTERNAL_ERROR means a temporary failure of the cluster.
var amqpCodes = map[wire.ReplyCode]codes.Code{
	wire.AccessRefused:      codes.PermissionDenied,
	wire.NotFound:           codes.NotFound,
	wire.ResourceLocked:     codes.FailedPrecondition,
	wire.PreconditionFailed: codes.FailedPrecondition,
	wire.CommandInvalid:     codes.InvalidArgument,
	wire.SyntaxError:        codes.InvalidArgument,
	wire.NotAllowed:         codes.FailedPrecondition,
	wire.NotImplemented:     codes.InvalidArgument,
	wire.InternalError:      codes.Unavailable,
	wire.ResourceError:      codes.ResourceExhausted,
	wire.ConnectionForced:   codes.Unavailable,
}

// statusCodes maps all other errors. The first match wins.
var statusCodes = []struct {
	err  error
	code codes.Code
}{
	{groups.ErrTryLater, codes.Aborted}, // wins over what was refused
	{cluster.ErrOutdated, codes.Aborted},
	{definitions.ErrPlanChanged, codes.Aborted},
	{meta.ErrNoVHost, codes.NotFound},
	{meta.ErrNoUser, codes.NotFound},
	{meta.ErrNoExchange, codes.NotFound},
	{meta.ErrNoQueue, codes.NotFound},
	{meta.ErrNoPolicy, codes.NotFound},
	{meta.ErrNoObject, codes.NotFound},
	{meta.ErrNoParameter, codes.NotFound},
	{meta.ErrNoNode, codes.NotFound},
	{meta.ErrExchangeInUse, codes.FailedPrecondition},
	{meta.ErrArgumentsChanged, codes.FailedPrecondition},
	{meta.ErrVHostProtected, codes.FailedPrecondition},
	{meta.ErrNodeInUse, codes.FailedPrecondition},
	{meta.ErrNodeNameTaken, codes.AlreadyExists},
	{meta.ErrNoSuccessor, codes.FailedPrecondition},
	{meta.ErrTooNew, codes.FailedPrecondition},
	{meta.ErrTooLarge, codes.InvalidArgument},
	{meta.ErrInvalidArgument, codes.InvalidArgument},
	{meta.ErrNotLeader, codes.Unavailable},
	{meta.ErrNoLeader, codes.Unavailable},
	{meta.ErrLeadershipLost, codes.Unavailable},
	{meta.ErrTimeout, codes.Unavailable},
	{meta.ErrShutdown, codes.Unavailable},
	{meta.ErrOwnerEnded, codes.Unavailable},
	{errNeeded, codes.FailedPrecondition},
	{membership.ErrNodeAlive, codes.FailedPrecondition},
	{membership.ErrFormation, codes.FailedPrecondition},
	{groups.ErrCannotChange, codes.FailedPrecondition},
	{groups.ErrCannotHandOver, codes.FailedPrecondition},
	{leadership.ErrCannotMove, codes.FailedPrecondition},
	{leadership.ErrCannotConvert, codes.FailedPrecondition},
	{leadership.ErrRebalancing, codes.FailedPrecondition},
	{queue.ErrGone, codes.NotFound},
	{queue.ErrUnavailable, codes.Unavailable},
	{queue.ErrInUse, codes.FailedPrecondition},
	{queue.ErrNotEmpty, codes.FailedPrecondition},
	{queue.ErrExclusiveUse, codes.FailedPrecondition},
	{frontend.ErrBlocked, codes.Unavailable},
	// These come last, because more specific errors wrap them.
	{context.DeadlineExceeded, codes.DeadlineExceeded},
	{context.Canceled, codes.Canceled},
}

func noVHost(name string) error { return &meta.NameError{Err: meta.ErrNoVHost, Name: name} }
