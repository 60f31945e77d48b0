//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMigrationTrialSurvivesInterruptions interrupts the start, stop and clear of a trial at random
// points, and repeats them. Each round must leave both brokers as they were.
func TestMigrationTrialSurvivesInterruptions(t *testing.T) {
	t.Parallel()
	tr := newTrial(t, 1, testrabbit.NewCluster(t, 1, testrabbit.Options{Version: testrabbit.V4}))
	m := &interruptions{migration: tr.migration, random: testwait.Rand(t), took: make(map[string]time.Duration)}
	tr.there().withClose(func(c *migrationClient) { c.declare("work", nil) })
	tr.old.API(t, "PUT", "vhosts/extra", `{}`, nil)
	tr.old.API(t, "PUT", "users/leaver", `{"password": "secret", "tags": ""}`, nil)
	tr.script(`policies set former ^former {"max-length":7}`)
	here := func() string {
		return tr.run("users", "list") + tr.run("list_vhosts") + tr.run("list_queues") + tr.run("list_policies") + tr.run("list_permissions")
	}
	wantHere, wantThere := here(), tr.definitions()
	ways := []string{notAtAll, byCtrlC, byKill, byNodeKill}
	for _, m.way = range size(ways, append(ways, byCtrlC, byKill, byNodeKill, byNodeKill)) {
		// A trial that is there already, in any phase, makes a start fail with that reason.
		out, err := m.repeat("start", "migrate trial --yes --detach --from "+tr.from)
		if err != nil && !strings.Contains(out, "a trial is running") && !strings.Contains(out, "migrate trial clear") {
			t.Fatalf("the repetition of start: %v\n%s", err, out)
		}
		if err == nil && (tr.traced() == 0 || !tr.hasQueue()) {
			t.Errorf("the start has succeeded without tracing or a queue:\n%s", out)
		}
		// A start that has failed before its import leaves no trial.
		if out, err = m.repeat("stop", "migrate trial stop"); err != nil && !strings.Contains(out, "there is no trial") {
			t.Logf("the repetition of stop needs the login: %v", err)
			tr.wantParts(out, "--from")
			tr.script("migrate trial stop --from " + tr.from)
		}
		tr.wantUntouched(wantThere)
		if out, err = m.repeat("clear", "migrate trial clear --yes"); err != nil {
			t.Fatalf("the repetition of clear: %v\n%s", err, out)
		}
		if got := here(); got != wantHere || tr.verdict().Phase != "none" {
			t.Fatalf("after a clear that was interrupted %s, there is\n%s\ninstead of\n%s", m.way, got, wantHere)
		}
	}
}

// wantUntouched is awaitEnd for a command that has succeeded, so it does not wait.
func (tr *trial) wantUntouched(definitions string) {
	tr.t.Helper()
	if n, has, after := tr.traced(), tr.hasQueue(), tr.definitions(); n != 0 || has || after != definitions {
		tr.t.Fatalf("RabbitMQ traces %d vhosts, and has a queue of the trial: %t. It had\n%s\nand has\n%s", n, has, definitions, after)
	}
}

// TestMigrationTrialChecksItsEnd stops one trial whose connection hangs, and one that is cut off
// from the management API.
func TestMigrationTrialChecksItsEnd(t *testing.T) {
	t.Parallel()
	tr := newTrial(t, 1, testrabbit.NewCluster(t, 1, testrabbit.Options{Version: testrabbit.V4}))
	before, line := tr.definitions(), testnet.NewProxy(t, tr.old.AMQP)
	tr.begin("--amqp", "amqp://"+line.Address()+"?heartbeat=300")
	line.Stall()
	tr.script("migrate trial stop")
	tr.wantUntouched(before)
	line.Resume()
	tr.wantParts(tr.run("migrate", "trial", "stop"), "it was checked when the trial ended")

	tr.old.API(t, "PUT", "vhosts/%2F", `{"description": "the shop", "tags": "eu,live", "tracing": true}`, nil)
	tr.wantParts(tr.run("migrate", "trial", "stop", "--from", tr.from), "somebody else has switched it on")
	tr.old.API(t, "PUT", "vhosts/%2F", `{"description": "the shop", "tags": "eu,live", "tracing": false}`, nil)
	tr.script("migrate trial clear --yes")

	tr.begin()
	var users []struct{ Name string }
	tr.old.API(t, "GET", "users", nil, &users)
	for _, u := range users {
		if strings.HasPrefix(u.Name, "brokerd.migration.") { // this locks the trial out
			tr.old.API(t, "PUT", "users/"+u.Name, `{"password": "another", "tags": ""}`, nil)
		}
	}
	tr.script("migrate trial stop --force")
	if tr.traced() == 0 {
		t.Fatal("the trial was not locked out")
	}
	tr.refuses("--from", "trial", "stop")
	tr.refuses("could not be checked", "trial", "stop", "--from", fmt.Sprintf("http://nobody:wrong@%s", tr.old.HTTP))
	tr.script("migrate trial stop --from " + tr.from)
	tr.wantUntouched(before)
	tr.script("migrate trial stop")
}
