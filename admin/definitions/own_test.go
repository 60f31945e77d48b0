package definitions

import (
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TestOwnVHost exports a vhost with its properties and limits, and gives them to another one by an
// import.
func TestOwnVHost(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for _, v := range []meta.VHost{{Name: "shop", Description: "what we sell", Tags: []string{"eu"}, DefaultQueueType: "quorum"}, {Name: "copy", Tracing: true}} {
		if _, err := b.Admin().PutVHost(t.Context(), v); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := b.Admin().PutParameter(t.Context(), meta.Parameter{VHost: "shop", Component: "vhost-limits", Name: "limits", Value: []byte(`{"max-queues":7}`)}); err != nil {
		t.Fatal(err)
	}
	file := export(b, "shop")
	for _, want := range []string{`"metadata":{"description":"what we sell","tags":["eu"],"default_queue_type":"quorum"}`, `"description":"what we sell"`, `"limits":{"max-queues":7}`} {
		if !strings.Contains(string(file), "\n"+want) {
			t.Errorf("no %s in\n%s", want, file)
		}
	}
	into := func(file string) {
		t.Helper()
		d, err := mustParse(t, []byte(file), "f").In("copy")
		if err != nil {
			t.Fatal(err)
		}
		mustApply(t, b, d, ApplyOptions{Prune: true})
		wantNoDiff(t, b, d)
	}
	into(string(file))
	v := b.State().VHost("copy")
	if v.Description != "what we sell" || !slices.Equal(v.Tags, []string{"eu"}) || v.DefaultQueueType != "quorum" || !v.Tracing {
		t.Errorf("imported: %+v", v)
	}
	if p := b.State().Parameter("copy", "vhost-limits", "limits"); p == nil {
		t.Error("the limits are lost")
	}
	into(`{"description": "new", "limits": {"max-queues": 8}, "queues": [{"name": "q"}]}`)
	if v := b.State().VHost("copy"); v.Description != "new" || v.DefaultQueueType != "quorum" {
		t.Errorf("described anew: %+v", v)
	}
	if p := b.State().Parameter("copy", "vhost-limits", "limits"); p == nil || string(p.Value) != `{"max-queues":8}` {
		t.Errorf("limits: %v", p)
	}
}
