package doctor

import (
	"testing"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestWhy(t *testing.T) {
	t.Parallel()
	type trend = adminv1.QueueTrend
	for name, c := range map[string]struct {
		consumers, ready, unacked uint64
		trend                     *trend
		want                      string
	}{
		"idle":                 {1, 0, 0, &trend{ConsumerCapacity: 1}, ""},
		"first message":        {1, 1, 0, &trend{ConsumerCapacity: 1}, ""},
		"in flight":            {1, 2, 5, &trend{Incoming: 20.2, Consumed: 20, Growth: 0.2, Backlog: 1, ConsumerCapacity: 0.9}, ""},
		"one long job":         {1, 0, 1, &trend{Backlog: 1, ConsumerCapacity: 1}, ""},
		"a burst":              {1, 900, 5, &trend{Incoming: 40, Consumed: 10, Growth: 30}, ""},
		"new consumer":         {1, 900, 5, &trend{Incoming: 9, Growth: 9, Backlog: 600, ConsumerCapacity: 1}, ""},
		"draining":             {1, 900, 5, &trend{Consumed: 9, Growth: -9, Backlog: 900}, ""},
		"constant backlog":     {1, 900, 5, &trend{Incoming: 20.1, Consumed: 20, Growth: 0.1, Backlog: 900}, whySlow},
		"short backlog":        {1, 90, 5, &trend{Incoming: 20.1, Consumed: 20, Growth: 0.1, Backlog: 90}, ""},
		"few rejections":       {1, 0, 1, &trend{Incoming: 50, Consumed: 49, Rejected: 1, ConsumerCapacity: 1}, ""},
		"consumer just left":   {0, 9, 0, &trend{Incoming: 5, Consumed: 4, Growth: 1}, whyUnused},
		"forgotten":            {0, 5, 0, nil, whyUnused},
		"rejecting":            {1, 0, 0, &trend{Incoming: 5, Rejected: 5, ConsumerCapacity: 1}, whyRejected},
		"poison message":       {1, 0, 1, &trend{Redelivered: 90, Backlog: 1, ConsumerCapacity: 1}, whyRequeued},
		"hanging":              {1, 5, 3, &trend{Backlog: 8}, whyUnsettled},
		"hanging at the limit": {1, 5, 3, &trend{Incoming: 5, Discarded: 5, Backlog: 8}, whyUnsettled},
		"hanging, no prefetch": {1, 0, 300, &trend{Incoming: 5, Growth: 5, Backlog: 150, ConsumerCapacity: 1}, whyUnsettled},
		"not reading":          {1, 5, 0, &trend{Backlog: 5}, whyIdle},
		"slow":                 {1, 50, 3, &trend{Incoming: 9, Consumed: 8, Growth: 1, Backlog: 23}, whySlow},
		"slow, no prefetch":    {1, 0, 300, &trend{Incoming: 9, Consumed: 4, Growth: 5, Backlog: 150, ConsumerCapacity: 1}, whySlow},
		"overflowing":          {1, 50, 3, &trend{Incoming: 9, Consumed: 4, Discarded: 5, Backlog: 53}, whyFull},
		"old leader, idle":     {1, 0, 0, nil, ""},
		"old leader, hanging":  {1, 5, 3, nil, whyUnsettled},
	} {
		q := &adminv1.Queue{Consumers: c.consumers, MessagesReady: c.ready, MessagesUnacknowledged: c.unacked, Trend: c.trend}
		if got := Why(q, false); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	polled := &adminv1.Queue{MessagesReady: 1, Trend: &trend{Incoming: 5, Consumed: 5}, Rates: &adminv1.MessageRates{Got: 5}}
	if got := Why(polled, false); got != "" {
		t.Errorf("emptied by basic.get: got %q, want none", got)
	}
}

func TestWhyKnowsFeatures(t *testing.T) {
	t.Parallel()
	type (
		queue = adminv1.Queue
		trend = adminv1.QueueTrend
		waits = adminv1.QueueWaits
	)
	growing := &trend{Incoming: 10, Consumed: 8, Growth: 2, Backlog: 20, ConsumerCapacity: 1}
	still, full := &trend{Backlog: 20, ConsumerCapacity: 1}, &trend{Incoming: 1, Consumed: 1, Backlog: 5}
	for name, c := range map[string]struct {
		q         *queue
		want      string
		attention bool
	}{
		"paused":              {&queue{Consumers: 1, Paused: true, Trend: &trend{Backlog: 5}}, whyPaused, true},
		"stuck group":         {&queue{Consumers: 1, Trend: growing, Waits: &waits{HeldBack: 40, StandingMs: 20_000}}, whyStuckGroup, true},
		"long job in a group": {&queue{Consumers: 1, Trend: still, Waits: &waits{HeldBack: 40, StandingMs: 60_000}}, "", false},
		"forgotten group":     {&queue{Consumers: 1, Trend: still, Waits: &waits{HeldBack: 1, StandingMs: 600_000}}, whyStuckGroup, true},
		"busy group":          {&queue{Consumers: 2, Trend: growing, Waits: &waits{HeldBack: 400}}, whyBusyGroup, true},
		"slow with groups":    {&queue{Consumers: 1, MessagesUnacknowledged: 5, Trend: growing, Waits: &waits{HeldBack: 400}}, whySlow, true},
		"blocking":            {&queue{Consumers: 1, Trend: full, Waits: &waits{Blocking: true}}, whyBlocking, true},
		"polled at its rate":  {&queue{MessagesReady: 5, Waits: &waits{RateLimited: true}}, whyRate, true},
		"full for its rate": {&queue{Consumers: 1, MessagesReady: 5, Waits: &waits{RateLimited: true, Refusing: true},
			Trend: &adminv1.QueueTrend{Backlog: 5, Consumed: 1, ConsumerCapacity: 1}}, whyRate, true},
		"slower than its rate": {&queue{Consumers: 1, MessagesReady: 5, Waits: &waits{RateLimited: true},
			Trend: &adminv1.QueueTrend{Backlog: 5, Incoming: 2, Consumed: 1, Growth: 1}}, whySlow, true},
		"refusing":               {&queue{Consumers: 1, Trend: full, Waits: &waits{Refusing: true}}, whyRefusing, true},
		"blocked for a burst":    {&queue{Consumers: 1, Trend: &trend{Consumed: 9}, Waits: &waits{Blocking: true}}, "", false},
		"full because they hang": {&queue{Consumers: 1, MessagesUnacknowledged: 1, Trend: &trend{Backlog: 5}, Waits: &waits{Blocking: true}}, whyUnsettled, true},
		"dead letters":           {&queue{MessagesDlx: 3, Trend: &trend{DeadLettersStuck: true}}, whyDeadLetters, true},
		"sleeping device":        {&queue{Name: "mqtt-subscription-meterqos1"}, whyOffline, false},
		"retry queue":            {&queue{Trend: &trend{Discarded: 5}, Waits: &waits{Delays: true}}, whyDelays, false},
		"full retry queue":       {&queue{Waits: &waits{Delays: true, Refusing: true}}, whyRefusing, true},
	} {
		c.q.MessagesReady = 5
		if got := Why(c.q, false); got != c.want || NeedsAttention(c.q, got) != c.attention {
			t.Errorf("%s: got %q, want %q and attention %v", name, got, c.want, c.attention)
		}
	}
	if got := Why(&queue{Consumers: 1, Trend: &trend{Redelivered: 1, Backlog: 1}}, true); got != whyLeases {
		t.Errorf("short lease: got %q", got)
	}
}
