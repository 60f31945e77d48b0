package mqttstore

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// Between nodes a QueryService is gob, which sends and compiles the descriptions of all its types
// with each request. That costs far more than a small message. So the ops that publishers wait for
// travel as a QueryChange, which is protobuf, once all nodes know it.

// onlyChanges reports whether a QueryChange can carry ops.
func onlyChanges(ops []op) bool {
	return !slices.ContainsFunc(ops, func(o op) bool { return o.Kind != opRetain && o.Kind != opWrite })
}

// askService sends any ops to the store behind h.
func askService(h queue.Handle, ops []op) ([]result, error) {
	a, err := queue.Ask(h, nil, queue.Query{Kind: queue.QueryService, Request: ops})
	results, _ := a.Response.([]result)
	return results, err
}

// askChanges is askService for ops that pass onlyChanges.
func askChanges(h queue.Handle, ops []op) ([]result, error) {
	m := &enginev1.ChangeRequest{Changes: make([]*enginev1.Change, len(ops))}
	for i := range ops {
		m.Changes[i] = encodeChange(&ops[i])
	}
	a, err := queue.Ask(h, nil, queue.Query{Kind: queue.QueryChange, Request: m})
	response, _ := a.Response.(*enginev1.ChangeResponse)
	results := make([]result, len(response.GetRefusals()))
	for i, refusal := range response.GetRefusals() {
		results[i].Refusal = Refusal(refusal)
	}
	return results, err
}

// serveChanges answers askChanges.
func (e *Engine) serveChanges(m *enginev1.ChangeRequest) *enginev1.ChangeResponse {
	ops := make([]op, len(m.Changes))
	for i, c := range m.Changes {
		if c.Kind == nil {
			return &enginev1.ChangeResponse{} // which the caller reports as errUnknown
		}
		ops[i] = decodeChange(c)
	}
	response := &enginev1.ChangeResponse{Refusals: make([]string, len(ops))}
	for i, r := range e.serve(ops) {
		response.Refusals[i] = string(r.Refusal)
	}
	return response
}

func encodeChange(o *op) *enginev1.Change {
	if o.Kind == opRetain {
		return &enginev1.Change{Kind: &enginev1.Change_Retain{Retain: &enginev1.Retain{
			Topic: []byte(o.Topic), Record: o.Record, Client: o.By.Client, Connection: o.By.Connection,
			IfOwned: o.IfOwned, Waited: int64(o.Waited), Received: o.Received,
		}}}
	}
	w := &o.Write
	m := &enginev1.SessionWrite{Session: w.Session, Owner: w.Owner, Number: w.Number, State: w.State}
	for _, routed := range w.Messages {
		m.Messages = append(m.Messages, &enginev1.RoutedMessage{Record: routed.Record, Targets: routed.Targets})
	}
	return &enginev1.Change{Kind: &enginev1.Change_Write{Write: m}}
}

func decodeChange(c *enginev1.Change) op {
	if m := c.GetRetain(); m != nil {
		return op{
			Kind: opRetain, Topic: string(m.Topic), Record: m.Record, By: Author{m.Client, m.Connection},
			IfOwned: m.IfOwned, Waited: time.Duration(m.Waited), Received: m.Received,
		}
	}
	m := c.GetWrite()
	w := Write{Session: m.Session, Owner: m.Owner, Number: m.Number, State: m.State}
	for _, routed := range m.Messages {
		w.Messages = append(w.Messages, Message{routed.Record, routed.Targets})
	}
	return op{Kind: opWrite, Write: w}
}
