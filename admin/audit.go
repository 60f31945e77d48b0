package admin

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster/records/audit"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// The number of entries in an answer.
const (
	defaultAudit = 100
	maxAudit     = 10_000
)

func (svc *recordService) GetAudit(ctx context.Context, r *adminv1.GetAuditRequest) (*adminv1.GetAuditResponse, error) {
	q := audit.Query{Kind: audit.Kind(r.GetKind()), VHost: r.GetVhost(), User: r.GetUser(), Object: r.GetObject(),
		Since: timeOrZero(r.GetSince()), Until: timeOrZero(r.GetUntil()), Limit: int(cmp.Or(r.GetLimit(), defaultAudit))}
	if q.Kind != "" && !slices.Contains(audit.Kinds, q.Kind) {
		return nil, violation("kind", "got %q, want one of %v", q.Kind, audit.Kinds)
	}
	if r.GetLimit() > maxAudit {
		return nil, violation("limit", "got %d, want at most %d", r.GetLimit(), maxAudit)
	}
	out := &adminv1.GetAuditResponse{Gaps: svc.flushRecords(ctx, "audit"), Enabled: svc.broker.Records().Audit().Stats().Enabled}
	found, err := svc.broker.Records().Audit().Find(ctx, q)
	if err != nil {
		return nil, recordsStatus(err)
	}
	out.Truncated = found.Truncated
	for _, kind := range audit.Kinds {
		out.Gaps = append(out.Gaps, gapsOf(found.Gaps[kind], " (kind "+string(kind)+")")...)
	}
	for _, e := range found.Entries { // JSON has made the texts valid
		one := &adminv1.AuditEntry{Time: timestamppb.New(e.Time), Kind: string(e.Kind), Action: e.Action,
			Vhost: e.VHost, Object: e.Object, User: e.User, Address: e.Address, Protocol: e.Protocol, Node: e.Node, Detail: e.Detail, Error: e.Error}
		if e.Removed != nil {
			one.Messages, one.Uncounted = &e.Removed.Messages, e.Removed.Uncounted
		}
		out.Entries = append(out.Entries, one)
	}
	return out, nil
}

// name is the caller's user, for records.
func (c *caller) name() string { return cmp.Or(c.user.Name, "local administrator") }

func (c *caller) actor() audit.Actor {
	if c.ownPermissions {
		return audit.Actor{User: c.name(), Address: c.address, Protocol: "HTTP"}
	}
	return audit.Actor{User: c.name(), Address: c.address, Protocol: "gRPC"}
}

// audited returns a context in which changes are recorded as parts of a request.
func (c *caller) audited(ctx context.Context, method string, request func() any) context.Context {
	by := c.actor()
	by.Removed = new(audit.Tally)
	by.Request = sync.OnceValue(func() audit.Entry { return entryOf(method, request()) })
	return audit.WithActor(ctx, by)
}

// entryOf says what a request, which may be nil, acts on.
func entryOf(method string, request any) audit.Entry {
	e := audit.Entry{Action: path.Base(method)}
	if m, ok := request.(proto.Message); ok {
		e.Object = objectOf(m.ProtoReflect())
	}
	if r, ok := request.(interface{ GetBinding() *adminv1.Binding }); ok {
		e.Source = r.GetBinding().GetSource()
	}
	if e.VHost, _ = vhostOf(request); strings.HasSuffix(method, "VHost") {
		e.VHost = e.Object
	}
	return e
}

// audit records a request, unless it is a permitted dry run. request, response and removed may be nil.
func (s *Server) audit(kind audit.Kind, c *caller, method string, request, response any, removed *audit.Count, detail string, err error) {
	if r, ok := request.(interface{ GetDryRun() bool }); ok && r.GetDryRun() && !denied(err) {
		return
	}
	e := c.actor().Sign(entryOf(method, request))
	e.Kind, e.Detail, e.Error = kind, detail, status.Convert(err).Message()
	took := removed != nil && removed.Messages > 0 // the response of a get in parts has none
	e.Idle = err != nil || (foundNothing(response) && !took)
	e.Removed = removed
	s.opts.Broker.Records().Audit().Add(e)
}

