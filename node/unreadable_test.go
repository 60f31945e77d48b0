package node_test

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/datadir"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var queueTypes = []string{"classic", "quorum", "stream"}

const backlogLen = 20

// leaveBacklogs fills a queue of each type, which has the name of that type.
func leaveBacklogs(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) {
	conn := orPanic(c.DialAMQP(n.URL()))
	defer conn.Close()
	ch := newChannel(t, conn)
	for _, kind := range queueTypes {
		ch.declare(kind, amqp.Table{"x-queue-type": kind})
		for i := range backlogLen {
			ch.send("", kind, nil, strings.Repeat("x", 1+i*100))
		}
	}
}

// readBacklogs receives all those messages, and leaves them in their queues.
func readBacklogs(t *testing.T, c *testcluster.Cluster, n *testcluster.Node) {
	t.Helper()
	conn := orPanic(c.DialAMQP(n.URL()))
	defer conn.Close()
	ch := newChannel(t, conn)
	testmust.Succeed(t, ch.Qos(backlogLen, 0, false))
	deliveries := map[string]<-chan amqp.Delivery{}
	for _, kind := range queueTypes {
		arguments := amqp.Table{}
		if kind == "stream" {
			arguments["x-stream-offset"] = "first"
		}
		deliveries[kind] = orPanic(ch.Consume(kind, "", false, false, false, false, arguments))
	}
	for _, kind := range queueTypes {
		for i := range backlogLen {
			select {
			case d := <-deliveries[kind]:
				if len(d.Body) != 1+i*100 {
					t.Fatalf("%s: message %d has %d bytes", kind, i, len(d.Body))
				}
			case <-time.After(time.Minute):
				t.Fatalf("%s: message %d is missing", kind, i)
			}
		}
	}
}

func requireUnharmed(t *testing.T, n *testcluster.Node) {
	t.Helper()
	testwait.Until(t, "the trouble stays", func() bool { return n.Node().Host().Usage().StoreTrouble == "" })
	for line := range strings.Lines(n.Log()) {
		if strings.Contains(line, "damaged") {
			t.Fatalf("a read error counts as damage: %s", line)
		}
	}
}

func TestStartWaitsForUnreadableFiles(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		leaveBacklogs(t, c, n)
		for _, file := range []string{".sst", ".vlog", ".journal", "witness", "raft.db", "hashes.", "LOCK", "brokerd.json", "members.json", "stamps.json"} {
			testmust.Succeed(t, n.Stop())
			logged := len(n.Log())
			n.FailReads(func(name string) bool { return strings.Contains(name, file) })
			time.AfterFunc(time.Second/2, n.MendDisk)
			testmust.Succeed(t, n.Start())
			readBacklogs(t, c, n)
			requireUnharmed(t, n)
			if !strings.Contains(n.Log()[logged:], diskread.Remedy) {
				t.Fatalf("%s: the read error is not reported", file)
			}
		}
	})
}

func TestPassingReadErrorsLoseNothing(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, func(cfg *config.Config) { cfg.Store.ScrubInterval = 5 * time.Second })
		n := c.Nodes[0]
		leaveBacklogs(t, c, n)
		testmust.Succeed(t, n.Stop())
		testmust.Succeed(t, n.Start())
		time.Sleep(3 * time.Second)
		n.FailReads(nil)
		time.AfterFunc(30*time.Second, func() {
			if u := n.Node().Host().Usage(); u.StoreRemedy != diskread.Remedy {
				t.Errorf("the doctor learns of %q, with the remedy %q", u.StoreTrouble, u.StoreRemedy)
			}
			n.MendDisk()
		})
		readBacklogs(t, c, n)
		requireUnharmed(t, n)
	})
}

// A follower cannot read the entries that it is to apply. Raft would end the process over that.
func TestFollowerOutlastsUnreadableLogs(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, func(cfg *config.Config) { cfg.Machine.ShortLogs.Cache = 1 })
		leader, follower := c.Nodes[0], c.Nodes[2]
		leaveBacklogs(t, c, leader)
		time.Sleep(3 * time.Second)
		follower.FailReads(nil)
		ch := newChannel(t, orPanic(c.DialAMQP(leader.URL())))
		ch.send("", "quorum", nil, "later")
		// An entry that commits before the follower has synced it would be applied from memory.
		for _, n := range c.Nodes[:2] {
			n.SlowDisk(10 * time.Millisecond)
		}
		ch.declare("later", nil)
		for _, n := range c.Nodes[:2] {
			n.MendDisk()
		}
		time.Sleep(5 * time.Second)
		follower.MendDisk()
		time.Sleep(15 * time.Second)
		testmust.Succeed(t, c.Nodes[1].Stop()) // so that the follower is needed
		readBacklogs(t, c, follower)
		requireUnharmed(t, follower)
		for _, report := range []string{"starts anew after a failure of the disk", "the files of the metadata cannot be read"} {
			if !strings.Contains(follower.Log(), report) {
				t.Errorf("the log lacks %q", report)
			}
		}
	})
}

// badSector fails the reads of the first page of a file, until another file has its name. Reads
// through a memory map are taken to need other pages.
func badSector(t *testing.T, dir, name string) {
	bad := orPanic(os.Open(filepath.Join(dir, name))) // keeps its inode from being reused
	t.Cleanup(func() { bad.Close() })
	before := orPanic(bad.Stat())
	t.Cleanup(diskread.Inject(dir, func(r diskread.Read) bool {
		if r.Name != name || r.From >= 4096 || r.To == math.MaxInt64 {
			return false
		}
		now, err := os.Stat(bad.Name())
		return err == nil && os.SameFile(now, before)
	}))
}

func TestLostSectorsAreReplaced(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, func(cfg *config.Config) { cfg.Store.ScrubInterval = 5 * time.Second })
		n := c.Nodes[2]
		dir := n.Config.DataDir
		leaveBacklogs(t, c, n)
		time.Sleep(3 * time.Second)

		// A running node needs nobody's help.
		badSector(t, dir, "metadata/raft.db")
		time.Sleep(diskread.Patience + 20*time.Second)
		testmust.Succeed(t, n.Stop())
		testmust.Succeed(t, datadir.Salvage(dir, false, func(u datadir.Unreadable) { t.Errorf("%s stays", u.Path) }))

		files := []string{"LOCK", "metadata/raft.db", "replicas/00000001.journal"}
		for _, name := range files {
			badSector(t, dir, name)
		}
		for _, giveUp := range []bool{false, true} {
			var found []datadir.Unreadable
			testmust.Succeed(t, datadir.Salvage(dir, giveUp, func(u datadir.Unreadable) { found = append(found, u) }))
			if len(found) != len(files) || found[0].Lost != 4096 || (found[0].Kept != "") != giveUp {
				t.Fatalf("giving up: %t; found %+v", giveUp, found)
			}
		}
		testmust.Succeed(t, n.Start())
		if err := datadir.Salvage(dir, true, nil); !errors.Is(err, datadir.ErrInUse) {
			t.Errorf("beside a running node: %v", err)
		}
		time.Sleep(15 * time.Second)
		testmust.Succeed(t, c.Nodes[0].Stop())
		readBacklogs(t, c, n)
	})
}
