package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// newShared is newQuorum with another queue in the group of q.
func newShared(t *testing.T) *quorum {
	q := newQuorum(t)
	q.channel(t, 0).declare("shares", amqp.Table{"x-queue-type": "quorum"})
	return q
}

// transfer asks node by to have node to lead a queue, again if it says that it may work later.
func (q *quorum) transfer(by int, queue string, to int) (r *adminv1.TransferLeadershipResponse) {
	q.t.Helper()
	client := adminv1.NewMemberServiceClient(q.node(by).Admin().As(guestOf(q.node(by)), "test"))
	testwait.Until(q.t, fmt.Sprintf("node %d to lead %s", to, queue), func() bool {
		var err error
		if r, err = client.TransferLeadership(q.t.Context(), &adminv1.TransferLeadershipRequest{Vhost: "/", Name: queue, Node: q.id(to)}); err != nil {
			q.t.Log(err)
		}
		return err == nil
	})
	return r
}

// preferred returns the id of the node that is to lead a queue.
func (q *quorum) preferred(queue string) string {
	s := q.state()
	return s.ReplicaGroup(s.Queue("/", queue).Group).Preferred
}

// TestTransferOneQueue gives a queue to one node after the other, while clients of all nodes
// publish and one consumes. Each message comes once and in order, and the queue that has shared its
// group stays.
func TestTransferOneQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newShared(t)
		consumer := q.channel(t, 1)
		consumer.must(consumer.Qos(50, 0, false))
		deliveries, err := consumer.Consume("q", "c", false, false, false, false, nil)
		consumer.must(err)
		working, stop := context.WithCancel(t.Context())
		var publishers sync.WaitGroup
		defer publishers.Wait()
		defer stop()
		var sent, next [3]int
		for i := range sent {
			ch := q.channel(t, i)
			publishers.Go(func() {
				for ; working.Err() == nil; sent[i]++ {
					d, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{Body: fmt.Append(nil, i, sent[i])})
					if err != nil || !d.Wait() {
						t.Errorf("message %d of node %d was not confirmed: %v", sent[i], i, err)
						return
					}
				}
			})
		}
		receive := func(list []amqp.Delivery) {
			for _, d := range list {
				i := int(d.Body[0] - '0')
				if want := fmt.Sprint(i, next[i]); string(d.Body) != want {
					t.Fatalf("got %q (redelivered: %v), want %q", d.Body, d.Redelivered, want)
				}
				next[i]++
				consumer.must(d.Ack(false))
			}
		}
		for turn := 1; turn <= 6; turn++ {
			held := take(t, deliveries, 40) // which are acknowledged in the next group
			if r := q.transfer(turn/2%3, "q", turn%3); r.GetQueues() != 1 || q.preferred("q") != q.id(turn%3) || q.preferred("shares") != q.id(0) {
				t.Fatalf("turn %d: %v; %s is to lead the queue, and %s the other one", turn, r, q.preferred("q"), q.preferred("shares"))
			}
			receive(held)
		}
		stop()
		publishers.Wait()
		for next != sent {
			receive(take(t, deliveries, 1))
		}
		if n := len(slices.Collect(q.state().ReplicaGroups())); n > 3 {
			t.Errorf("%d groups, want one for each node at most", n)
		}
	})
}

// TestRemovedLeaderRepeatsNothing removes the member that leads, while a consumer without
// acknowledgements receives a steady flow.
func TestRemovedLeaderRepeatsNothing(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		deliveries, ch := q.channel(t, 1).consume("q", "c"), q.channel(t, 1)
		const messages = 400
		var publisher sync.WaitGroup
		defer publisher.Wait()
		publisher.Go(func() {
			for i := range messages {
				if err := ch.Publish("", "q", false, false, amqp.Publishing{Body: fmt.Append(nil, i)}); err != nil {
					t.Error(err)
				}
				time.Sleep(10 * time.Millisecond) // fake time, so that the flow outlasts the removal
			}
		})
		client := adminv1.NewMemberServiceClient(q.node(1).Admin().As(guestOf(q.node(1)), "test"))
		orPanic(client.ChangeMembers(t.Context(), &adminv1.ChangeMembersRequest{
			Change: adminv1.MemberChange_MEMBER_CHANGE_REMOVE, Node: q.id(0), Vhost: "/", Name: "q"}))
		for i, d := range take(t, deliveries, messages) {
			if string(d.Body) != fmt.Sprint(i) {
				t.Fatalf("message %d is %s", i, d.Body)
			}
		}
	})
}

// TestRegroupKeepsEverything takes a queue to another group whose leader is lost then. Priorities,
// failed deliveries and what was acknowledged are as before.
func TestRegroupKeepsEverything(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newShared(t)
		ch := q.channel(t, 0)
		ch.declare("ranked", amqp.Table{"x-queue-type": "quorum", "x-max-priority": 2})
		ch.send("", "ranked", nil, "acknowledged", "failed", "low")
		get := func() amqp.Delivery {
			d, ok, err := ch.Get("ranked", false)
			if ch.must(err); !ok {
				t.Fatal("the queue is empty")
			}
			return d
		}
		ch.must(get().Ack(false))
		ch.must(get().Reject(true))
		high, err := ch.PublishWithDeferredConfirm("", "ranked", false, false, amqp.Publishing{Priority: 2, Body: []byte("high")})
		if ch.must(err); !high.Wait() {
			t.Fatal("not confirmed")
		}
		q.transfer(0, "ranked", 1)
		q.stop(1)
		got := take(t, ch.consume("ranked", "c"), 3)
		if text := fmt.Sprint(bodies(got), got[1].Redelivered, got[1].Headers["x-delivery-count"]); text != "[high failed low] true 1" {
			t.Errorf("got %s", text)
		}
	})
}

