package stream

import (
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/queue"
	engine "github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster/auth"
)

// maxName bounds references and the names of consumers, in bytes.
const maxName = 255

func checkName(what, name string) error {
	if len(name) > maxName {
		return invalid("%s of %d bytes is longer than %d", what, len(name), maxName)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ws.PreconditionFailed, fmt.Sprintf(format, args...))
}

// request is a command of an open connection that gets a response.
type request struct {
	*conn
	key         ws.Key
	correlation uint32
}

// parse reads the fields of the request and returns the function that carries it out, or nil for an
// unknown command. The two steps keep a malformed request from having any effect.
func (r request) parse(f *ws.Frame) func() {
	switch r.key {
	case ws.DeclarePublisher:
		id, reference, stream := f.Uint8(), f.Text(), f.Text()
		return func() { r.respond(r.declarePublisher(id, reference, stream)) }
	case ws.DeletePublisher:
		id := f.Uint8()
		return func() { r.respond(r.deletePublisher(id)) }
	case ws.Subscribe:
		id, stream, start, credit, properties := f.Uint8(), f.Text(), f.Start(), f.Uint16(), f.Map()
		return func() {
			err := r.subscribe(id, stream, start, properties)
			if r.respond(err); err == nil {
				r.subscriptions[id].grant(credit) // no chunk precedes the response
			}
		}
	case ws.Unsubscribe:
		id := f.Uint8()
		return func() { r.respond(r.unsubscribe(id)) }
	case ws.QuerySequence:
		name, stream := f.Text(), f.Text()
		return func() {
			a, err := r.ask(stream, engine.Request{Op: engine.OpSequence, Name: name})
			r.respond(err, a.Offset)
		}
	case ws.QueryOffset:
		name, stream := f.Text(), f.Text()
		return func() { r.queryOffset(name, stream) }
	case ws.Stats:
		stream := f.Text()
		return func() { r.stats(stream) }
	case ws.CommandVersions:
		for range f.Count(6) {
			if key, _, most := ws.Key(f.Uint16()), f.Uint16(), f.Uint16(); key == ws.Deliver && most >= 2 {
				r.deliverVersion = 2
			}
		}
		return r.commandVersions
	}
	return r.parseTopology(f)
}

// respond sends the code for err, and the fields, which clients expect after any code.
func (r request) respond(err error, fields ...any) {
	code := codeOf(err)
	if _, plain := err.(ws.Code); err != nil && !plain && code != ws.NoStream {
		r.warn("stream command refused", err)
		r.Failed(err)
	}
	r.send(r.key|ws.Response, append([]any{r.correlation, code}, fields...)...)
}

// codeOf translates an error of the cluster or of a stream.
func codeOf(err error) ws.Code {
	if code, ok := errors.AsType[ws.Code](err); ok {
		return code
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		switch e.Code {
		case wire.NotFound:
			return ws.NoStream
		case wire.AccessRefused:
			return ws.AccessRefused
		case wire.InternalError:
			return ws.StreamUnavailable
		}
		return ws.PreconditionFailed
	}
	switch _, refused := errors.AsType[engine.Refusal](err); {
	case err == nil:
		return ws.OK
	case refused:
		return ws.PreconditionFailed
	case errors.Is(err, queue.ErrGone):
		return ws.NoStream
	}
	return ws.StreamUnavailable
}

// ask puts a question to the leader of a stream that the user may read.
func (c *conn) ask(stream string, question engine.Request) (engine.Response, error) {
	s, err := c.Cluster.OpenStream(stream, auth.Read)
	if err != nil {
		return engine.Response{}, err
	}
	return s.Call(question)
}

func (r request) stats(stream string) {
	a, err := r.ask(stream, engine.Request{Op: engine.OpResolve, From: queue.Position{Kind: queue.AtFirst}})
	if err != nil {
		r.respond(err, uint32(0))
		return
	}
	var first, last, end int64 = -1, -1, -1
	if s := a.Stats; a.Offset < s.Next {
		first, last, end = int64(a.Offset), int64(s.Last), int64(s.Next-1)
	}
	r.respond(nil, uint32(4), "first_chunk_id", first, "last_chunk_id", last, "committed_chunk_id", last, "committed_offset", end)
}

// maxVersion returns the highest version of a command that the server accepts.
func maxVersion(key ws.Key) uint16 {
	if key == ws.Publish {
		return 2
	}
	return 1
}

func (r request) commandVersions() {
	keys := []ws.Key{ws.DeclarePublisher, ws.Publish, ws.QuerySequence, ws.DeletePublisher, ws.Subscribe, ws.Credit, ws.StoreOffset,
		ws.QueryOffset, ws.Unsubscribe, ws.Create, ws.Delete, ws.Metadata, ws.Close, ws.Heartbeat, ws.Route, ws.Partitions, ws.Stats,
		ws.CreateSuperStream, ws.DeleteSuperStream}
	fields := []any{uint32(len(keys))}
	for _, key := range keys {
		fields = append(fields, key, uint16(1), maxVersion(key))
	}
	r.respond(nil, fields...)
}