func denied(err error) bool { return status.Code(err) == codes.PermissionDenied }

// foundNothing reports whether a response says that there was nothing to act on.
func foundNothing(response any) bool {
	switch response.(type) {
	case *adminv1.CloseConnectionsResponse, *adminv1.PurgeQueueResponse, *adminv1.GetMessagesResponse, *adminv1.DeleteRetainedResponse, *adminv1.EraseKeptResponse:
		return proto.Size(response.(proto.Message)) == 0
	}
	return false
}

// removedBy returns how many messages a request has removed, or nil. ctx is from audited. Purges,
// deletions and restores count themselves, whichever request they are part of.
func removedBy(ctx context.Context, request, response any, err error) *audit.Count {
	if sum := audit.ActorOf(ctx).Removed.Sum(); sum != nil {
		return sum
	}
	var n uint64
	switch r := response.(type) {
	case *adminv1.PurgeQueueResponse: // for ever, which the queue's leader does
		n = r.GetMessages()
	case *adminv1.TrimStreamResponse:
		n = r.GetMessages()
	case *adminv1.DeleteRetainedResponse:
		n = r.GetMessages()
	case *adminv1.EraseKeptResponse:
		n = r.GetMessages()
	case *adminv1.DeleteMessageResponse:
		n = 1
	case *adminv1.GetMessagesResponse:
		if !takesForGood(request) {
			return nil
		}
		n = uint64(len(r.GetMessages()))
	default:
		return nil
	}
	if err != nil { // the response says what was meant to go
		return nil
	}
	return &audit.Count{Messages: n}
}

// takesForGood reports whether a request gets messages without requeueing them.
func takesForGood(request any) bool {
	get, _ := request.(*adminv1.GetMessagesRequest)
	return get.GetAckMode() == adminv1.AckMode_ACK_MODE_ACKNOWLEDGE || get.GetAckMode() == adminv1.AckMode_ACK_MODE_REJECT
}

// auditKind classifies a method that changes something.
func auditKind(method string, request any, err error) audit.Kind {
	switch name := path.Base(method); {
	case slices.Contains([]codes.Code{codes.PermissionDenied, codes.NotFound, codes.InvalidArgument}, status.Code(err)):
		return audit.Refusal // what had no effect must not push out what had
	case takesForGood(request):
		return audit.Purge
	case name == "PublishMessage", name == "GetMessages":
		return audit.Message
	case strings.HasPrefix(name, "Declare"), strings.HasPrefix(name, "Create"), name == "DeleteBinding":
		return audit.Declare
	case name == "PurgeQueue", name == "TrimStream", name == "DeleteRetained", strings.Contains(name, "Message"), strings.HasSuffix(name, "Kept"):
		return audit.Purge
	case strings.HasPrefix(name, "Delete"):
		return audit.Delete
	}
	return audit.Change
}

// objectFields may name what a request acts on. The first that is set does.
var objectFields = []protoreflect.Name{"name", "queue", "stream", "destination", "user", "exchange", "client_id", "node", "id"}

// objectOf returns the name of what a request acts on, from the request or the entity in it.
func objectOf(request protoreflect.Message) string {
	candidates := []protoreflect.Message{request}
	for i, fields := 0, request.Descriptor().Fields(); i < fields.Len(); i++ {
		if f := fields.Get(i); f.Message() != nil && f.Cardinality() != protoreflect.Repeated && !hidden[f.Name()] {
			candidates = append(candidates, request.Get(f).Message())
		}
	}
	for _, m := range candidates {
		for _, name := range objectFields {
			if f := m.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind && !f.IsList() && m.Has(f) {
				return m.Get(f).String()
			}
		}
	}
	return ""
}
