package failover

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// A copy of a running node's files can have metadata from before a queue, and that queue's messages.
func TestOldMetadataDeletesNoMessages(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) { testOldMetadata(t, kind) })
	}
}

func testOldMetadata(t *testing.T, kind string) {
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
		newVictim(t, c, n, "late", kind, 6)
		time.Sleep(2 * time.Second)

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
		if id := must(n.Broker().Leaders().Replicas().NewestQueue()); id != 0 {
			t.Errorf("the replicas still name queue %d, which would stop the next start", id)
		}
		testmust.Succeed(t, n.Stop())
		testmust.Succeed(t, n.Start())
	})
}
