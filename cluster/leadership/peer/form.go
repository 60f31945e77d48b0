package peer

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// form says how a kind of query travels between nodes.
type form struct {
	method peerv1.Method
	kind   queue.QueryKind
	// request and response are the types to which Query.Request and Answer.Response point. If they
	// are nil, the whole Query and Answer travel.
	request, response reflect.Type
}

// forms begins with the form of all kinds without a row. A new call takes a row with two messages
// of engine.proto, where buf finds breaking changes. The released ones are gob, which matches fields
// by name; TestRecordedCalls pins those.
var forms = []form{
	{method: peerv1.Method_METHOD_QUERY},
	{peerv1.Method_METHOD_STREAM, queue.QueryStream, reflect.TypeFor[stream.Request](), reflect.TypeFor[stream.Result]()},
	{peerv1.Method_METHOD_RECOUNT, queue.QueryRecount, reflect.TypeFor[enginev1.RecountRequest](), reflect.TypeFor[enginev1.RecountResponse]()},
	{peerv1.Method_METHOD_REPLACE, queue.QueryReplace, reflect.TypeFor[enginev1.ReplaceRequest](), reflect.TypeFor[enginev1.ReplaceResponse]()},
	{peerv1.Method_METHOD_CHANGE, queue.QueryChange, reflect.TypeFor[enginev1.ChangeRequest](), reflect.TypeFor[enginev1.ChangeResponse]()},
}

func formOf(k queue.QueryKind) form {
	return forms[max(0, slices.IndexFunc(forms, func(f form) bool { return f.kind == k }))]
}

func formOfMethod(m peerv1.Method) (form, bool) {
	i := slices.IndexFunc(forms, func(f form) bool { return f.method == m })
	return forms[max(0, i)], i >= 0
}

// encode encodes a Query or an Answer, or only its body.
func (f form) encode(whole, body any) ([]byte, error) {
	if f.request == nil {
		return marshal(whole)
	}
	return marshal(body)
}

// decodeBody reverses form.encode for a body of type t, which may be nil.
func decodeBody(b []byte, whole any, body *any, t reflect.Type) error {
	if t == nil {
		return unmarshal(b, whole)
	}
	*body = reflect.New(t).Interface()
	return unmarshal(b, *body)
}

func marshal(v any) ([]byte, error) {
	if m, ok := v.(proto.Message); ok {
		return proto.Marshal(m)
	}
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(v)
	return b.Bytes(), err
}

// unmarshal fails with a refusal, because asking again would not help.
func unmarshal(b []byte, v any) (err error) {
	if m, ok := v.(proto.Message); ok {
		err = proto.Unmarshal(b, m)
	} else {
		err = gob.NewDecoder(bytes.NewReader(b)).Decode(v)
	}
	if err != nil {
		return stream.Refusal(fmt.Sprintf("malformed %T from another node: %v", v, err))
	}
	return nil
}

// encodeReading returns no bytes only if r is nil.
func encodeReading(r *queue.Reading) (b []byte) {
	if r != nil {
		b, _ = marshal(r) // gob can encode all its fields
	}
	return b
}

func decodeReading(b []byte) (r *queue.Reading, err error) {
	if len(b) > 0 {
		err = unmarshal(b, &r)
	}
	return r, err
}
