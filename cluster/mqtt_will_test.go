package cluster

import (
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/internal/tasks"
)

func TestNodeWhoseJoinIsNotAppliedKeepsItsWills(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	nodes, run, applied := willNodes{n.cluster}, meta.Owner{Node: "other", Incarnation: 1}, n.State().Index()
	if ended, known := nodes.Ended(run, applied+1000); ended || known {
		t.Errorf("before the join: ended %v, known %v", ended, known)
	}
	if ended, known := nodes.Ended(run, applied); !ended || !known {
		t.Errorf("after the removal: ended %v, known %v", ended, known)
	}
}

// The bubble fails if a second goroutine calls the store, or the first outlives its work.
func TestFailedRevocationsShareOneGoroutine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, running, calls, answers := new(wills), tasks.New(), make(chan int), make(chan error)
		add := func(n int) {
			for i := range n {
				s.revokeLater(running, func(_ string, list ...mqttstore.Revocation) error {
					calls <- len(list)
					return <-answers
				}, "/", mqttstore.Revocation{By: mqttstore.Author{Client: 1, Connection: uint64(i)}})
			}
		}
		expect := func(n, meanwhile int, answer error) {
			t.Helper()
			if got := <-calls; got != n {
				t.Errorf("a call revokes %d wills, want %d", got, n)
			}
			add(meanwhile)
			answers <- answer
			synctest.Wait()
		}
		add(1000)
		expect(1000, 5, queue.ErrUnavailable)
		expect(1005, 2, nil)
		expect(2, 0, nil)
		add(1)
		expect(1, 0, nil)
	})
}

func TestDeletionAloneSparesSubscribersTheStore(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	retain := func(connection uint64, record []byte) error {
		done := make(chan error, 1)
		n.mqtt.store.Retain("/", "topic", record, mqttstore.Author{Client: 1, Connection: connection}, func(err error) { done <- err })
		return <-done
	}
	want(t, retain(2, nil), "")
	if (mqttStores{&n.mqtt}).Retains("/") {
		t.Error("subscribers ask a store that has only had a deletion")
	}
	if err := retain(1, block.AppendRecord(nil, &block.Record{Body: []byte("late")})); err != mqttstore.ErrClaimed {
		t.Errorf("a message of an earlier connection: %v, want %v", err, mqttstore.ErrClaimed)
	}
}
