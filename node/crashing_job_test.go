package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// crashingWorker consumes the queue "jobs" through a node, without a prefetch limit. It acknowledges
// its jobs in batches of that size, and ends at the job "bad" or after a minute without one.
func crashingWorker(t *testing.T, q *quorum, node, batch int) (done []string, crashed bool) {
	conn := q.dial(t, node)
	defer time.Sleep(time.Second) // fake time, in which the queue stores the requeue
	defer conn.Close()
	ch := orPanic(conn.Channel())
	jobs := orPanic(ch.Consume("jobs", "", false, false, false, false, nil))
	var held []string
	for {
		select {
		case d := <-jobs:
			if d.MessageId == "bad" {
				time.Sleep(time.Second) // fake time, in which the queue sends all that it wants to
				return done, true
			}
			held = append(held, d.MessageId)
			if len(held) == batch {
				orPanic(0, d.Ack(true))
				done, held = append(done, held...), nil
			}
		case <-time.After(time.Minute):
			return done, false
		}
	}
}

// fillJobs declares the quorum queue "jobs" on node 0. It publishes "bad" as job number bad, and n
// others, whose IDs it returns.
func fillJobs(t *testing.T, q *quorum, args amqp.Table, bad, n int) (good []string) {
	ch := q.channel(t, 0)
	args["x-queue-type"] = "quorum"
	ch.declare("jobs", args)
	for i := range n {
		good = append(good, fmt.Sprintf("%04d", i))
	}
	for i, id := range slices.Insert(slices.Clone(good), bad, "bad") {
		ch.must(ch.Publish("", "jobs", false, false, amqp.Publishing{MessageId: id, Priority: uint8(i % 2),
			Headers: amqp.Table{"customer": fmt.Sprint(i / 2)}}))
	}
	time.Sleep(time.Second) // fake time, in which they commit
	return good
}

// A worker is sent a whole backlog, and ends on one job of it, before and after a change of leader.
func TestCrashingJobCostsOnlyItself(t *testing.T) {
	for name, args := range map[string]amqp.Table{
		"plain":         {},
		"dead letters":  {"x-dead-letter-exchange": "amq.fanout"},
		"single active": {"x-single-active-consumer": true},
		"priorities":    {"x-max-priority": 1},
		"groups":        {"x-group-by": "header:customer", "x-group-max-in-flight": 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				q := newQuorum(t)
				good := fillJobs(t, q, args, 3, 60)
				named := func() (evidence []string) {
					n := q.nodes()[1]
					doctor := adminv1.NewDiagnosticServiceClient(n.Admin().As(guestOf(n), "test"))
					r := orPanic(doctor.Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"looping_messages"}}))
					for _, f := range r.GetFindings() {
						evidence = append(evidence, f.GetEvidence())
					}
					return evidence
				}
				fate := "discards"
				if args["x-dead-letter-exchange"] != nil {
					fate = "dead-letters"
				}
				var done []string
				for crashes := 0; ; crashes++ {
					if crashes == 15 || crashes == 20 {
						want := fmt.Sprintf(`message_id "bad" has failed %d times and is now delivered alone; the queue %s it`, crashes, fate)
						if got := named(); len(got) != 1 || !strings.Contains(got[0], want) {
							t.Errorf("doctor found %q, want %s", got, want)
						}
					}
					if crashes == 19 {
						q.stop(0)
					}
					some, crashed := crashingWorker(t, q, 1+crashes%2, 1)
					done = append(done, some...)
					if crashed != (crashes < 21) {
						t.Fatalf("after %d crashes, the next worker crashed: %v", crashes, crashed)
					}
					if !crashed {
						break
					}
				}
				if slices.Sort(done); !slices.Equal(done, good) {
					t.Errorf("the workers finished %q, want all %d good jobs", done, len(good))
				}
				if got := named(); got != nil {
					t.Errorf("doctor found %q in an empty queue", got)
				}
			})
		})
	}
}

// A worker that waits for a full batch gets one, although each of the jobs is to go alone.
func TestIsolatedJobsReachABatchingWorker(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		good := fillJobs(t, q, amqp.Table{"x-delivery-limit": 1}, 0, 30)
		for range 2 {
			if _, crashed := crashingWorker(t, q, 1, 10); !crashed {
				t.Fatal("the worker did not get the bad job")
			}
		}
		start := time.Now()
		if done, _ := crashingWorker(t, q, 1, 10); !slices.Equal(done, good) {
			t.Errorf("the worker finished %q, want all %d good jobs", done, len(good))
		}
		if took := time.Since(start) - time.Minute; took > 40*time.Second {
			t.Errorf("three batches took %v, want one wait of 30 s", took)
		}
	})
}
