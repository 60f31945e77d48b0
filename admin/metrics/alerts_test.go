package metrics

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestPromtoolAlerts runs the tests of the alert rules.
func TestPromtoolAlerts(t *testing.T) {
	testwait.Long(t)
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed; it is in the Debian package prometheus")
	}
	if out, err := exec.CommandContext(t.Context(), promtool, "test", "rules", "../../deploy/alerts_test.yml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestAlertsNameMetrics has every metric of the alert rules exist.
func TestAlertsNameMetrics(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	e := newExporter(t, world(1))
	text := "\n" + scrape(t, e.Handler(), "/metrics") + "\n" + scrape(t, e.PerObject(false), "/metrics/per-object")
	found := regexp.MustCompile(`\b(brokerd|rabbitmq)_[a-z0-9_]*[a-z0-9]\b`).FindAllString(string(rules), -1)
	if len(found) < 10 {
		t.Errorf("only %d metrics", len(found))
	}
	for _, name := range found {
		if !strings.Contains(text, "\n"+name+" ") && !strings.Contains(text, "\n"+name+"{") {
			t.Errorf("there is no metric %s", name)
		}
	}
}
