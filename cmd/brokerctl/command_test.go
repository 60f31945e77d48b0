package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
)

// try runs a command line that needs no node.
func try(args ...string) result {
	var out, errs bytes.Buffer
	code := run(context.Background(), append([]string{"brokerctl"}, args...), strings.NewReader(""), &out, &errs)
	return result{out.String(), errs.String(), code}
}

// TestMistakes shows that a wrong command line is refused before anything is done, with what to do
// instead.
func TestMistakes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"queus list", ctl.ExitUsage, `no command "queus"; did you mean queues?`},
		{"queues lst", ctl.ExitUsage, `no command "lst"; did you mean list?`},
		{"queues move orders node1 more", ctl.ExitUsage, "takes a name and a node, but got \"more\" as well"},
		{"queues list more", ctl.ExitUsage, `takes no arguments, but got "more"`},
		{"queues list --output xml", ctl.ExitUsage, `output "xml" must be table, json, yaml or csv`},
		{"queues list --timeout soon", ctl.ExitUsage, "neither a number of seconds nor a duration"},
		{"queues list --address a --data-dir b", ctl.ExitUsage, "--address and --data-dir are both given"},
		{"queues list --address :1", ctl.ExitUsage, `address ":1" is not host:port`},
		{"queues list --address broker --user u", ctl.ExitUsage, "would go to broker:8672 unencrypted"},
		{"queues list --address 127.0.0.1 --user u", ctl.ExitUsage, "set BROKERCTL_PASSWORD or name a file with --password-file"},
		{"queues list --address 127.0.0.1 --user u --password-file DIR/none", client.ExitNoInput, "no such file"},
		{"queues list --tls-cert x", client.ExitUnavailable, "there is no node with the socket DIR/admin.sock"},
		{"queues list --context nowhere", client.ExitConfig, `there is no context "nowhere"`},
		{"queues list", client.ExitUnavailable, "there is no node with the socket DIR/admin.sock: start brokerd"},
		{"queues list --address 127.0.0.1:1", client.ExitUnavailable, "cannot reach 127.0.0.1:1: dial tcp 127.0.0.1:1: connect: connection refused"},
		{"-q list_queues -n rabbit@host", client.ExitUnavailable, "there is no node"},
		{"completion tcsh", ctl.ExitUsage, "bash, zsh, fish or powershell"},
		{"completion", ctl.ExitUsage, "name one shell"},
		{"config use nowhere", client.ExitConfig, `there is no context "nowhere"`},
		{"config show", client.ExitNotThere, "there is no current context"},
		{"config set Prod --address a", ctl.ExitUsage, `cannot be called "Prod"`},
		{"config set prod --address a --data-dir b", ctl.ExitUsage, "both given"},
		{"config delete prod --yes", client.ExitNotThere, `there is no context "prod"`},
	} {
		args := strings.Fields(strings.ReplaceAll(c.args, "DIR", dir))
		args = append(args, "--config", filepath.Join(dir, "config.yaml"))
		if !slices.Contains(args, "--address") && !strings.HasPrefix(c.args, "config") && !strings.HasPrefix(c.args, "completion") {
			args = append(args, "--data-dir", dir)
		}
		if strings.HasPrefix(c.args, "completion") {
			args = args[:len(args)-2]
		}
		r := try(args...)
		if want := strings.ReplaceAll(c.want, "DIR", dir); r.code != c.code || !strings.Contains(r.errs, want) || strings.Count(r.errs, "\n") != 1 || r.out != "" {
			t.Errorf("%s: exit code %d, %q, %q, want %d and one line with %q", c.args, r.code, r.errs, r.out, c.code, want)
		}
	}
}

// TestHelpBehindFlags asks for help as one does who has just typed the flags.
func TestHelpBehindFlags(t *testing.T) {
	t.Parallel()
	want := try("help", "queues", "list")
	if r := try("--data-dir", t.TempDir(), "-q", "help", "queues", "list"); r != want || r.code != 0 {
		t.Errorf("exit code %d, %q, %q", r.code, r.errs, r.out)
	}
}

