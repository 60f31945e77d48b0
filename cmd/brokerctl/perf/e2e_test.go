//go:build e2e

package perf

import (
	"cmp"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// startBroker builds brokerd, runs it on a free port and returns its URI.
func startBroker(t *testing.T, flags ...string) string {
	t.Helper()
	dir, address := t.TempDir(), testnet.FreeAddress(t)
	p := &testproc.Process{
		Program: filepath.Join(dir, "brokerd"), Args: []string{"--amqp-listen", address, "--data-dir", filepath.Join(dir, "data")}, LogFile: filepath.Join(dir, "log"),
	}
	p.Args = append(p.Args, flags...)
	if err := testproc.Build(t.Context(), "brokerd", p.Program, "-tags", testproc.Checked); err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Signal(syscall.SIGTERM)
		if state, err := p.Wait(testwait.Patience); err != nil || !state.Success() {
			t.Errorf("brokerd: %v, %v\n%s", state, err, p.Log(0))
			p.Kill()
		}
		testlog.Check(t, p.Log(0))
	})
	if err := p.Listening(address); err != nil {
		t.Fatal(err)
	}
	return "amqp://guest:guest@" + address
}

func TestBroker(t *testing.T) {
	native, mqtt := testnet.FreeAddress(t), testnet.FreeAddress(t)
	devices := []string{"mqtt://guest:guest@" + mqtt}
	uri := startBroker(t, "--stream-listen", native, "--mqtt-listen", mqtt)
	for _, c := range []struct {
		name     string
		change   func(o *Options)
		received int64
	}{
		{"transient", func(o *Options) { o.Count = 50_000 }, 50_000},
		{"persistent and confirmed", func(o *Options) {
			o.Count, o.Persistent, o.Durable, o.Confirm, o.Prefetch = 20_000, true, true, 500, 200
		}, 20_000},
		{"each confirm awaited", func(o *Options) { o.Count, o.Confirm, o.Queues = 500, 1, 2 }, 500},
		{"single acknowledgements", func(o *Options) { o.Count, o.MultiAck, o.Prefetch = 5_000, 1, 10 }, 5_000},
		{"automatic acknowledgements", func(o *Options) { o.Count, o.AutoAck = 20_000, true }, 20_000},
		{"many of each on few connections", func(o *Options) {
			o.Producers, o.Consumers, o.Queues, o.Channels, o.Count, o.Confirm = 6, 10, 4, 3, 5_000, 50
		}, 30_000},
		{"fanout", func(o *Options) { o.Exchange, o.ExchangeType, o.Queues, o.Count = "perf.f", "fanout", 3, 5_000 }, 15_000},
		{"topic", func(o *Options) {
			o.Exchange, o.ExchangeType, o.RoutingKey, o.BindingKey, o.Queues, o.Count = "perf.t", "topic", "a.b", "a.#", 2, 5_000
		}, 10_000},
		{"headers", func(o *Options) { o.Exchange, o.ExchangeType, o.Queues, o.Count = "perf.h", "headers", 2, 5_000 }, 5_000},
		{"large", func(o *Options) { o.Size, o.Count, o.Confirm = 300_000, 200, 10 }, 200},
		{"work", func(o *Options) { o.Work, o.Prefetch, o.Count = time.Millisecond, 20, 500 }, 500},
		{"services", func(o *Options) { services(o); o.URIs, o.Copies, o.Count = []string{uri, uri}, 5, 20 }, 2_000},
		{"streams", func(o *Options) { o.Stream, o.Count, o.Queues, o.Consumers = true, 10_000, 2, 3 }, 15_000},
		{"stream protocol", func(o *Options) {
			o.StreamURIs, o.Offset, o.Count, o.Producers, o.Consumers = []string{"rabbitmq-stream://" + native}, "first", 20_000, 2, 3
		}, 120_000},
		{"large over the stream protocol", func(o *Options) {
			o.StreamURIs, o.Size, o.Count, o.Confirm = []string{"rabbitmq-stream://" + native}, 700_000, 20, 4
		}, 20},
		{"1.0 settled", func(o *Options) { o.AMQP10, o.AutoAck, o.Count = true, true, 50_000 }, 50_000},
		{"1.0 durable", func(o *Options) {
			o.AMQP10, o.Count, o.Persistent, o.Durable, o.Confirm, o.Prefetch, o.MultiAck = true, 5_000, true, true, 500, 100, 70
		}, 5_000},
		{"1.0 one by one", func(o *Options) { o.AMQP10, o.Count, o.Confirm, o.Prefetch = true, 300, 1, 1 }, 300},
		{"1.0 large fanout", func(o *Options) {
			o.AMQP10, o.Size, o.Count, o.Exchange, o.ExchangeType, o.Queues, o.Consumers = true, 300_000, 50, "perf.f", "fanout", 2, 2
		}, 100},
		{"1.0 stream", func(o *Options) { o.AMQP10, o.Stream, o.Offset, o.Count = true, true, "first", 5_000 }, 5_000},
		{"1.0 bare addresses", func(o *Options) { o.AMQP10, o.BareAddresses, o.QueuePattern, o.Count = true, true, "bare", 100 }, 100},
		{"MQTT", func(o *Options) { o.URIs, o.Count, o.Consumers = devices, 10_000, 3 }, 30_000},
		{"MQTT QoS 1", func(o *Options) { o.URIs, o.QoS, o.Count, o.Confirm, o.Queues = devices, 1, 70_000, 500, 150 }, 70_000},
		{"MQTT QoS 2 large", func(o *Options) { o.URIs, o.QoS, o.Count, o.Size, o.Confirm = devices, 2, 20, 700_000, 4 }, 20},
		{"limited rate", func(o *Options) { o.Rate, o.Count = 10_000, 2_000 }, 2_000},
		{"auto-delete with arguments", func(o *Options) {
			o.AutoDelete, o.Count = true, 1_000
			o.QueueArguments = wire.Table{}.Set("x-max-length", wire.Int64(1_000_000))
		}, 1_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := DefaultOptions()
			o.URIs, o.Verify = []string{uri}, true
			c.change(&o)
			r, err := Run(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			if v := r.Verification; !v.OK || v.Received != c.received {
				t.Errorf("verification %+v, want %d received and nothing wrong", *v, c.received)
			}
			if o.Confirm > 0 && r.Confirmed.Total != r.Published.Total {
				t.Errorf("%d of %d confirmed", r.Confirmed.Total, r.Published.Total)
			}
		})
	}
	t.Run("operations", func(t *testing.T) { testOperations(t, uri) })
	t.Run("failed operations", func(t *testing.T) { testFailedOperations(t, uri) })
	t.Run("churn", func(t *testing.T) {
		o := FindScenario("churn").Options()
		o.URIs, o.Count, o.Duration = []string{uri}, 3, 0
		if r, err := Run(t.Context(), o); err != nil || r.Received.Total != 60 {
			t.Fatalf("%+v, %v", r, err)
		}
	})
	t.Run("work holds the prefetched messages", func(t *testing.T) {
		o := DefaultOptions()
		o.URIs, o.Rate, o.Prefetch, o.Work, o.Duration = []string{uri}, 1000, 3, time.Hour, 200*time.Millisecond
		if r, err := Run(t.Context(), o); err != nil || r.Received.Total > 3 {
			t.Fatalf("%+v, %v", r, err)
		}
	})
	t.Run("consumer lag", func(t *testing.T) {
		o := DefaultOptions()
		o.URIs, o.Rate, o.Prefetch, o.ConsumerLag, o.Duration = []string{uri}, 1000, 1, time.Hour, 200*time.Millisecond
		if r, err := Run(t.Context(), o); err != nil || r.Received.Total > 1 {
			t.Fatalf("%+v, %v", r, err)
		}
	})
	t.Run("fill and drain", func(t *testing.T) {
		fill := DefaultOptions()
		fill.URIs, fill.Consumers, fill.Count, fill.Keep = []string{uri}, 0, 30_000, true
		if r, err := Run(t.Context(), fill); err != nil || r.Published.Total != 30_000 {
			t.Fatalf("%+v, %v", r, err)
		}
		drain := DefaultOptions()
		drain.URIs, drain.Producers, drain.Consumers, drain.Drain, drain.Verify = []string{uri}, 0, 2, true, true
		r, err := Run(t.Context(), drain)
		if err != nil || !r.Verification.OK || r.Received.Total != 30_000 {
			t.Fatalf("%+v, %v", r, err)
		}
	})
	t.Run("returned", func(t *testing.T) {
		o := DefaultOptions()
		o.URIs, o.Consumers, o.Queues, o.RoutingKey = []string{uri}, 0, 0, "nowhere"
		o.Mandatory, o.Confirm, o.Count = true, 100, 1_000
		if r, err := Run(t.Context(), o); err != nil || r.Returned != 1_000 || r.Confirmed.Total != 1_000 {
			t.Fatalf("%+v, %v", r, err)
		}
	})
}

