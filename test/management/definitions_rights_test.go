package management

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A file needs the rights that its steps would need one by one.
func TestRightsForAFile(t *testing.T) {
	t.Parallel()
	r := start(t)
	ctx := t.Context()
	clients := map[string]adminv1.DefinitionServiceClient{
		"team":     adminv1.NewDefinitionServiceClient(r.user("team", []string{"management"})),
		"maker":    adminv1.NewDefinitionServiceClient(r.user("maker", []string{"policymaker"}, "/")),
		"stranger": adminv1.NewDefinitionServiceClient(r.user("stranger", []string{"policymaker"})),
	}
	files := func(content string) []*adminv1.DefinitionFile {
		return []*adminv1.DefinitionFile{{Name: "f.yaml", Content: []byte(content)}}
	}
	const upstream = `parameters: [{component: federation-upstream, name: u, value: {uri: "amqp://u:secret@127.0.0.1:1"}}]`
	administer := func(vhost, content string) {
		_, err := adminv1.NewDefinitionServiceClient(r.local).ApplyDefinitions(ctx, &applyRequest{Vhost: vhost, Files: files(content)})
		must(t, err)
	}
	administer("", `
permissions: [{user: team, vhost: /, configure: ^team, write: ^team, read: ^team}]
topic_permissions: [{user: team, vhost: /, exchange: team.events, write: ".*", read: ^public}]`)
	administer("/", "queues: [{name: other}]\nexchanges: [{name: other, type: fanout}]\npolicies: [{name: p, pattern: x, definition: {max-length: 1}}]\n"+upstream)

	const events = "exchanges: [{name: team.events, type: topic}]\nqueues: [{name: team.q}]\n"
	const binding = "bindings: [{source: team.events, destination: team.q, destination_type: queue, routing_key: KEY}]"
	for _, c := range []struct {
		user, file string
		r          *applyRequest
		refusal    string
	}{
		{"stranger", "queues: []", &applyRequest{}, "access to vhost '/' refused"},
		{"team", "queues: [{name: team.a}, {name: theirs}]", &applyRequest{}, "configure access to queue 'theirs'"},
		{"team", "queues: [{name: team.a, arguments: {x-dead-letter-exchange: other}}]", &applyRequest{}, "write access to exchange 'other'"},
		{"team", "queues: [{name: other, arguments: {x-max-length: 1}}]", &applyRequest{Alter: true}, "configure access to queue 'other'"},
		{"team", "queues: [{name: other}]", &applyRequest{Owner: "team"}, "configure access to queue 'other'"},
		{"team", "queues: []", &applyRequest{Prune: true}, "configure access to queue 'other'"},
		{"team", "exchanges: []", &applyRequest{Prune: true}, "configure access to exchange 'other'"},
		{"team", events + strings.Replace(binding, "KEY", "private", 1), &applyRequest{}, "read access to topic 'private'"},
		{"team", events + "bindings: [{source: other, destination: team.q, destination_type: queue}]", &applyRequest{}, "read access to exchange 'other'"},
		{"team", "policies: [{name: p, pattern: y, definition: {max-length: 1}}]", &applyRequest{}, "needs the tag policymaker"},
		{"team", "policies: []", &applyRequest{Prune: true}, "needs the tag policymaker"},
		{"team", upstream, &applyRequest{}, "needs the tag policymaker"},
		{"maker", "limits: {max-queues: 1000}\nqueues: [{name: q}]", &applyRequest{}, "needs the tag administrator"},
		{"maker", "description: mine\nqueues: [{name: q}]", &applyRequest{}, "needs the tag administrator"},
		{"maker", "parameters: [{component: operator_policy, name: o, value: {pattern: x, definition: {max-length: 1}}}]", &applyRequest{}, "needs the tag administrator"},

		{"team", "queues: [{name: other}]\npolicies: [{name: p, pattern: x, definition: {max-length: 1}}]", &applyRequest{}, ""},
		{"team", events + strings.Replace(binding, "KEY", "public", 1), &applyRequest{Owner: "team"}, ""},
		{"team", "queues: [{name: team.q, arguments: {x-dead-letter-exchange: other}}]", &applyRequest{Alter: true}, "write access to exchange 'other'"},
		{"team", "queues: [{name: team.q, arguments: {x-max-length: 5}}]", &applyRequest{Owner: "team", Prune: true, Alter: true}, ""},
		{"maker", "policies: [{name: p, pattern: y, definition: {max-length: 1}}]", &applyRequest{}, ""},
	} {
		before := r.node.Broker().State()
		c.r.Vhost, c.r.Files = "/", files(c.file)
		_, ofDiff := clients[c.user].DiffDefinitions(ctx, &adminv1.DiffDefinitionsRequest{Vhost: "/", Files: c.r.Files, Prune: c.r.Prune, Owner: c.r.Owner, Alter: c.r.Alter})
		_, ofApply := clients[c.user].ApplyDefinitions(ctx, c.r)
		for _, err := range []error{ofDiff, ofApply} {
			refused := status.Code(err) == codes.PermissionDenied && strings.Contains(err.Error(), c.refusal)
			if (c.refusal == "" && err != nil) || (c.refusal != "" && !refused) {
				t.Errorf("%s with %s: got %v, want %q", c.user, c.file, err, c.refusal)
			}
		}
		if changed := r.node.Broker().State().Since(before, meta.ThroughExport); c.refusal != "" && len(changed.Put)+len(changed.Removed) > 0 {
			t.Errorf("%s with %s: a refused file has changed something", c.user, c.file)
		}
	}

	// The file cannot borrow another author's rights for a link.
	_, err := clients["maker"].ApplyDefinitions(ctx, &applyRequest{Vhost: "/", Files: files(
		`parameters: [{component: federation-upstream, name: own, brokerd_author: guest, value: {uri: "amqp://u:p@127.0.0.1:1"}}]`)})
	must(t, err)
	if author := r.node.Broker().State().Parameter("/", "federation-upstream", "own").Author; author.Name != "maker" || author.Administrator {
		t.Errorf("the link runs for %+v", author)
	}
	_, err = clients["maker"].ApplyDefinitions(ctx, &applyRequest{Files: files("users: [{name: boss, password: x, tags: [administrator]}]")})
	wantCode(t, err, codes.PermissionDenied)
	_, err = clients["maker"].DiffDefinitions(ctx, &adminv1.DiffDefinitionsRequest{Vhost: "/", Definitions: make([]byte, 17<<20)})
	wantCode(t, err, codes.InvalidArgument, "files")
}
