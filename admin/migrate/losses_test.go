package migrate

import (
	"slices"
	"testing"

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
