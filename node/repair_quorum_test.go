package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/internal/raftfence"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (q *quorum) replicas(i int) *groups.Groups { return q.node(i).Broker().Leaders().Replicas() }

// spoil overwrites a message in the first journal file of node i.
func (q *quorum) spoil(i int, body string) {
	q.t.Helper()
	f, err := os.OpenFile(filepath.Join(ReplicasDir(q.Nodes[i].Config.DataDir), "00000001.journal"), os.O_RDWR, 0)
	if err != nil {
		q.t.Fatal(err)
	}
	b := make([]byte, 1<<20)
	_, err = f.ReadAt(b, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("?"), int64(bytes.Index(b, []byte(body))))
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		q.t.Fatal(err)
	}
}

// settle waits until node i has all entries that node 0 has now.
func (q *quorum) settle(i int) {
	want, _ := q.replicas(0).Standing(q.group)
	testwait.Until(q.t, "the member has everything", func() bool {
		got, _ := q.replicas(i).Standing(q.group)
		return got.Last >= want.Last
	})
}

// A message is damaged on a running node, where nobody reads it.
func TestScrubRepairsQuorumQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t, func(c *config.Config) { c.Store.ScrubInterval = time.Second })
		q.channel(t, 0).send("", "q", nil, "a rare hat", string(make([]byte, 5<<20))) // more than stays in memory
		q.settle(2)
		q.spoil(2, "a rare hat")
		testwait.Until(t, "the repair", func() bool {
			_, err := os.Stat(filepath.Join(ReplicasDir(q.Nodes[2].Config.DataDir), "00000001.journal"))
			f := q.replicas(2).Stats()
			return errors.Is(err, os.ErrNotExist) && f.Damages > 0 && f.Groups == 1 && f.Faulty == 0
		})
		q.wait("the repaired node leads", 2, "0 1 2")
		if d, ok, err := q.channel(t, 2).Get("q", true); err != nil || !ok || string(d.Body) != "a rare hat" {
			t.Errorf("the queue has %.20q, %v, %v", d.Body, ok, err)
		}
	})
}

// Two of three members lose data. Nobody can prove that the third has everything, so an operator
// decides.
func TestDamagedMajorityWaitsForOperator(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		q.channel(t, 0).send("", "q", nil, "a rare hat", "a coat")
		for _, i := range []int{1, 2} {
			q.settle(i)
		}
		for _, i := range []int{1, 2} {
			q.stop(i)
			q.spoil(i, "a rare hat")
		}
		q.startBoth(1, 2)
		testwait.Until(t, "word of the loss", func() bool { return errors.Is(q.replicas(1).Trouble(), raftfence.ErrMajorityLost) })
		testwait.Until(t, "the recovery", func() bool { return q.replicas(0).Recover(t.Context(), q.group) == nil })
		q.wait("all are level", 0, "0 1 2")
		if got := fmt.Sprint(bodies(take(t, q.channel(t, 1).consume("q", "c"), 2))); got != "[a rare hat a coat]" {
			t.Errorf("messages %s", got)
		}
	})
}

// The only copy of a queue loses its end. The other nodes have known a later reign than the one
// that it goes on with.
func TestRecoverOnlyCopy(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		c.channel(t, 0).declare("q", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
		q := &quorum{c, c.state().Queue("/", "q").Group}
		ch := q.channel(t, 1)
		for _, body := range []string{"a coat", "a rare hat", "x", "y", "z"} {
			ch.send("", "q", nil, body)
		}
		q.stop(0)
		q.start(0)
		ch.send("", "q", nil, "later")
		q.stop(0)
		q.spoil(0, "a rare hat")
		q.start(0)
		q.AwaitLinks()
		testwait.Until(t, "word of the loss", func() bool { return errors.Is(q.replicas(0).Trouble(), raftfence.ErrMajorityLost) })
		if _, err := os.Stat(filepath.Join(ReplicasDir(q.Nodes[0].Config.DataDir), "00000001.journal.damaged")); err != nil {
			t.Error(err)
		}
		if err := q.replicas(0).Recover(t.Context(), q.group); err != nil {
			t.Fatal(err)
		}
		ch.send("", "q", nil, "a shoe")
		if got := fmt.Sprint(bodies(take(t, ch.consume("q", "c"), 2))); got != "[a coat a shoe]" {
			t.Errorf("messages %s", got)
		}
	})
}