func testOperations(t *testing.T, uri string) {
	for _, kind := range []string{"classic", "quorum"} {
		for name, want := range map[string][3]int64{
			"tx": {20, 20, 0}, "connect": {20, 20, 0}, "rpc": {20, 0, 20}, "get": {0, 0, 20}, "worker": {0, 0, 20},
		} {
			// Both types use the same name, so a queue that is left behind fails the second run.
			o := FindScenario(name).Options()
			o.URIs, o.Count, o.Duration = []string{uri}, 10, testwait.Patience
			o.Producers, o.Consumers = 2*o.Producers, 2*o.Consumers
			o.QueueArguments = wire.Table{}.Set("x-queue-type", wire.String(kind))
			r, err := Run(t.Context(), o)
			if err != nil {
				t.Fatalf("%s, %s: %v", name, kind, err)
			}
			if got := [3]int64{r.Published.Total, r.Confirmed.Total, r.Received.Total}; got != want {
				t.Errorf("%s, %s: published, confirmed and received %v, want %v", name, kind, got, want)
			}
			if l := cmp.Or(r.Latency, r.ConfirmLatency); l == nil || l.Count != 20 {
				t.Errorf("%s, %s: latency %+v, want 20 values", name, kind, l)
			}
		}
	}
}

func testFailedOperations(t *testing.T, uri string) {
	for _, c := range []struct{ name, overflow, want string }{
		{"connect", "reject-publish", "refused the message"},
		{"worker", "reject-publish", "filling the queues: the broker confirmed 1 of 5"},
		{"get", "drop-head", "the queue is empty"},
	} {
		o := FindScenario(c.name).Options()
		o.URIs, o.Count, o.Duration = []string{uri}, 5, testwait.Patience
		o.QueueArguments = wire.Table{}.Set("x-max-length", wire.Int64(1)).Set("x-overflow", wire.String(c.overflow))
		if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
