package amqp10

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
)

// RabbitMQ's clients manage queues, exchanges and bindings by HTTP over AMQP: a request has its
// method in the subject and its path in "to". The response goes over the link of the same name in
// the other direction, with its status as text in the subject.

const (
	managementAddress = "/management"
	// maxResponses bounds the responses that wait for the credit of a link, and maxUnsent their
	// bytes for a connection.
	maxResponses, maxUnsent = 256, 4 << 20
)

// request is a call of the management node.
type request struct {
	*conn
	method string
	body   wire10.Value
}

// response has an encoded value as its body, or nil.
type response struct {
	status int
	body   []byte
}

var noContent = response{status: http.StatusNoContent}

var statuses = map[string]int{unauthorized: http.StatusForbidden, notFound: http.StatusNotFound,
	preconditionFailed: http.StatusConflict, internalError: http.StatusServiceUnavailable}

func (in *inbound) manage(m *wire10.Message) (state wire10.State, err error) {
	var back *outbound
	for _, l := range in.s.links {
		if l.out != nil && !l.closed && l.status.Address == managementAddress && l.status.Name == in.status.Name {
			back = l.out
		}
	}
	c := in.s.conn
	switch {
	case back == nil:
		return state, failure(illegalState, "the session has no receiving link '%s' from %s", in.status.Name, managementAddress)
	case len(back.responses) == maxResponses:
		return state, failure(limitExceeded, "%d responses wait for credit", maxResponses)
	case c.unsent.Load() > maxUnsent:
		return state, failure(limitExceeded, "more than %d bytes of responses wait for credit", maxUnsent)
	case !c.Out.WaitForRoom(c.Ending()):
		return state, frontend.ErrEnding
	}
	r := request{c, string(field(m.Properties, wire10.Subject).Bytes()), bodyValue(m)}
	var result response
	refusal := c.Retry(func() (err error) {
		result, err = r.serve(string(field(m.Properties, wire10.To).Bytes()))
		return err
	})
	if e := translate(refusal); c.forbids(refusal) {
		in.s.Fail(e)
		return state, e
	} else if e != nil {
		result = response{cmp.Or(statuses[e.Condition], http.StatusBadRequest), wire10.AppendString(nil, e.Description)}
		if e.Condition != notFound {
			in.s.warn("management request refused", e)
		}
	}
	encoded := result.encode(field(m.Properties, wire10.MessageID))
	c.unsent.Add(int64(len(encoded)))
	back.responses = append(back.responses, encoded)
	back.markCredited()
	return wire10.State{Code: wire10.CodeAccepted}, nil
}

// dropResponses forgets the n oldest responses.
func (o *outbound) dropResponses(n int) {
	for _, b := range o.responses[:n] {
		o.s.conn.unsent.Add(-int64(len(b)))
	}
	o.responses = slices.Delete(o.responses, 0, n)
}

func (r response) encode(correlation wire10.Value) []byte {
	b, start := wire10.Begin(wire10.AppendDescriptor(nil, wire10.SectionProperties))
	for _, v := range []wire10.Value{
		wire10.Subject:       wire10.Encoded(wire10.AppendString(nil, strconv.Itoa(r.status))),
		wire10.CorrelationID: correlation,
	} {
		b = wire10.AppendValue(b, v)
	}
	b = wire10.AppendDescriptor(wire10.EndFields(b, start), wire10.SectionApplicationProperties)
	if b = wire10.AppendDescriptor(appendObject(b, "http:response", "1.1"), wire10.SectionValue); r.body == nil {
		return wire10.AppendNull(b)
	}
	return append(b, r.body...)
}

// appendObject appends a map of alternating names and values. A []byte is an encoded table.
func appendObject(b []byte, pairs ...any) []byte {
	b, start := wire10.Begin(b)
	for _, v := range pairs {
		switch v := v.(type) {
		case string:
			b = wire10.AppendString(b, strings.ToValidUTF8(v, "?"))
		case []string:
			b = wire10.AppendStrings(b, v)
		case bool:
			// Of the two encodings, RabbitMQ uses this one. A JavaScript client knows no other here.
			if b = append(b, 0x56, 0); v {
				b[len(b)-1] = 1
			}
		case uint32:
			b = wire10.AppendUint(b, v)
		case int:
			b = wire10.AppendUlong(b, uint64(v))
		case []byte:
			b = convert.AppendTable(b, v)
		}
	}
	return wire10.EndMap(b, start)
}

