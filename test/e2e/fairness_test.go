//go:build e2e

package e2e

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Publishers at full speed do not starve the consumers of their queues, who wait for
// acknowledgements to be read: they get most of what is published. Where consumers have to wait
// until the publishers leave them a processor, they get a thousandth. Afterwards the node is small
// again.
func TestConsumersBesidePublishers(t *testing.T) {
	program, err := brokerctl()
	if err != nil {
		t.Fatalf("go build: %v\n%s", err, program)
	}
	for name, flags := range map[string]string{
		"small prefetch": "-x 10 -y 10 --queues 10 -q 20",
		"one queue":      "-x 8 -y 2 -q 500",
	} {
		t.Run(name, func(t *testing.T) {
			b := startBroker(t)
			args := append(strings.Fields(flags), "--uri", b.url(), "-z", "3", "--no-progress", "--output", "json")
			out, err := exec.CommandContext(t.Context(), program, append([]string{"perf"}, args...)...).Output()
			if err != nil {
				t.Fatalf("perf: %v", err)
			}
			var report struct{ Published, Received struct{ Total int } }
			if err := json.Unmarshal(out, &report); err != nil {
				t.Fatal(err)
			}
			p, r := report.Published.Total, report.Received.Total
			t.Logf("%d published, %d received", p, r)
			if p == 0 || r < p/20 {
				t.Errorf("consumers got %d of %d messages", r, p)
			}
			testwait.Until(t, "memory goes back to the machine", func() bool { return b.memory().rss < 150*mib })
		})
	}
}
