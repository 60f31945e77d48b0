package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var exampleTopology = filepath.Join(goldenDir, "../../../../examples/topology")

func TestDefinitionsCheck(t *testing.T) {
	t.Parallel()
	const theirs = "queues: [{name: q}]\nbindings: [{source: payments, destination: q, destination_type: queue}]"
	for _, c := range []struct {
		stdin string
		args  []string
		code  int
		want  string
	}{
		{"", []string{exampleTopology}, 0, "is valid: 13 objects, 4 routes verified\n"},
		{"", []string{exampleTopology, "--output", "json"}, 0, `"verified_routes": 4`},
		{"queues:\n- nmae: q", []string{"-"}, client.ExitData, "standard input:2:3: queues[0].nmae: no field of queues here, did you mean name?"},
		{theirs, []string{"-"}, client.ExitData, "--external"},
		{theirs, []string{"-", "--external", "payments"}, 0, "is valid"},
		{"", []string{t.TempDir()}, client.ExitNoInput, "has no file that ends in"},
	} {
		r := runWith(c.stdin, append([]string{"definitions", "check", "--context", "none"}, c.args...)...)
		if r.code != c.code || !strings.Contains(r.out+r.errs, c.want) {
			t.Errorf("%v: exit code %d, %s%s, want %d and %q", c.args, r.code, r.out, r.errs, c.code, c.want)
		}
	}
	if r := try("definitions", "schema"); !json.Valid([]byte(r.out)) || !bytes.Equal([]byte(r.out), definitions.Schema()) {
		t.Errorf("schema: %.200s%s", r.out, r.errs)
	}
}

func TestDefinitionsFromADirectory(t *testing.T) {
	n := startNode(t)
	n.must(t, "vhosts", "create", "from-files")
	defer n.must(t, "vhosts", "delete", "from-files", "--yes") // others use the cluster, too
	if out := n.must(t, "definitions", "apply", exampleTopology, "--vhost", "from-files"); !strings.Contains(out, "13 created") {
		t.Errorf("apply: %s", out)
	}
	n.must(t, "definitions", "diff", exampleTopology, "--vhost", "from-files", "--prune")
	if r := runWith("queues: [{name: 010}]", n.here([]string{"definitions", "import", "-", "--vhost", "from-files"})...); !strings.Contains(r.out, "+ queue 010 ") {
		t.Errorf("import: exit code %d, %s%s", r.code, r.out, r.errs)
	}
}

// olderDefinitions answers as a node does that knows only JSON, and not the field files.
type olderDefinitions struct {
	adminv1.UnimplementedDefinitionServiceServer
}

func (olderDefinitions) DiffDefinitions(ctx context.Context, r *adminv1.DiffDefinitionsRequest) (*adminv1.DiffDefinitionsResponse, error) {
	if _, err := definitions.Parse(ctx, r.GetDefinitions(), "definitions"); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return &adminv1.DiffDefinitionsResponse{}, nil
}

func TestDefinitionsAtAnOlderNode(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	adminv1.RegisterDefinitionServiceServer(server, olderDefinitions{})
	go func() { _ = server.Serve(l) }() // it ends with Stop
	defer server.Stop()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "only.json"), []byte(`{"vhosts": []}`), 0o600); err != nil {
		t.Fatal(err)
	}
	diff := func(path string) result { return try("definitions", "diff", path, "--address", l.Addr().String()) }
	if r := diff(dir); r.code != 0 {
		t.Errorf("one JSON file: exit code %d, %s", r.code, r.errs)
	}
	if r := diff(exampleTopology); r.code != client.ExitFailure || !strings.Contains(r.errs, "the node is too old") {
		t.Errorf("YAML: exit code %d, %s", r.code, r.errs)
	}
}
