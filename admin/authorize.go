package admin

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/standby"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/internal/redact"
	"github.com/brokerd/brokerd/internal/slots"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var errExpired = status.Error(codes.Unauthenticated, "the access token has expired")

func (c *caller) require(t tag, method string) error {
	if !c.has(t) {
		return status.Errorf(codes.PermissionDenied, "user '%s' needs the tag %s for %s", c.user.Name, t, method)
	}
	return nil
}

func (c *caller) requireVHost(r rule, vhost string) error {
	if r.free != "" && !c.has(r.free) && !c.user.AllowsVHost(vhost) {
		return status.Errorf(codes.PermissionDenied, "access to vhost '%s' refused for user '%s'", vhost, c.user.Name)
	}
	return nil
}

// check returns an error unless c may call the method. request is nil if it has not arrived yet.
func (s *Server) check(c *caller, method string, request any) error {
	r, ok := rules[method]
	if !ok {
		return status.Errorf(codes.PermissionDenied, "nobody may use %s", method)
	}
	if !c.user.Expires.IsZero() && !time.Now().Before(c.user.Expires) {
		return errExpired
	}
	if err := c.require(r.tag, method); err != nil {
		return err
	}
	if err := checkDecoded(request); err != nil {
		return err
	}
	if err := s.refusal(c); err != nil && request != nil && needsServing(method) {
		return err
	}
	vhost, named := vhostOf(request)
	if !named {
		return nil
	}
	state := s.opts.Broker.State()
	if err := c.requireVHost(r, vhost); err != nil {
		return err
	}
	// an empty list would suggest that the vhost exists
	if strings.HasPrefix(path.Base(method), "List") && state.VHost(vhost) == nil {
		return toStatus(fmt.Errorf("%w%s", noVHost(vhost), deletedVHostHint(c, method, state.ClusterID())))
	}
	return nil
}

// admit authenticates a call before its body is read, so that strangers cannot make the node buffer
// large messages. Access to the vhost is checked later, when the request has arrived.
func (s *Server) admit(ctx context.Context, info *tap.Info) (context.Context, error) {
	if open[info.FullMethodName] {
		return ctx, nil
	}
	var c *caller
	if err := guard(func() (err error) { c, err = s.identify(ctx); return err }); err != nil {
		return nil, err
	}
	if err := s.authorize(c, info.FullMethodName, nil); err != nil {
		return nil, err
	}
	return context.WithValue(ctx, callerKey{}, c), nil
}

// admitted returns the caller that admit stored in ctx.
func admitted(ctx context.Context) (*caller, error) {
	c, ok := ctx.Value(callerKey{}).(*caller)
	if !ok {
		return nil, status.Error(codes.Unauthenticated, "the caller is not known") // unreachable
	}
	return c, nil
}

// awaitCurrent makes a call on the socket wait for current metadata, as other calls do in their login.
// The socket is also the way to examine and repair a node that cannot catch up. So the services for
// that do not wait, and the others go on if the wait fails.
func (s *Server) awaitCurrent(ctx context.Context, c *caller, method string) {
	service, _, _ := strings.Cut(strings.TrimPrefix(method, prefix), "/")
	if c.local && !slices.Contains([]string{"ClusterService", "NodeService", "DiagnosticService", "WatchService"}, service) {
		_ = s.opts.Broker.AwaitRights(ctx)
	}
}

// tellCluster sets adminv1.ClusterTrailer. It needs no login: AMQP's greeting has the ID too.
func tellCluster(ctx context.Context, ids ...string) {
	ids = slices.DeleteFunc(ids, func(id string) bool { return id == "" })
	_ = grpc.SetTrailer(ctx, metadata.MD{adminv1.ClusterTrailer: ids}) // it fails if the client has left
}

// unary intercepts unary calls.
func (s *Server) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if info.FullMethod == healthv1.Health_Check_FullMethodName {
		tellCluster(ctx, s.opts.Broker.ClusterID(), standby.PairedAs(s.opts.Broker.State()))
	}
	if open[info.FullMethod] {
		return handler(ctx, request)
	}
	c, err := admitted(ctx)
	if err != nil {
		return nil, err
	}
	s.awaitCurrent(ctx, c, info.FullMethod)
	ctx, release := s.holdSwitchover(ctx, c, info.FullMethod)
	defer release()
	call := s.watch(ctx, c, info.FullMethod)
	defer call.stop()
	call.note(request)
	if err := cmp.Or(s.authorize(c, info.FullMethod, request), call.lost()); err != nil {
		return nil, err
	}
	if err := s.checkRegexes(request); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil { // the client has left
		return nil, status.FromContextError(err).Err()
	}
	turn, err := s.work.awaitTurn(call.ctx, c.owner(info.FullMethod), info.FullMethod, request)
	if err != nil {
		return nil, cmp.Or(call.lost(), err)
	}
	defer turn.Release()
	begin := time.Now()
	audited := c.audited(call.ctx, info.FullMethod, func() any { return request })
	reader := s.opts.Broker.State().OldestReader()
	response, err := handler(audited, request)
	s.warnOfCosts(audited, info.FullMethod, response, reader)
	if err != nil {
		err = cmp.Or(call.lost(), toStatus(err))
	}
	s.ended(audited, c, info.FullMethod, request, response, begin, err)
	return response, err
}

