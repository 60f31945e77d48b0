package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
)

func TestHelpBeginsWithDailyCommands(t *testing.T) {
	t.Parallel()
	if out := try("--help").out; !strings.HasPrefix(out, dailyHelp()) {
		t.Errorf("the help begins otherwise:\n%s", out)
	}
	for _, c := range dailyCommands {
		args := strings.Fields(c.line)
		cmd, rest, err := rootCommand("", false, args...).Find(args)
		if err != nil || cmd.HasSubCommands() || cmd.ParseFlags(rest) != nil {
			t.Errorf("%s is no command line (%v)", c.line, err)
		}
	}
}

func TestContextHasAbsolutePaths(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	file := filepath.Join(dir, "config.yaml")
	if r := try("config", "set", "a", "--config", file, "--data-dir", "data", "--tls-ca", "ca.pem", "--tls-cert", "", "--password-file", "-"); r.code != 0 {
		t.Fatal(r.errs)
	}
	config, err := client.LoadConfig(file)
	if err != nil {
		t.Fatal(err)
	}
	want := client.Context{DataDir: filepath.Join(dir, "data"), TLSCA: filepath.Join(dir, "ca.pem"), PasswordFile: "-"}
	if got := config.Contexts["a"]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// oddTopology has names and values that YAML would take for something else without quotes.
const oddTopology = `{"queues": [
  {"name": "no", "arguments": {"x-max-length": 10, "a": "1", "b": 1.5, "c": "true", "<<": [null, {}, ""], "d": " #x: \n\u2028é😀"}},
  {"name": "007"}, {"name": "null"}],
"policies": [{"name": "~", "pattern": "^$", "definition": {"max-length": 5, "overflow": "reject-publish"}}],
"bindings": [{"source": "amq.topic", "destination": "007", "destination_type": "queue", "routing_key": "*.#"}]}`

func TestKubectlHabits(t *testing.T) {
	t.Parallel()
	n := newNode(t, "node1")
	expect := func(stdin, line string, code int, errs string) string {
		t.Helper()
		r := runWith(stdin, n.here(strings.Fields(line))...)
		if r.code != code || !strings.Contains(r.errs, errs) || (errs == "" && r.errs != "") {
			t.Errorf("%s: exit code %d and %q, want %d and %q", line, r.code, r.errs, code, errs)
		}
		return r.out
	}
	n.must(t, "vhosts", "create", "shop")
	expect(oddTopology, "definitions apply -f - -p shop", 0, "")

	for queue, messages := range map[string]int{"007": 10, "null": 9} {
		for range messages {
			n.must(t, "queues", "publish", queue, "x", "-p", "shop")
		}
	}
	for _, by := range []string{"messages", "{.message_bytes}"} {
		if got := expect("", "queues list -A --columns name --no-headers --sort-by "+by, 0, ""); got != "no\nnull\n007\n" {
			t.Errorf("by %s: %q", by, got)
		}
	}
	expect("", "queues list --sort-by size", client.ExitUsage, `there is no column "size"`)
	expect("", "connections list -A -p shop", client.ExitUsage, "both given")
	expect("", "definitions apply -f a -f b", client.ExitUsage, "name a directory")
	expect("{}", "definitions diff --file missing --file -", 0, "")

	for _, scope := range []string{"", " -p shop"} {
		exported := n.must(t, strings.Fields("definitions export -o yaml"+scope)...)
		if !strings.Contains(exported, "\nqueues:\n  - name: ") {
			t.Errorf("no YAML:\n%s", exported)
		}
		expect(exported, "definitions diff --prune -f -"+scope, 0, "")
	}
	for name, wantJSON := range map[string]bool{"a.json": true, "a.yaml": false} {
		file := filepath.Join(t.TempDir(), name)
		n.must(t, "definitions", "export", file, "-o", "yaml")
		if data, err := os.ReadFile(file); err != nil || (data[0] == '{') != wantJSON {
			t.Errorf("%s: %.40s, %v", name, data, err)
		}
	}

	expect("", "queues declare a --argument x-max-lenght=1", 0, "did you mean x-max-length?")
	expect("", "queues declare b --argument team=shop", 0, "")
	expect("", "exchanges declare c --argument alternate-exchnage=d", 0, "did you mean alternate-exchange?")
	expect("", "policies set p --pattern a --set max-lenght=1", client.ExitData, "did you mean max-length?")
	expect("", "policies set p --pattern a --set max-lenght=1 --dry-run", client.ExitData, "did you mean max-length?")
	expect(`{"policies": [{"name": "p", "pattern": "a", "definition": {"mesage-ttl": 1}}]}`, "definitions apply -f - -p shop",
		client.ExitData, "did you mean message-ttl?")

	config := " --config " + filepath.Join(t.TempDir(), "config.yaml")
	expect("", "config set shop --vhost shop"+config, 0, "")
	const note = `covers all virtual hosts, not only your default "shop"`
	if got := expect("", "definitions export"+config, 0, note); got != n.must(t, "definitions", "export") {
		t.Errorf("the context has changed the export:\n%s", got)
	}
	expect("", "undo default 1D"+config, 0, note)
	expect("", "connections list"+config, 0, note)
	for _, line := range []string{"connections list -A", "definitions export -p shop", "queues list", "list_connections"} {
		expect("", line+config, 0, "")
	}
}