// decode stores the entries of the body in the variables with their names.
func (r request) decode(into map[string]any) error {
	if r.body.Kind() != wire10.Map {
		return failure(invalidField, "the body must be a map")
	}
	for it := r.body.Items(); it.Len() > 0; {
		key, v, ok := string(it.Next().Bytes()), it.Next(), false
		switch to := into[key].(type) {
		case *bool:
			*to, ok = v.Bool(), v.Kind() == wire10.Bool
		case *string:
			*to, ok = string(v.Bytes()), v.IsText() && len(v.Bytes()) <= block.MaxNameLen
		case *wire.Table:
			*to, ok = convert.ToTable(v)
			ok = ok && wire.CheckValues(to.Encode()) == nil
		}
		if !ok {
			return failure(invalidField, "the property '%.100s' is unknown or has an invalid value", key)
		}
	}
	return nil
}

func (r request) serve(target string) (response, error) {
	path, query, _ := strings.Cut(target, "?")
	segments := strings.SplitN(path, "/", 4)
	var escaped, name string
	if len(segments) > 2 && segments[1] != "auth" {
		escaped, segments[2] = segments[2], "*"
		name, _ = url.PathUnescape(escaped) // empty after an error
		if segments[1] != "bindings" && (name == "" || len(name) > block.MaxNameLen || strings.ContainsAny(name, "\r\n") || !utf8.ValidString(name)) {
			return response{}, failure(invalidField, "a name must be percent-encoded text of 1 to %d bytes on one line", block.MaxNameLen)
		}
	}
	switch r.method + " " + strings.Join(segments, "/") {
	case "GET /queues/*":
		return r.declareQueue(cluster.QueueSpec{Name: name, Passive: true})
	case "PUT /queues/*":
		s := cluster.QueueSpec{Name: name, Durable: true}
		if err := r.decode(map[string]any{"durable": &s.Durable, "exclusive": &s.Exclusive, "auto_delete": &s.AutoDelete, "arguments": &s.Arguments}); err != nil {
			return response{}, err
		}
		return r.declareQueue(s)
	case "DELETE /queues/*":
		return counted(r.Cluster.DeleteQueue(name, false, false))
	case "DELETE /queues/*/messages":
		return counted(r.Cluster.PurgeQueue(name))
	case "PUT /exchanges/*":
		s := cluster.ExchangeSpec{Name: name, Type: "direct", Durable: true}
		if err := r.decode(map[string]any{"type": &s.Type, "durable": &s.Durable, "auto_delete": &s.AutoDelete, "internal": &s.Internal, "arguments": &s.Arguments}); err != nil {
			return response{}, err
		}
		return noContent, r.Cluster.DeclareExchange(s)
	case "DELETE /exchanges/*":
		return noContent, r.Cluster.DeleteExchange(name, false)
	case "POST /bindings":
		err := r.bind()
		if e := translate(err); e != nil && e.Condition == notFound { // the path exists, so the body is at fault
			err = failure(invalidField, "%s", e.Description)
		}
		return noContent, err
	case "GET /bindings":
		return r.bindings(query)
	case "DELETE /bindings/*":
		return r.bindings(strings.NewReplacer(";", "&", "+", "%2B", "&", "%26").Replace(escaped))
	case "PUT /auth/tokens":
		return noContent, r.renewToken()
	}
	return response{}, failure(invalidField, "unknown request %.20s %.200s", r.method, path)
}

func counted(messages int, err error) (response, error) {
	return response{http.StatusOK, appendObject(nil, "message_count", messages)}, err
}

