package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/frontend/link"
	_ "github.com/brokerd/brokerd/test/kit/testcheap"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

func openBroker(t *testing.T) *cluster.Broker {
	b, stop, err := testnode.OpenBroker(t.TempDir(), testlog.New(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return b
}

var errRefused = errors.New("refused")

// closingSink refuses one message until a time, as RabbitMQ does: it keeps the messages before that
// one, but confirms none.
type closingSink struct {
	link.Sink
	refuses uint64
	until   time.Time
	stored  []uint64
	outcome link.Confirm
}

func (s *closingSink) Publish(_ context.Context, batch []link.Message) error {
	s.outcome = link.Confirm{Count: len(batch)}
	for _, m := range batch {
		if m.Tag == s.refuses && time.Now().Before(s.until) {
			s.outcome.Err = errRefused
			break
		}
		s.stored = append(s.stored, m.Tag)
	}
	return nil
}

func (s *closingSink) Confirms(context.Context) ([]link.Confirm, error) {
	return []link.Confirm{s.outcome}, nil
}

// recordingConn refuses calls until a time, and then records them.
type recordingConn struct {
	link.Conn
	until time.Time
	calls []wire.Method
}

func (*recordingConn) Done() <-chan struct{} { return nil }

func (c *recordingConn) Call(_ context.Context, m wire.Method) (wire.Method, error) {
	if time.Now().Before(c.until) {
		return nil, errRefused
	}
	c.calls = append(c.calls, m)
	return nil, nil
}

// The destination refuses a stand-in for a minute, and the third message for another.
func TestRefusalsAreWaitedOutWithOneRepeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, sink := new(Service).newRunner(&spec{}), &closingSink{refuses: 3, until: time.Now().Add(2 * time.Minute)}
		c := &forwarder{pair: r.pair(name{"/", "q"}), from: there, destination: &queueInfo{}, sink: sink}
		conn := &recordingConn{until: time.Now().Add(time.Minute)}
		r.pool.slots.Store(c.connKey(here), newSlot(conn))
		r.remote.Store(&survey{queues: map[name]*queueInfo{{"/", "replies"}: {QueueDeclare: wire.QueueDeclare{Exclusive: true}}}})
		var batch []link.Message
		for tag := range uint64(4) {
			batch = append(batch, link.Message{Tag: tag + 1, Properties: (&wire.Properties{ReplyTo: "replies"}).Append(nil)})
		}
		tags, err := c.send(t.Context(), batch)
		if err != nil || !slices.Equal(tags, []uint64{1, 2, 3, 4}) || !slices.Equal(sink.stored, []uint64{1, 2, 1, 2, 3, 4}) || len(conn.calls) != 1 {
			t.Errorf("confirmed %v, stored %v, declared %v: %v", tags, sink.stored, conn.calls, err)
		}
	})
}

// failing returns a client of a management API that refuses everything, and expects no deletion.
func failing(t *testing.T, status int) *management {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			t.Errorf("%s is deleted after status %d", r.URL, status)
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(server.Close)
	return (&spec{From: server.URL}).management()
}

func TestFailedStartDoesNotGiveUpItsUser(t *testing.T) {
	t.Parallel()
	const id = ownPrefix + "1"
	s := &Service{broker: openBroker(t)}
	for status, inUse := range map[int]login{http.StatusBadGateway: {}, http.StatusBadRequest: {id, "password"}} {
		if err := s.prepare(t.Context(), &plan{spec: &spec{ID: id}}, failing(t, status), inUse); !refused(err, status) {
			t.Errorf("got %v, want status %d", err, status)
		}
	}
}

func TestAnotherClusterAtTheAddressIsNotSurveyed(t *testing.T) {
	t.Parallel()
	r := new(Service).newRunner(&spec{Phase: finishing, Cluster: "old"})
	err := r.survey(t.Context(), scripted(t, map[string]string{"global-parameters": `{"value":"new"}`}))
	if !strings.Contains(fmt.Sprint(err), "another cluster") {
		t.Errorf("got %v", err)
	}
}

func TestTransientBindingsAreCopiedAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	bound := &survey{
		queues:    map[name]*queueInfo{{"/", "q"}: {}},
		exchanges: map[name]*wire.ExchangeDeclare{{"/", "transient"}: {}, {"/", "durable"}: {Durable: true}},
		bindings:  []binding{{vhost: "/", source: "transient", destination: "q"}, {vhost: "/", source: "durable", destination: "q"}},
	}
	bound.queues[name{"/", "q"}].Durable = true
	r, conn := new(Service).newRunner(&spec{Phase: running, VHosts: []string{"/"}}), new(recordingConn)
	r.pool.slots.Store(connKey{side: there, vhost: "/"}, newSlot(conn))
	r.surveys = [2]*survey{bound, bound}
	r.mirror(t.Context())
	if r.survey(t.Context(), failing(t, http.StatusBadGateway)) == nil {
		t.Fatal("the survey has succeeded")
	}
	r.surveys[there] = &survey{queues: bound.queues, exchanges: bound.exchanges}
	if r.mirror(t.Context()); len(conn.calls) != 1 || conn.calls[0].(*wire.QueueBind).Exchange != "transient" {
		t.Errorf("declared %+v, want only the transient binding", conn.calls)
	}
}

func TestFailedProofStaysInTheStatus(t *testing.T) {
	t.Parallel()
	r := new(Service).newRunner(&spec{Phase: finishing})
	r.surveys, r.refuted = [2]*survey{{}, {}}, errRefused
	r.setFailure(t.Context(), nil)
	r.quiet()
	if got := r.describe().GetObstacles(); !slices.Equal(got, []string{"refused"}) {
		t.Errorf("obstacles %q", got)
	}
}
