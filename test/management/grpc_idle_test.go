package management

import (
	"strings"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// TestIdle: whoever brings along what does nothing here is told, at once and by Diagnose.
func TestIdle(t *testing.T) {
	t.Parallel()
	r := start(t)
	ctx := t.Context()
	shovel, err := adminv1.NewParameterServiceClient(r.local).PutParameter(ctx, &adminv1.PutParameterRequest{
		Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel", Name: "s",
			Value: `{"src-uri": "amqp://", "src-queue": "i", "dest-uri": "amqp://", "dest-queue": "o", "dest-properties": {}}`}})
	must(t, err)
	idle, err := adminv1.NewPolicyServiceClient(r.local).PutPolicy(ctx, &adminv1.PutPolicyRequest{
		Policy: &adminv1.Policy{Vhost: "/", Name: "f", Pattern: "^f", Definition: `{"stream-filter-size-bytes": 32}`}})
	must(t, err)
	limit, err := adminv1.NewPolicyServiceClient(r.local).PutPolicy(ctx, &adminv1.PutPolicyRequest{
		Policy: &adminv1.Policy{Vhost: "/", Name: "l", Pattern: "^l", Definition: `{"max-length": 5, "queue-mode": "lazy"}`}})
	must(t, err)
	if len(shovel.GetWarnings()) != 1 || len(idle.GetWarnings()) != 1 || len(limit.GetWarnings()) != 0 {
		t.Errorf("warnings: %q, %q and %q", shovel.GetWarnings(), idle.GetWarnings(), limit.GetWarnings())
	}
	found, err := adminv1.NewDiagnosticServiceClient(r.local).Diagnose(ctx, &adminv1.DiagnoseRequest{Checks: []string{"without_effect"}})
	must(t, err)
	var objects []string
	for _, f := range found.GetFindings() {
		objects = append(objects, f.GetObject())
	}
	if got := strings.Join(objects, " "); got != "f s" {
		t.Errorf("found %q, want f and s", got)
	}
	file := `{"queues": [{"name": "a", "vhost": "/"}, {"name": "b", "vhost": "none"}]}`
	done, err := adminv1.NewDefinitionServiceClient(r.local).ImportDefinitions(ctx,
		&adminv1.ImportDefinitionsRequest{Definitions: []byte(file), File: "f.json", SkipInvalid: true})
	must(t, err)
	if p := done.GetPlan(); p.GetCreates() != 1 || len(p.GetSkipped()) != 1 || !strings.Contains(p.GetSkipped()[0], `"none"`) {
		t.Errorf("imported: %v", p)
	}
}
