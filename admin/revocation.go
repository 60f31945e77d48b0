package admin

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/auth"
)

// runningCall is a call that ends when its caller loses the right to make it.
type runningCall struct {
	caller *caller
	method string
	vhost  atomic.Pointer[string] // nil until a request has named one

	ctx  context.Context // of the handler
	stop func()
}

// watch begins a runningCall, which the caller must stop.
func (s *Server) watch(ctx context.Context, c *caller, method string) *runningCall {
	call := &runningCall{caller: c, method: method, ctx: ctx, stop: func() {}}
	if c.local {
		return call
	}
	call.ctx, call.stop = s.opts.Broker.Watches().While(ctx, &c.user, call.check)
	if rules[method].whole && call.lost() == nil { // a request can arrive long after its login
		call.stop()
		call.ctx = ctx
	}
	return call
}

// note records the vhost of a request. To miss no change of rights, authorize it afterwards.
func (call *runningCall) note(request any) {
	if vhost, named := vhostOf(request); named {
		call.vhost.Store(&vhost)
	}
}

// check returns an error unless the call may go on for the caller's current identity.
func (call *runningCall) check(user *auth.Identity) error {
	r, now := rules[call.method], &caller{user: *user}
	if !r.change && user.PasswordChanged() {
		return auth.Refused("the password of user '%s' has changed", user.Name)
	}
	if call.caller.has(r.free) && !now.has(r.free) { // the handler goes by the tags of the login
		return now.require(r.free, call.method)
	}
	if err := now.require(r.tag, call.method); err != nil {
		return err
	}
	if vhost := call.vhost.Load(); vhost != nil {
		return now.requireVHost(r, *vhost)
	}
	return nil
}

// lost returns the status of a call that has lost its right, or nil.
func (call *runningCall) lost() error {
	switch cause := context.Cause(call.ctx); {
	case errors.Is(cause, auth.ErrExpired):
		return errExpired
	case errors.Is(cause, auth.ErrLoginRefused):
		return status.Error(codes.Unauthenticated, auth.Cause(cause))
	case status.Code(cause) == codes.PermissionDenied, status.Code(cause) == codes.FailedPrecondition: // see holdSwitchover
		return cause
	}
	return nil
}

// await returns the result of a stream's handler. After a lost right it does not wait for that,
// because only the end of the stream releases a handler that waits for its client.
func (call *runningCall) await(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-call.ctx.Done():
	}
	if err := call.lost(); err != nil {
		return err
	}
	return <-result
}