// TestContexts shows what a command connects to.
func TestContexts(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("BROKERCTL_CONFIG", filepath.Join(dir, "brokerctl", "config.yaml"))
	t.Setenv("BROKERCTL_PASSWORD", "sesame")
	if r := try("config", "set", "prod", "--address", "127.0.0.1:1,127.0.0.1:2", "--user", "admin", "--store-password", "--vhost", "shop"); r.code != 0 {
		t.Fatal(r.errs)
	}
	if r := try("config", "set", "local", "--data-dir", dir); r.code != 0 {
		t.Fatal(r.errs)
	}
	if r := try("config", "show"); !strings.Contains(r.out, "password:             ********") || strings.Contains(r.out, "sesame") {
		t.Errorf("show: %s", r.out)
	}
	info, err := os.Stat(os.Getenv("BROKERCTL_CONFIG"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode: %v, %v", info, err)
	}
	t.Setenv("BROKERCTL_PASSWORD", "")
	_ = os.Unsetenv("BROKERCTL_PASSWORD")
	for _, c := range []struct {
		name        string
		args        []string
		environment map[string]string
		want        client.Target
		vhost       string
	}{
		{"current context", nil, nil, client.Target{Addresses: []string{"127.0.0.1:1", "127.0.0.1:2"}, User: "admin", Password: "sesame"}, "shop"},
		{"other context", []string{"--context", "local"}, nil, client.Target{DataDir: dir}, "/"},
		{"context of the environment", nil, map[string]string{"BROKERCTL_CONTEXT": "local"}, client.Target{DataDir: dir}, "/"},
		{"environment over context", nil, map[string]string{"BROKERCTL_DATA_DIR": "e"}, client.Target{DataDir: "e", User: "admin"}, "shop"},
		{"flag over environment", []string{"--data-dir", "f", "-p", "x"}, map[string]string{"BROKERCTL_ADDRESS": "e", "BROKERCTL_VHOST": "y"},
			client.Target{DataDir: "f", User: "admin"}, "x"},
		{"user of the environment", []string{"--address", "[::1]"}, map[string]string{"BROKERCTL_USER": "e", "BROKERCTL_PASSWORD": "p"},
			client.Target{Addresses: []string{"[::1]:8672"}, User: "e", Password: "p"}, "shop"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for name, value := range c.environment {
				t.Setenv(name, value)
			}
			a := &ctl.App{}
			cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error {
				got, err := a.Target(cmd)
				if err != nil || got.String() != c.want.String() || got.User != c.want.User || got.Password != c.want.Password || a.VHost != c.vhost {
					t.Errorf("%+v in %s, %v, want %+v in %s", got, a.VHost, err, c.want, c.vhost)
				}
				return nil
			}}
			a.GlobalFlags(cmd.Flags())
			cmd.SetArgs(append([]string{}, c.args...))
			if err := cmd.Execute(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestImportReplaces imports definitions where nobody can be asked: what they replace is told. Only
// what deletes needs --yes.
func TestImportReplaces(t *testing.T) {
	n := startNode(t)
	n.must(t, "policies", "set", "cap", ".*", `{"max-length":10}`)
	file := filepath.Join(t.TempDir(), "definitions.json")
	n.must(t, "definitions", "export", file)
	n.must(t, "policies", "set", "cap", ".*", `{"max-length":20}`)
	n.must(t, "queues", "declare", "extra", "--durable")
	if r := runWith("", n.here([]string{"definitions", "import", file})...); r.code != 0 || !strings.Contains(r.out, "cap") || !strings.Contains(r.out, "1 changed") {
		t.Errorf("import: exit code %d, %s%s", r.code, r.out, r.errs)
	}
	if r := runWith("", n.here([]string{"definitions", "apply", file, "--prune"})...); r.code != ctl.ExitUsage || !strings.Contains(r.errs, "deletes 1 objects") {
		t.Errorf("apply --prune: exit code %d, %s%s", r.code, r.out, r.errs)
	}
	n.must(t, "queues", "delete", "extra", "--yes") // others use the cluster, too
	n.must(t, "policies", "delete", "cap", "--yes")
}
