package migrate

import (
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

func TestTheNextJobReportsADangerThatHasNotPassed(t *testing.T) {
	t.Parallel()
	s, sp := &Service{broker: openBroker(t)}, &spec{ID: ownPrefix + "1", Phase: running}
	if err := s.commit(t.Context(), sp.update()); err != nil {
		t.Fatal(err)
	}
	killed, passed, remains := s.newRunner(sp), lostBacklog(name{"/", "a"}), lostBacklog(name{"/", "b"})
	killed.losses.add(passed, false)
	killed.losses.add(remains, false)
	killed.losses.avert(passed)
	killed.save(t.Context())
	next := s.newRunner(sp)
	next.load()
	next.losses.avert(remains) // the queue was declared again, and emptied
	for r, want := range map[*runner][]string{killed: nil, next: {remains}} {
		r.surveys = [2]*survey{{}, {}}
		if got := r.describe().GetWarnings(); !slices.Equal(got, want) {
			t.Errorf("warnings %q, want %q", got, want)
		}
	}
}

func TestMessagesThatAreReadOnce(t *testing.T) {
	t.Parallel()
	void := wire.Value{Kind: wire.KindVoid}
	for i, c := range []struct {
		header               wire.Field
		only091, convertible bool
	}{
		{wire.Field{Name: "a", Value: void}, false, true},
		{wire.Field{Name: "a", Value: wire.Value{Kind: wire.KindTable}}, true, true},
		{wire.Field{Name: "x-a", Value: wire.ArrayValue(void)}, true, false},
		{wire.Field{Name: "a", Value: wire.ArrayValue(wire.Value{Kind: wire.KindDecimal})}, true, false},
	} {
		m := link.Message{Properties: (&wire.Properties{Headers: wire.Table{c.header}}).Append(nil)}
		if only091, convertible := examine(&m); only091 != c.only091 || convertible != c.convertible {
			t.Errorf("case %d: only 0-9-1 %t, convertible %t", i, only091, convertible)
		}
	}
}

func TestMessageBeyondHalfOfItsLimitDoesNotWait(t *testing.T) {
	t.Parallel()
	tr := &transfer{origin: &queueInfo{deliveryLimit: 20}}
	for _, c := range []struct {
		failures uint32
		waits    bool
	}{{10, true}, {11, false}, {10, false}} {
		if tr.hold(link.Message{Failures: c.failures}); tr.due.IsZero() == c.waits {
			t.Errorf("after a message with %d failures, the batch is due at %v", c.failures, tr.due)
		}
	}
}

func TestFinishOutwaitsTheStatisticsOfAStreamThatWasNotChosen(t *testing.T) {
	t.Parallel()
	remote, err := scripted(t, map[string]string{"queues": `[{"vhost":"other","name":"s","type":"stream","messages":0}]`}).survey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r := new(Service).newRunner(&spec{Phase: finishing, VHosts: []string{"/"}})
	r.surveys, r.quietSince = [2]*survey{there: remote, here: {}}, time.Now()
	r.match()
	for quiet, want := range map[time.Duration]bool{10 * time.Second: false, 20 * time.Second: true} {
		if r.surveyed = r.quietSince.Add(quiet); r.quiet() != want {
			t.Errorf("after %v: quiet is %t, obstacles %q", quiet, !want, r.obstacles())
		}
	}
}

func TestPropertiesFromMQTTArePublishable(t *testing.T) {
	t.Parallel()
	headers := wire.Table{}.Set("BCC", wire.String("a")).Set("CC", wire.ArrayValue(wire.String("b")))
	m := link.Message{Properties: (&wire.Properties{Expiration: "4294967295000", Headers: headers}).Append(nil)}
	err := (&forwarder{from: there, destination: new(queueInfo)}).address(&m)
	p := propertiesOf(m.Properties)
	if err != nil || p.Expiration != "315360000000" || p.Headers[0].Name != "x-migration-BCC" || p.Headers[1].Name != "CC" {
		t.Errorf("got %+v, %v", p, err)
	}
}