// TestRegroupToNewcomer gives a queue a copy on the very node that leads the group which it is to
// go to. That has nothing to copy from, and hands over.
func TestRegroupToNewcomer(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newShared(t)
		shared := &quorum{q.three, q.group}
		ch := q.channel(t, 1)
		ch.send("", "q", nil, "a", "b")
		if changed := q.change(0, 2, true); len(changed) != 1 || changed[0].Err != nil {
			t.Fatalf("taken away: %+v", changed)
		}
		shared.wait("the newcomer leads", 2, "0 1 2")
		members := shared.def().Members
		_, err := q.node(0).Broker().Cluster().Meta().Propose(t.Context(), meta.ChangeReplicaGroup{ID: shared.group, From: members, Members: members,
			Preferred: q.id(0)}) // which gets the lead back after half a minute
		ch.must(err)
		if changed := q.change(0, 2, false); len(changed) != 1 || changed[0].Err != nil || q.group != shared.group {
			t.Fatalf("given back: %+v; in group %d, want %d", changed, q.group, shared.group)
		}
		if got := fmt.Sprint(bodies(take(t, ch.consume("q", "c"), 2))); got != "[a b]" {
			t.Errorf("messages %s", got)
		}
	})
}

// TestChangeIsNotUndone refuses a change of members that was worked out before another one.
func TestChangeIsNotUndone(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newShared(t)
		was, def := q.state().Queue("/", "q"), q.def()
		if changed := q.change(0, 2, true); len(changed) != 1 || changed[0].Err != nil {
			t.Fatalf("taken away: %+v", changed)
		}
		want := &meta.ReplicaGroup{Members: def.Members, Size: def.Size, Preferred: q.id(1)}
		err := q.node(0).Broker().Leaders().Regroup(t.Context(), groups.ErrCannotHandOver, was, def, want)
		if !errors.Is(err, groups.ErrCannotHandOver) || !errors.Is(err, groups.ErrTryLater) || q.state().Queue("/", "q").Group != q.group {
			t.Errorf("%v; the queue is in group %d, want %d", err, q.state().Queue("/", "q").Group, q.group)
		}
	})
}

// TestOthersChangeAlong changes the members of a queue while a node does not know that queues can
// leave their groups.
func TestOthersChangeAlong(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newShared(t)
		old := *q.state().Node(q.id(1))
		old.CommandVersion = 9
		if _, err := q.node(0).Broker().Cluster().Meta().Propose(t.Context(), meta.PutNode{Node: old}); err != nil {
			t.Fatal(err)
		}
		changed := q.change(0, 2, true)
		if len(changed) != 1 || changed[0].Err != nil || len(changed[0].Along) != 1 || changed[0].Along[0].Name != "shares" {
			t.Fatalf("changed: %+v", changed)
		}
		if shares := q.state().Queue("/", "shares"); shares.Group != q.group || len(q.def().Members) != 2 {
			t.Errorf("the other queue is in group %d, this one in %+v", shares.Group, q.def())
		}
	})
}

// TestRegroupIsCutOff has something happen when a queue is sealed in its group. It goes on in one
// of the two, and clients settle what they had.
func TestRegroupIsCutOff(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	errGivenUp := errors.New("given up")
	for name, c := range map[string]struct {
		meanwhile func(q *quorum) error
		stays     bool
	}{
		"the other leader gives up": {func(*quorum) error { return errGivenUp }, true},
		"the other leader is lost":  {func(q *quorum) error { q.stop(1); return errGivenUp }, true},
		"its own leader is lost":    {func(q *quorum) error { q.stop(0); return nil }, false},
		"the other leader hangs": {func(q *quorum) error {
			testwait.Until(q.t, "the queue to go on by itself", func() bool { return q.state().Queue("/", "q").Generation > 0 })
			return nil
		}, true},
		"another attempt begins": {func(q *quorum) error {
			_, err := q.node(2).Broker().Cluster().Meta().Propose(q.t.Context(), meta.ReturnQueue{ID: q.state().Queue("/", "q").ID, Group: q.group})
			return err
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				q := newShared(t)
				q.channel(t, 1).declare("there", amqp.Table{"x-queue-type": "quorum"})
				ch := q.channel(t, 2)
				ch.must(ch.Qos(1, 0, false))
				ch.send("", "q", nil, "held", "waits")
				deliveries, err := ch.Consume("q", "c", false, false, false, false, nil)
				ch.must(err)
				held := take(t, deliveries, 1)[0]
				other := &quorum{q.three, q.state().Queue("/", "there").Group}
				sealed := false
				testwait.Until(t, "the queue to be sealed", func() bool {
					q.lead(0)
					other.lead(1)
					from, to := q.node(0).Broker().Leaders().Replicas(), q.node(1).Broker().Leaders().Replicas()
					err = to.Take(t.Context(), q.state().Queue("/", "q"), other.group, func(uint64) error {
						r := from.LeaderLog(q.group)
						if r == nil {
							return groups.ErrNotLed
						}
						if err := from.Surrender(r, q.state().Queue("/", "q"), q.id(1)); err != nil {
							return err
						}
						sealed = true
						return c.meanwhile(q)
					})
					return sealed
				})
				ch.send("", "q", nil, "later")
				if stayed := q.state().Queue("/", "q").Group == q.group; stayed == (err == nil) || c.stays && !stayed {
					t.Errorf("stayed: %v, after %v", stayed, err)
				}
				ch.must(held.Ack(false))
				for _, want := range []string{"waits", "later"} {
					d := take(t, deliveries, 1)[0]
					if ch.must(d.Ack(false)); string(d.Body) != want {
						t.Fatalf("got %q, want %q", d.Body, want)
					}
				}
			})
		})
	}
}
