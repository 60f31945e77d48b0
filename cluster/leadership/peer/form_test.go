package peer

import (
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	_ "github.com/brokerd/brokerd/cluster/mqttstore" // registers its requests
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// listFields writes a line for each field of v that is set.
func listFields(w io.Writer, path string, v reflect.Value) {
	switch k := v.Kind(); {
	case v.IsZero():
	case k == reflect.Pointer || k == reflect.Interface:
		listFields(w, path, v.Elem())
	case k == reflect.Slice:
		listFields(w, path+"[]", v.Index(0))
	case k == reflect.Struct:
		for i := range v.NumField() {
			listFields(w, path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	default:
		fmt.Fprintf(w, "%s = %#v\n", path, v)
	}
}

// The files hold what nodes of metadata version 15 send, with every field set. They are never
// written again: a field that no longer arrives breaks a rolling upgrade.
func TestRecordedCalls(t *testing.T) {
	t.Parallel()
	read := func(name string) []byte {
		b, err := os.ReadFile("testdata/" + name)
		testmust.Succeed(t, err)
		return b
	}
	var got strings.Builder
	for prefix, f := range map[string]form{"query": formOf(queue.QueryService), "stream": formOf(queue.QueryStream)} {
		request, answer := read(prefix+"-request.gob"), read(prefix+"-answer.gob")
		for _, by := range []string{"recorded", "encoded"} {
			var q queue.Query
			var a queue.Answer
			testmust.Succeed(t, decodeBody(request, &q, &q.Request, f.request))
			testmust.Succeed(t, decodeBody(answer, &a, &a.Response, f.response))
			listFields(&got, by+" "+prefix+"-request", reflect.ValueOf(q))
			listFields(&got, by+" "+prefix+"-answer", reflect.ValueOf(a))
			request, _ = f.encode(q, q.Request) // an error fails the decoding
			answer, _ = f.encode(a, a.Response)
		}
	}
	reading := read("reading.gob")
	for _, by := range []string{"recorded", "encoded"} {
		r, err := decodeReading(reading)
		testmust.Succeed(t, err)
		listFields(&got, by+" reading", reflect.ValueOf(r))
		reading = encodeReading(r)
	}
	for line := range strings.Lines(string(read("fields.txt"))) {
		if !strings.Contains(got.String(), "recorded "+line) || !strings.Contains(got.String(), "encoded "+line) {
			t.Errorf("lost: %s", line)
		}
	}
}

func TestNumbersInCalls(t *testing.T) {
	t.Parallel()
	for want, list := range map[string]any{
		"[0 1 2 3 4 16]": []queue.QueryKind{queue.QueryPending, queue.QueryBrowse, queue.QueryAnnotate, queue.QueryService, queue.QueryHeld, queue.QueryRoom},
		"[0 1 2 3 4]":    []queue.PositionKind{queue.AtNext, queue.AtFirst, queue.AtLast, queue.AtOffset, queue.AtTime},
		"[0 1 2]":        []queue.Activity{queue.Up, queue.SingleActive, queue.Waiting},
		"[12 11]":        []peerv1.Method{formOf(queue.QueryRoom).method, formOf(queue.QueryStream).method},
		"[0 1 2 3 4 5 6 7 8 9 10 11]": []stream.Op{stream.OpStats, stream.OpResolve, stream.OpStoreOffset, stream.OpQueryOffset, stream.OpResetOffset,
			stream.OpDeleteOffset, stream.OpSequence, stream.OpList, stream.OpTrim, stream.OpRead, stream.OpRestore, stream.OpSteppedDown},
	} {
		if got := fmt.Sprintf("%d", list); got != want {
			t.Errorf("%T is %s, but older nodes use %s", list, got, want)
		}
	}
}

func TestNewCallsAreProtobuf(t *testing.T) {
	t.Parallel()
	message := reflect.TypeFor[proto.Message]()
	for _, f := range forms[2:] {
		if !reflect.PointerTo(f.request).Implements(message) || !reflect.PointerTo(f.response).Implements(message) {
			t.Errorf("%v would travel as gob", f.method)
		}
	}
	f, sent := form{request: reflect.TypeFor[peerv1.Status]()}, &peerv1.Status{Ready: 7}
	b, err := f.encode(nil, sent)
	testmust.Succeed(t, err)
	var got any
	testmust.Succeed(t, decodeBody(b, nil, &got, f.request))
	if string(b) != "\x08\x07" || !proto.Equal(got.(proto.Message), sent) {
		t.Errorf("%v became %x and then %v", sent, b, got)
	}
}