func (r request) declareQueue(s cluster.QueueSpec) (response, error) {
	status := http.StatusOK
	_, missing := r.Cluster.LocateQueue(s.Name)
	if missing != nil && !s.Passive {
		status = http.StatusCreated
	}
	info, err := r.DeclareQueue(s)
	if e := translate(err); e != nil && e.Condition == notFound && missing != nil {
		return response{}, failure(notFound, "queue '%s' in vhost '%s' not found", s.Name, r.VHost)
	} else if err != nil {
		return response{}, err
	}
	q, err := r.Cluster.LocateQueue(s.Name)
	if strings.HasPrefix(s.Name, frontend.ReplyQueue) {
		q.Queue = &meta.Queue{Type: "rabbit_volatile_queue", AutoDelete: true}
	} else if err != nil {
		return response{}, err
	}
	arguments, _ := wire.ParseTable(q.Arguments) // validated before they were stored
	if !upgrade.AMQP10Arguments.In(r.Cluster.State()) {
		arguments = arguments.Set("x-queue-type", wire.String(q.Type))
	}
	// An exclusive queue does not record the flag durable. Clients expect back what they have asked
	// for, which by default is true.
	pairs := []any{"name", s.Name, "vhost", r.VHost, "type", q.Type, "durable", q.Durable || q.Exclusive && (s.Durable || s.Passive),
		"auto_delete", q.AutoDelete, "exclusive", q.Exclusive, "arguments", arguments.Encode(), "replicas", q.MemberNames,
		"message_count", info.Messages, "consumer_count", uint32(info.Consumers)}
	if status == http.StatusCreated { // a new group may still be electing
		q.LeaderName = cmp.Or(q.LeaderName, q.PreferredName)
	}
	if q.LeaderName != "" {
		pairs = append(pairs, "leader", q.LeaderName)
	}
	return response{status, appendObject(nil, pairs...)}, nil
}

func (r request) bind() error {
	var s cluster.BindingSpec
	var exchange string
	switch err := r.decode(map[string]any{"source": &s.Source, "destination_queue": &s.Destination, "destination_exchange": &exchange,
		"binding_key": &s.RoutingKey, "arguments": &s.Arguments}); {
	case err != nil:
		return err
	case (s.Destination == "") == (exchange == ""):
		return failure(invalidField, "a binding needs either destination_queue or destination_exchange")
	case exchange == "":
		return r.Cluster.BindQueue(s)
	}
	s.Destination = exchange
	return r.Cluster.BindExchange(s)
}

// bindings lists the bindings with the ends and the key of a query, or deletes the one whose
// arguments have the digest args.
func (r request) bindings(query string) (response, error) {
	v, err := url.ParseQuery(query)
	if err != nil || v.Has("dstq") == v.Has("dste") {
		return response{}, failure(invalidField, "a binding is named by src, key, and either dstq or dste")
	}
	kind, short, long, unbind := meta.ToQueue, "dstq", "destination_queue", r.Cluster.UnbindQueue
	if v.Has("dste") {
		kind, short, long, unbind = meta.ToExchange, "dste", "destination_exchange", r.Cluster.UnbindExchange
	}
	s := cluster.BindingSpec{Source: v.Get("src"), Destination: v.Get(short), RoutingKey: v.Get("key")}
	all, err := r.Cluster.BindingArguments(kind, s)
	if r.method == http.MethodDelete {
		if i := slices.IndexFunc(all, func(args []byte) bool { return digest(args) == v.Get("args") }); i >= 0 {
			s.Arguments, _ = wire.ParseTable(all[i]) // validated before they were stored
			err = unbind(s)
		}
		return noContent, err
	}
	b, start := wire10.Begin(nil)
	for _, args := range all {
		location := fmt.Sprintf("/bindings/src=%s;%s=%s;key=%s;args=%s",
			url.PathEscape(s.Source), short, url.PathEscape(s.Destination), url.PathEscape(s.RoutingKey), digest(args))
		b = appendObject(b, "source", s.Source, long, s.Destination, "binding_key", s.RoutingKey, "arguments", args, "location", location)
	}
	return response{http.StatusOK, wire10.EndList(b, start)}, err
}

// digest names the arguments of a binding. It is empty for none.
func digest(arguments []byte) string {
	if len(arguments) == 0 {
		return ""
	}
	sum := sha256.Sum256(wire.Canonical(arguments))
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// renewToken logs in again with a new secret. A refusal ends the connection. As in 0-9-1, the
// secret is not looked at unless it can change the rights.
func (r request) renewToken() error {
	defer r.RunOnReader(r.reviewTargets, true)
	if !r.Renewable() {
		return nil
	}
	err := r.Renew(r.body.Bytes())
	if err != nil && !errors.Is(err, auth.ErrLoginDelayed) {
		err = failure(unauthorized, "the new token is refused: %v", err)
		r.End(err)
	}
	return err
}
