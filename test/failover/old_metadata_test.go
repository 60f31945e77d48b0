package failover

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// A copy of a running node's files can have metadata from before a queue, and that queue's messages.
func TestOldMetadataDeletesNoMessages(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		newVictim(t, c, n, "early", "classic", 2)
		testmust.Succeed(t, n.Stop())
		other := filepath.Join(must(n.CopyData()), "metadata")
		swap := func() {
			own := filepath.Join(n.Config.DataDir, "metadata")
			testmust.Succeed(t, n.Stop())
			testmust.Succeed(t, os.Rename(own, other+".swap"))
			testmust.Succeed(t, os.Rename(other, own))
			testmust.Succeed(t, os.Rename(other+".swap", other))
		}
		expect := func(queue string, want int) {
			if got := must(channelAt(c, n).QueueDeclarePassive(queue, true, false, false, false, nil)).Messages; got != want {
				t.Errorf("%s has %d messages, want %d", queue, got, want)
			}
		}
		testmust.Succeed(t, n.Start())
		newVictim(t, c, n, "late", "classic", 6)

		swap()
		if err := n.Start(); !strings.Contains(fmt.Sprint(err), "the metadata is older than the messages") {
			t.Errorf("got %v, want a refusal to start", err)
		}
		swap()
		testmust.Succeed(t, n.Start())
		expect("late", 6)

		swap()
		consent := filepath.Join(n.Config.DataDir, "discard-unknown-queues")
		testmust.Succeed(t, os.WriteFile(consent, nil, 0o600))
		testmust.Succeed(t, n.Start())
		expect("early", 2)
		if _, err := os.Stat(consent); err == nil {
			t.Error("the operator's consent would count for later starts too")
		}
	})
}
