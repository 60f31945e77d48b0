package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// script runs a line that may begin with the name of one of RabbitMQ's tools.
func (n *testNode) script(t *testing.T, line string) result {
	if !strings.HasPrefix(line, "rabbitmq") {
		line = "brokerctl " + line
	}
	var out, errs bytes.Buffer
	code := run(t.Context(), append(strings.Fields(line), "--yes", "--data-dir", n.dir), strings.NewReader("{}"), &out, &errs)
	return result{out.String(), errs.String(), code}
}

// header returns the names of the columns that a line prints as CSV.
func (n *testNode) header(t *testing.T, line string) []string {
	t.Helper()
	r := n.script(t, line+" --output csv")
	if r.out == "" {
		t.Fatalf("%s prints nothing: %+v", line, r)
	}
	first, _, _ := strings.Cut(r.out, "\n")
	return strings.Split(first, ",")
}

// TestReleasedColumns keeps each released column in its place, because scripts count them.
func TestReleasedColumns(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	content, err := os.ReadFile(filepath.Join(goldenDir, "..", "released_columns.txt"))
	testmust.Succeed(t, err)
	n, dir := newNode(t, "columns"), t.TempDir()
	for text := range strings.Lines(string(content)) {
		if strings.HasPrefix(text, "#") {
			continue
		}
		line, released, _ := strings.Cut(strings.TrimSpace(text), " => ")
		got := strings.Join(n.header(t, strings.ReplaceAll(line, "DIR", dir)), ",")
		if !strings.HasPrefix(got+",", released+",") {
			t.Errorf("%s: new columns go last\n     got %s\nreleased %s", line, got, released)
		}
		if strings.Contains(line, "declare") {
			n.awaitLeaders(t)
		}
	}
}

func upgradedNode(t *testing.T, from meta.Release) *testNode {
	n := testcluster.StartOne(t, testcluster.UpgradedFrom(t, from), func(cfg *config.Config) {
		cfg.Admin.Listen, cfg.Store.MinFree = "127.0.0.1:0", 0
	})
	return &testNode{dir: n.Config.DataDir, node: n.Node(), host: n}
}

func TestCodesFollowTheBehaviour(t *testing.T) {
	t.Parallel()
	n := upgradedNode(t, meta.Release04)
	const bind = "bindings declare --source amq.headers --destination q --argument "
	n.csv(t, "queues declare q")
	n.csv(t, bind+"month:=7") // as 0.4.0 has stored month=07
	if got := n.csv(t, bind+"month=07"); !strings.HasSuffix(got, ",false") {
		t.Errorf("month=07 has made a second binding: %s", got)
	}
	n.csv(t, "queues publish --exchange amq.headers --body old --header month=07")
	n.says(t, "upgrade plan", "write month=7")

	// This user may read neither the plan nor the status.
	n.csv(t, "users create job --password secret --tags management")
	n.csv(t, "permissions set job")
	login := " --user job --password-file - --address " + n.csv(t, "nodes list --columns admin_address")
	if r := runWith("secret", strings.Fields("queues publish --exchange amq.headers --body job --header month=07"+login)...); r.code != 0 {
		t.Errorf("a user with few rights gets %+v", r)
	}

	n.csv(t, "upgrade finish")
	n.csv(t, "queues publish q new --header month=07")
	n.prints(t, "queues peek q --columns body --header month=07", "old job new",
		"queues peek q --columns body --header month=7", "old job",
		"queues peek q --columns body --header month=08", "")
}

func TestCodesStayTextAfter05(t *testing.T) {
	t.Parallel()
	n := upgradedNode(t, meta.Release05)
	n.csv(t, "queues declare q")
	n.csv(t, `bindings declare --source amq.headers --destination q --argument month:="07"`)
	n.csv(t, "queues publish --exchange amq.headers --body routed --header month=07")
}

func TestScriptsFollowTheBehaviour(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := upgradedNode(t, meta.Release04)
	n.csv(t, "queues declare q")
	const refused = client.ExitUsage
	for phase, name := range []string{"before", "after"} {
		for line, codes := range map[string][2]int{
			"status --vhost=":                       {0, 0},
			"definitions export --vhost=":           {0, 0},
			"backup create - --vhost=":              {0, 0},
			"list_queues --vhost=":                  {0, 0},
			"vhosts set / --description x --vhost=": {0, 0},
			"queues peek q --header=":               {0, 0},
			"queues redrive q --dry-run --key=":     {0, 0},
			"queues redrive q --key=":               {0, refused},
			"queues redrive q --header=":            {0, refused},
			"queues list --prefix a --prefix q":     {0, refused},
			"definitions apply - --prune --vhost=":  {refused, refused},
			"undo restore q --reason=":              {refused, refused},
		} {
			if r := n.script(t, line); r.code != codes[phase] {
				t.Errorf("%s the finish, %s: exit code %d, want %d: %s", name, line, r.code, codes[phase], r.errs)
			}
		}
		for _, line := range []string{"status", "nodes show", "rabbitmqctl status"} {
			got, want := n.header(t, line), []string{"started", "slow"}[phase]
			if got[16] != want || !slices.Contains(got, "slow") {
				t.Errorf("%s the finish, %s has the columns %v, want %s as the 17th", name, line, got, want)
			}
		}
		for _, line := range []string{"rabbitmqctl listeners", "rabbitmqctl memory_breakdown", "rabbitmqctl list_node_auth_attempt_stats", "rabbitmq-plugins list"} {
			got, want := n.script(t, line+" --formatter json").out, []string{"[", "{"}[phase]
			if !strings.HasPrefix(got, want) {
				t.Errorf("%s the finish, %s prints %.20q, want %s", name, line, got, want)
			}
		}
		n.csv(t, "exchanges declare "+name+" --type fanout --argument expires=1h")
		got, want := n.csv(t, "exchanges show "+name+" --columns arguments"), []string{"1h", "3600000"}[phase]
		if !strings.Contains(got, want) {
			t.Errorf("%s the finish, expires=1h is stored as %s, want %s", name, got, want)
		}
		n.csv(t, "upgrade finish")
	}
}