// stream intercepts streaming calls.
func (s *Server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if open[info.FullMethod] {
		return handler(srv, ss)
	}
	c, err := admitted(ss.Context())
	if err != nil {
		return err
	}
	pool := s.poolOf(info.FullMethod)
	slot := pool.TakeSoon(ss.Context(), c.owner(info.FullMethod))
	if slot == nil {
		return status.Errorf(codes.ResourceExhausted, "%d streams are open already, and the share of %s is used up: end one first",
			pool.Used(), c.title())
	}
	defer slot.Release()
	ctx, cancel := context.WithCancel(ss.Context())
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	s.awaitCurrent(ctx, c, info.FullMethod)
	ctx, release := s.holdSwitchover(ctx, c, info.FullMethod)
	checked := &checkedStream{ServerStream: ss, server: s}
	checked.runningCall = s.watch(c.audited(ctx, info.FullMethod, func() any { return checked.request }), c, info.FullMethod)
	defer checked.stop()
	result := make(chan error, 1)
	go func() {
		defer release()
		begin := time.Now()
		reader := s.opts.Broker.State().OldestReader()
		err := guard(func() error { return handler(srv, checked) })
		checked.turn.Release()
		s.warnOfCosts(checked.ctx, info.FullMethod, nil, reader)
		if err = cmp.Or(checked.lost(), toStatus(err)); !checked.refused {
			s.ended(checked.ctx, c, info.FullMethod, checked.request, nil, begin, err)
		}
		result <- err
	}()
	return checked.await(result)
}

// checkedStream authorizes each request that it receives, and passes nothing after a lost right.
// Its context also ends when the server is released.
type checkedStream struct {
	grpc.ServerStream
	*runningCall
	server  *Server
	request any
	turn    *slots.Claim // see workload
	refused bool         // authorize has recorded the end of the call
}

func (c *checkedStream) Context() context.Context { return c.ctx }

func (c *checkedStream) SendMsg(m any) error {
	// A node that lags may have missed a lost right. Changes only report their progress.
	if !c.caller.local && !rules[c.method].change {
		if err := c.server.opts.Broker.AwaitRights(c.ctx); err != nil {
			return status.Errorf(codes.Unavailable, "the rights of user '%s' cannot be checked now", c.caller.user.Name)
		}
	}
	if err := c.lost(); err != nil {
		return err
	}
	return c.ServerStream.SendMsg(m)
}

func (c *checkedStream) RecvMsg(m any) error {
	if err := c.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if c.request == nil { // only the first request names the object
		c.request = m
		c.note(m)
	}
	err := c.server.authorize(c.caller, c.method, m)
	c.refused = err != nil
	if err == nil {
		err = c.server.checkRegexes(m)
	}
	if err == nil && c.turn == nil && workingMemory[c.method] > 0 {
		c.turn, err = c.server.work.awaitTurn(c.ctx, c.caller.owner(c.method), c.method, m)
	}
	return cmp.Or(err, c.lost())
}

// authorize is check, and logs a refusal.
func (s *Server) authorize(c *caller, method string, request any) error {
	err := s.check(c, method, request)
	if err != nil {
		if rules[method].change || denied(err) {
			s.audit(audit.Refusal, c, method, request, nil, nil, "", err)
		}
		s.log.Warn("admin request refused", "user", c.title(), "address", c.address, "method", method, "error", status.Convert(err).Message())
	}
	return err
}

// ended logs and audits a change, successful or not. Of other calls it audits a missing permission.
func (s *Server) ended(ctx context.Context, c *caller, method string, request, response any, begin time.Time, err error) {
	if !rules[method].change {
		if denied(err) {
			s.audit(audit.Refusal, c, method, request, nil, nil, "", err)
		}
		return
	}
	described := describe(request, err != nil)
	s.audit(auditKind(method, request, err), c, method, request, response, removedBy(ctx, request, response, err), described, err)
	args := []any{"user", c.title(), "address", c.address, "method", method, "request", described,
		"took", time.Since(begin).Round(time.Millisecond)}
	if err != nil {
		s.log.Warn("admin change failed", append(args, "error", status.Convert(err).Message())...)
		return
	}
	s.log.Info("admin change", args...)
}

// maxDescription bounds what is logged of a request, in bytes.
const maxDescription = 1000

// maxDescribed is the size in bytes beyond which only the size of a failed request is logged.
const maxDescribed = 256 << 10

// hidden fields are not logged: secrets, message and file contents, and settings, which may hold
// secrets. The node itself logs the settings that it changes.
var hidden = map[protoreflect.Name]bool{"secret": true, "password": true, "body": true, "definitions": true, "properties": true, "settings": true,
	"blocks": true, "keys": true, "migration": true, "set_headers": true, "url": true, "ca": true, "files": true}

// describe formats a request for the log.
func describe(request any, failed bool) string {
	m, ok := request.(proto.Message)
	if !ok {
		return ""
	}
	shown := m.ProtoReflect().New().Interface() // shares its fields with the request
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if !hidden[f.Name()] {
			shown.ProtoReflect().Set(f, v)
		}
		return true
	})
	if size := proto.Size(shown); failed && size > maxDescribed {
		return fmt.Sprintf("%d bytes", size)
	}
	if r, ok := shown.(*adminv1.PutParameterRequest); ok && r.Parameter != nil {
		r.Parameter = proto.CloneOf(r.Parameter)
		r.Parameter.Value = redact.Passwords(r.Parameter.Value)
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(shown)
	if err != nil {
		return err.Error()
	}
	if len(text) > maxDescription {
		return strings.ToValidUTF8(string(text[:maxDescription]), "") + "..."
	}
	return string(text)
}
