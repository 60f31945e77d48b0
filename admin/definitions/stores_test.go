package definitions

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TestConvertedExchange checks that an export keeps the copies of an exchange, and that the file
// from before the conversion still fits.
func TestConvertedExchange(t *testing.T) {
	t.Parallel()
	b, other := startBroker(t), startBroker(t)
	file := mustParse(t, []byte(`{"exchanges": [{"name": "past", "vhost": "/", "type": "x-recent-history", "durable": true}]}`), "file")
	mustApply(t, b, file, ApplyOptions{})
	before := mustParse(t, export(b, ""), "before")
	access, err := b.Act(t.Context(), nil, "/")
	if err == nil {
		err = access.ConvertExchange(t.Context(), "past", meta.TypeQuorum)
	}
	if err != nil {
		t.Fatal(err)
	}
	wantNoDiff(t, b, before)
	mustApply(t, other, mustParse(t, export(b, ""), "after"), ApplyOptions{})
	if q := other.State().AnyQueue("/", "amq.history.past"); q.Group == 0 {
		t.Errorf("the imported store is %+v, want a replicated one", q)
	}
}
