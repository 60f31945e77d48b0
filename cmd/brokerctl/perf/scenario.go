package perf

import (
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Scenario is a load with a name, so that it can be measured again, and on another broker.
type Scenario struct {
	Name  string
	About string // one line
	set   func(*Options)
}

// scenarioTime is the duration of a scenario that has no message count.
const scenarioTime = 10 * time.Second

// Options returns what to run, on the local broker.
func (s *Scenario) Options() Options {
	o := DefaultOptions()
	o.QueuePattern = "perf-" + s.Name + "-%d"
	if s.set(&o); o.Count == 0 && o.Duration == 0 {
		o.Duration = scenarioTime
	}
	return o
}

// FindScenario returns the scenario with this name, nil if there is none.
func FindScenario(name string) *Scenario {
	for i := range Scenarios {
		if Scenarios[i].Name == name {
			return &Scenarios[i]
		}
	}
	return nil
}

// Scenarios lists all scenarios.
var Scenarios = []Scenario{
	{"publish", "1,000,000 small messages that nobody consumes", func(o *Options) {
		o.Consumers, o.Count = 0, 1_000_000
	}},
	{"consumers", "100,000 consumers of 1,000 queues", func(o *Options) {
		o.Producers, o.Consumers, o.Channels, o.Queues = 10, 100_000, 1000, 1000
		o.Prefetch, o.Rate = 10, 1000
	}},
	{"mixed", "4 producers and 4 consumers with acknowledgements", func(o *Options) {
		o.Producers, o.Consumers, o.Queues, o.Prefetch = 4, 4, 4, 1000
	}},
	{"large", "bodies of 1 MiB", func(o *Options) {
		o.Size, o.AutoAck = 1<<20, true
	}},
	{"connections", "10,000 connections, half of them publish once a second", func(o *Options) {
		o.Producers, o.Consumers, o.Queues, o.Rate, o.Prefetch = 5000, 5000, 100, 1, 10
	}},
	{"persistent", "persistent messages, confirmed and acknowledged", persistent},
	{"wan", "the same with 100 ms from the client to the broker and back", func(o *Options) {
		persistent(o)
		o.LineDelay = 50 * time.Millisecond
	}},
	{"prefetch", "10 producers at full speed beside 10 consumers that take one message at a time", func(o *Options) {
		o.Producers, o.Consumers, o.Queues, o.Prefetch = 10, 10, 10, 1
	}},
	{"rate", "100 producers of 1,000 messages a second each, 100 queues, 100 consumers: look at the latency", func(o *Options) {
		o.Producers, o.Consumers, o.Queues, o.Rate, o.AutoAck = 100, 100, 100, 1000, true
	}},
	{"fanout", "each message to 100 queues", func(o *Options) {
		o.Exchange, o.ExchangeType = "perf-fanout", "fanout"
		o.Consumers, o.Queues, o.AutoAck = 100, 100, true
	}},
	{"topic", "a topic exchange with 10,000 bindings that are used in turn", func(o *Options) {
		o.Exchange, o.ExchangeType, o.Bindings, o.AutoAck = "perf-topic", "topic", 10_000, true
	}},
	{"headers", "a headers exchange with 10,000 bindings that are used in turn", func(o *Options) {
		o.Exchange, o.ExchangeType, o.Bindings, o.AutoAck = "perf-headers", "headers", 10_000, true
	}},
	{"backlog", "10,000,000 small messages that nobody consumes", func(o *Options) {
		o.Consumers, o.Count = 0, 10_000_000
	}},
	{"replicated", "persistent messages of a replicated queue", func(o *Options) {
		persistent(o)
		o.QueueArguments = wire.Table{}.Set("x-queue-type", wire.String("quorum"))
	}},
	{"transient", "small transient messages without confirms or acknowledgements", func(o *Options) {
		o.AutoAck = true
	}},
	{"confirm", "persistent messages of 1 KiB, each confirm awaited", confirmEach},
	{"confirm-50", "the same with 50 producers and 5 consumers", func(o *Options) {
		confirmEach(o)
		o.Producers, o.Consumers = 50, 5
	}},
	{"confirm-queues", "the same with 50 queues, each with a producer and a consumer with prefetch 1", func(o *Options) {
		confirmEach(o)
		o.Producers, o.Consumers, o.Queues, o.Prefetch = 50, 50, 50, 1
	}},
	{"confirm-large", "persistent messages of 100 KiB, with a window of 16 confirms", func(o *Options) {
		confirmEach(o)
		o.Size, o.Confirm = 100<<10, 16
	}},
	{"confirm-window", "persistent messages of 1 KiB, with a window of 1,000 confirms", func(o *Options) {
		persistent(o)
		o.Size = 1024
	}},
	{"tx", "a transaction for each persistent message", func(o *Options) {
		everyday(o)
		o.Operation, o.Consumers = OpTx, 0
	}},
	{"rpc", "transient requests and replies by direct reply-to, one at a time", func(o *Options) {
		everyday(o)
		o.Operation, o.Persistent = OpRPC, false
	}},
	{"get", "basic.get and an acknowledgement for each of 100,000 waiting messages", func(o *Options) {
		fromBacklog(o)
		o.Operation = OpGet
	}},
	{"worker", "a consumer with prefetch 1 acknowledges each of 100,000 waiting messages", func(o *Options) {
		fromBacklog(o)
		o.Operation, o.Prefetch = OpWorker, 1
	}},
	{"connect", "connect, declare, publish with a confirm and close, for each message", func(o *Options) {
		everyday(o)
		o.Operation, o.Consumers = OpConnect, 0
	}},
	{"services", "20 producers await each confirm; distinct messages of 1 KiB, a topic exchange, 50 queues, single acks", services},
	{"services-rate", "services at 1,000 messages a second", func(o *Options) {
		services(o)
		o.Rate = 50
	}},
	{"services-100", "services with a window of 100 confirms", func(o *Options) {
		services(o)
		o.Confirm = 100
	}},
	{"services-large", "services with messages of 32 KiB that reach 5 queues each", func(o *Options) {
		services(o)
		o.Size, o.Copies = 32<<10, 5
	}},
	{"services-lag", "services at 1,000 messages a second for five minutes, with consumers a minute behind", func(o *Options) {
		services(o)
		o.Rate, o.Confirm, o.ConsumerLag, o.Duration = 50, 100, time.Minute, 5*time.Minute
	}},
	{"churn", "20 clients declare, bind, use and delete an exclusive queue for each message", func(o *Options) {
		everyday(o)
		o.Operation, o.Producers, o.Consumers, o.Queues = OpChurn, 20, 0, 0
		o.Exchange, o.ExchangeType = "perf-churn", "topic"
	}},
}

func services(o *Options) {
	everyday(o)
	o.Services, o.Exchange, o.ExchangeType = true, "perf-services", "topic"
	o.Producers, o.Consumers, o.Queues, o.Confirm, o.Prefetch, o.MultiAck = 20, 50, 50, 1, 50, 1
}

func everyday(o *Options) { o.Size, o.Persistent, o.Durable = 1024, true, true }

func confirmEach(o *Options) {
	everyday(o)
	o.Confirm, o.Prefetch = 1, 100
}

func fromBacklog(o *Options) {
	everyday(o)
	o.Producers, o.Count, o.Duration = 0, 100_000, scenarioTime
}

func persistent(o *Options) {
	o.Persistent, o.Durable, o.Confirm, o.Prefetch, o.MultiAck = true, true, 1000, 1000, 100
}
