package api

import (
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) undo() adminv1.UndoServiceClient { return adminv1.NewUndoServiceClient(c.admin) }

func (c *call) forever() bool { return c.query.Get("forever") == "true" }

// offerUndo tells the value of since that undoes a purge or deletion. It uses a header, because
// RabbitMQ's answers have no body.
func (c *call) offerUndo(since *timestamppb.Timestamp) {
	if since != nil {
		c.w.Header().Set("X-Brokerd-Kept-Since", strconv.FormatInt(since.AsTime().UnixMilli(), 10))
	}
}

// showOffer returns null, or an object that restoreKept takes as its body.
func showOffer(o *adminv1.RestoreOffer) any {
	if o == nil {
		return nil
	}
	millis := func(t *timestamppb.Timestamp) any {
		if t == nil {
			return nil
		}
		return t.AsTime().UnixMilli()
	}
	r := o.GetRequest()
	out := obj("vhost", r.GetVhost(), "name", r.GetName(), "kind", r.GetKind(), "reasons", r.GetReasons(),
		"since", millis(r.GetSince()), "until", millis(r.GetUntil()), "messages", o.GetMessages(), "command", o.GetCommand(),
		"bursts", showOffers(o.GetBursts()), "corrections", showOffers(o.GetCorrections()))
	if r.RoutingKey != nil {
		out.add("key", r.GetFilter().GetRoutingKeyRegex())
		out.add("routing_key", r.GetRoutingKey())
	}
	return out
}

func showOffers(list []*adminv1.RestoreOffer) []any {
	shown := []any{}
	for _, o := range list {
		shown = append(shown, showOffer(o))
	}
	return shown
}

func listKept(c *call) (any, error) {
	r, err := c.undo().ListKept(c.ctx(), &adminv1.ListKeptRequest{Vhost: c.params["vhost"], Name: c.params["name"]})
	kept, gaps := []*object{}, []*object{}
	for _, k := range r.GetKept() {
		o := obj("queue", k.GetQueue(), "reason", k.GetReason(), "messages", k.GetMessages(), "waiting", k.GetWaiting(), "bytes", k.GetBytes(),
			"vhost", k.GetVhost(), "kind", k.GetKind(), "restore", showOffer(k.GetRestore()))
		if kept = append(kept, o); k.GetFirst() != nil {
			o.add("first", k.GetFirst().AsTime().UnixMilli())
			o.add("last", k.GetLast().AsTime().UnixMilli())
			o.add("expires", k.GetExpires().AsTime().UnixMilli())
		}
	}
	for _, g := range r.GetGaps() {
		gaps = append(gaps, obj("queue", g.GetQueue(), "cause", g.GetCause(), "messages", g.GetMessages(), "last", g.GetLast().AsTime().UnixMilli(),
			"vhost", g.GetVhost(), "kind", g.GetKind()))
	}
	return obj("kept", kept, "gaps", gaps, "unreachable_nodes", append([]string{}, r.GetUnreachableNodes()...)), err
}

// restoreTime replaces the server's limit for an answer.
const restoreTime = time.Hour

func restoreKept(c *call) (any, error) {
	f := c.fields()
	r := &adminv1.RestoreKeptRequest{Vhost: c.params["vhost"], Name: c.params["name"], Kind: f.text("kind"), To: f.text("to"), DryRun: f.flag("dry_run"),
		Filter: &adminv1.MessageFilter{Headers: f.table("headers"), RoutingKeyRegex: f.text("key"), BodyContains: f.text("contains")}}
	if f.values["routing_key"] != nil {
		r.RoutingKey = new(f.text("routing_key"))
	}
	if f.values["reasons"] != nil {
		r.Reasons = f.tags("reasons")
	}
	for name, to := range map[string]**timestamppb.Timestamp{"since": &r.Since, "until": &r.Until} {
		if f.values[name] != nil {
			*to = timestamppb.New(time.UnixMilli(f.number(name)))
		}
	}
	if f.err != nil {
		return nil, f.err
	}
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(restoreTime)) // else only the answer is lost
	progress, err := c.undo().RestoreKept(c.ctx(), r)
	if err != nil {
		return nil, err
	}
	var last *adminv1.RestoreKeptResponse
	err = paging.Each(progress.Recv, func(p *adminv1.RestoreKeptResponse) error { last = p; return nil })
	return obj("restored", last.GetRestored(), "declared", last.GetDeclared(), "bindings", last.GetBindings(),
		"warnings", append([]string{}, last.GetWarnings()...), "unroutable", last.GetUnroutable(),
		"failures", append([]string{}, last.GetCheck().GetFailures()...)), err
}

func eraseKept(c *call) (any, error) {
	_, err := c.undo().EraseKept(c.ctx(), &adminv1.EraseKeptRequest{Vhost: c.params["vhost"], Name: c.params["name"], Kind: c.query.Get("kind")})
	return nil, err
}
