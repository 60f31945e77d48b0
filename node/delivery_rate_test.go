package node_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/doctor"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// deliveryTimes records when the workers of a jobQueue get their messages.
type deliveryTimes struct {
	mu   sync.Mutex
	list []time.Time
}

// work starts a worker on n.
func (d *deliveryTimes) work(j jobQueue, n *testcluster.Node) {
	ch := j.channel(n)
	deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
	j.ok(err)
	go func() {
		for m := range deliveries {
			d.mu.Lock()
			d.list = append(d.list, time.Now())
			d.mu.Unlock()
			_ = m.Ack(false) // the node may be gone
		}
	}()
}

// check fails if any period has more than its share of the rate and the burst that the manual states,
// or if the last two seconds have less than their share.
func (d *deliveryTimes) check(t *testing.T, perSecond float64) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	const travel = time.Millisecond // by which the ways to the workers may differ
	for i, first := range d.list {
		for k, last := range d.list[i:] {
			if period := last.Sub(first); float64(k+1) > perSecond*((period+travel).Seconds()+0.1)+1 {
				t.Fatalf("%d deliveries in %v, from %v after the first", k+1, period, first.Sub(d.list[0]))
			}
		}
	}
	earlier, _ := slices.BinarySearchFunc(d.list, time.Now().Add(-2001*time.Millisecond), time.Time.Compare)
	if n := len(d.list) - earlier; float64(n) < 2*perSecond {
		t.Fatalf("only %d deliveries in the last two seconds", n)
	}
}

func TestDeliveryRateOutlastsLeader(t *testing.T) {
	testwait.Long(t)
	move := func(j jobQueue) {
		_, err := j.via.Admin().MoveQueue(j.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "jobs", Node: j.via.Name})
		j.ok(err)
	}
	for _, c := range []struct {
		name, queueType string
		perMinute       int
		change          func(jobQueue)
	}{
		{"kill", "quorum", 30, func(j jobQueue) { j.Nodes[0].Kill() }},
		{"partition", "quorum", 1200, func(j jobQueue) { j.Isolate(j.Nodes[0]) }},
		{"shutdown", "quorum", 1200, func(j jobQueue) { j.ok(j.Nodes[0].Stop()) }},
		{"move and conversion", "classic", 1200, func(j jobQueue) {
			move(j)
			time.Sleep(time.Second)
			_, err := j.via.Admin().ConvertQueue(j.ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "jobs", Type: "quorum"})
			j.ok(err)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			args := amqp.Table{"x-queue-type": c.queueType, "x-max-delivery-rate": fmt.Sprint(c.perMinute, "/m")}
			withJobs(t, 3, 300, args, func(j jobQueue) {
				var times deliveryTimes
				for _, n := range j.Nodes {
					times.work(j, n)
				}
				time.Sleep(2 * time.Second)
				c.change(j)
				time.Sleep(10 * time.Second)
				times.check(j.t, float64(c.perMinute)/60)
			})
		})
	}
}

func TestDeliveryRateIsExplained(t *testing.T) {
	withJobs(t, 1, 3, amqp.Table{"x-queue-type": "quorum", "x-max-delivery-rate": "1/h"}, func(j jobQueue) {
		get := func() error {
			_, err := j.via.Admin().GetMessages(j.ctx, &adminv1.GetMessagesRequest{Vhost: "/", Name: "jobs"})
			return err
		}
		j.ok(get()) // a new queue has its burst
		j.ok(j.via.Stop())
		j.ok(j.via.Start())
		if err := get(); !strings.Contains(fmt.Sprint(err), "max-delivery-rate") {
			j.t.Errorf("a second get within the hour: %v", err)
		}
		new(deliveryTimes).work(j, j.via)
		time.Sleep(40 * time.Second)
		r, err := j.via.Admin().GetQueue(j.ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "jobs"})
		j.ok(err)
		if why := doctor.Why(r.GetQueue(), false); why != "rate_limited" {
			j.t.Errorf("the diagnosis is %q for %v", why, r)
		}
	})
}
