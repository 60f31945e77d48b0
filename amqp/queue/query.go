package queue

import (
	"errors"

	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// Querier carries every call to a queue's leader that Handle has no method for.
type Querier interface {
	// Query waits for the leader. A query may be repeated after a change of leader. c is nil except
	// for QueryPending. Errors: ErrGone, ErrUnavailable and those of the log.
	Query(c *Consumer, r Query) (Answer, error)
}

// QueryKind selects what a Query does. The comments name its fields and, after the arrow, those of
// the answer. Nodes exchange these numbers and the names of the fields. A new kind adds no
// field: it puts protobuf messages in Request and Response, see forms in package peer.
type QueryKind uint8

const (
	// QueryPending asks whether messages are available that a consumer has not been offered yet ->
	// More. The answer follows all earlier deliveries. Streams know it too.
	QueryPending QueryKind = iota
	// QueryBrowse is Peek: From, Limit -> Messages, More.
	QueryBrowse
	// QueryAnnotate attaches annotations to unsettled deliveries: Range, Annotations -> Full.
	QueryAnnotate
	// QueryService is for Options.Service: Request -> Response.
	QueryService
	// QueryHeld asks which messages are still in the queue: Offsets -> Offsets. The removal of the
	// others is durable.
	QueryHeld
	// QueryRoom asks for room: Room -> Granted.
	QueryRoom QueryKind = 16
	// QueryLarge asks whether the queue holds a large message (large.go) -> More.
	QueryLarge QueryKind = 15
	// QueryStream is stream.Ask: Request -> Response.
	QueryStream QueryKind = 17
	// QueryRecount repeats requeues (recount.go): Request -> Response.
	QueryRecount QueryKind = 20
	// QueryReplace reserves or removes waiting messages (replace.go): Request -> Response.
	QueryReplace QueryKind = 21
	// QueryChange is QueryService for the changes of an MQTT store: Request -> Response.
	QueryChange QueryKind = 22
)

// Query is the argument of Querier.Query.
type Query struct {
	Kind        QueryKind
	Room        RoomRequest
	From        PeekFrom
	Limit       int
	Range       Range
	Annotations []byte // an encoded map of AMQP 1.0
	Offsets     []uint64
	Request     any
}

// Answer is the result of Querier.Query.
type Answer struct {
	Granted  int
	Messages []Peeked
	More     bool
	Full     bool // MaxAnnotations or MaxQueueAnnotations is reached
	Offsets  []uint64
	Response any
}

// Ask is Querier.Query for any handle. One without an engine behind it is unavailable.
func Ask(h Handle, c *Consumer, r Query) (Answer, error) {
	if q, ok := h.(Querier); ok {
		return q.Query(c, r)
	}
	return Answer{}, ErrUnavailable
}

// Query implements Querier.
func (q *Queue) Query(c *Consumer, r Query) (a Answer, err error) {
	switch r.Kind {
	case QueryRoom:
		return q.room.ask(r.Room)
	case QueryLarge:
		q.call(func() { a.More = q.pager.large > 0 })
		return a, nil
	case QueryAnnotate:
		return q.annotator.query(r)
	case QueryService, QueryChange, QueryHeld:
		return q.queryCommitted(r)
	case QueryRecount:
		return q.queryRecount(r.Request.(*enginev1.RecountRequest))
	case QueryReplace:
		return q.replacements.query(r.Request.(*enginev1.ReplaceRequest))
	}
	var durable chan struct{} // closed when the log has the withheld messages, and the acknowledgements that block groups
	answer := func() {
		switch cs := &q.consumers; {
		case q.life.ended():
			err = q.life.refusal()
		case r.Kind == QueryPending && q.may(expectConsumers):
			q.afterBatch()
			a.More = q.backlog.readyN > 0 && !q.throttle.exhausted() &&
				(!q.withholds() || q.backlog.deliverable()) &&
				(cs.active == nil || cs.active == c && !cs.outranked)
			if c != nil && c.restraint != unrestrained {
				a.More = false
			}
			waits := q.backlog.withheld > 0
			if q.groups != nil && c != nil && c.waiting && !q.stalled { // the ready messages are not for c
				a.More, waits = false, waits || q.groups.awaitsAcks()
			}
			if waits && !a.More && durable == nil {
				durable = make(chan struct{})
				q.log.after(func(error) { close(durable) })
			}
		}
	}
	if q.ask(true, answer); durable != nil {
		<-durable
		q.ask(true, answer)
	}
	if err != nil || r.Kind != QueryBrowse {
		return a, err
	}
	list, next, err := q.Peek(r.From, r.Limit)
	if errors.Is(err, ErrGone) { // the queue may only have moved
		q.call(func() { err = q.life.refusal() })
	}
	return Answer{Messages: list, More: next != nil}, err
}
