package perf

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Limits of the options.
const (
	maxProducers = 1 << 16 // a stamp has 16 bits for the producer
	maxConsumers = 1 << 20
	maxQueues    = 1 << 20
	maxSize      = 128 << 20 // what RabbitMQ takes by default
	maxWindow    = 1 << 20
)

// Options say what to run. The zero value is not valid; start from [DefaultOptions].
type Options struct {
	// URIs are the brokers, which connections use in turn. The control connection uses the first.
	// With mqtt:// or mqtts://, the queues are topics and nothing is declared.
	URIs []string
	// QoS is that of MQTT messages and subscriptions.
	QoS int
	// ConnectAhead is how many connections are opened at the same time, 0 for 32.
	ConnectAhead int
	// AMQP10 makes producers and consumers speak AMQP 1.0. Messages are sent settled without
	// Confirm, and delivered settled with AutoAck. Prefetch is the credit.
	AMQP10 bool
	// BareAddresses uses the names of queues as their addresses, and declares nothing. It is for
	// brokers that do not speak 0-9-1.
	BareAddresses bool
	// Stream makes the queues streams, of which each consumer receives all messages.
	Stream bool
	// StreamURIs, if any, replace URIs for producers and consumers, which then speak the stream
	// protocol, and whose Prefetch counts chunks. They imply Stream.
	StreamURIs []string
	// Offset is where the consumers of a stream start: first, last, or next, which is the default.
	Offset string

	// Operation, if not empty, is what each client repeats, one at a time. Count is then the number
	// of operations per client, and for OpGet and OpWorker also its share of the backlog.
	Operation Operation

	// Producers and Consumers are numbers of channels. Either may be zero.
	Producers, Consumers int
	// Channels is how many producers, or consumers, share a connection.
	Channels int

	// Queues is the number of queues, which may be 0. Producer i uses the queues i, i+Producers,
	// ... modulo Queues, and consumers likewise, so that each queue is served on both sides.
	Queues int
	// QueuePattern names the queues, with %d for the number. A single queue needs no %d.
	QueuePattern string
	// Exchange is where to publish, empty for the default exchange.
	Exchange string
	// ExchangeType is direct, fanout, topic or headers. Queues are bound by their names. A message
	// goes to one queue, or to all if RoutingKey is set or the exchange is a fanout.
	ExchangeType string
	// RoutingKey is the routing key of all messages, or the header "key" for a headers exchange.
	RoutingKey string
	// BindingKey, such as a topic pattern, replaces RoutingKey in the bindings.
	BindingKey string
	// Bindings, if above Queues, is the number of bindings. Their routing keys are used in turn.
	Bindings int
	// RoutingKeys, if not 0, is the number of routing keys that go to a fanout exchange in turn.
	RoutingKeys int
	// Services makes the clients behave as separate services do, see services.go. It needs a topic
	// exchange. Each message then reaches Copies queues, or one if that is 0.
	Services bool
	Copies   int
	// QueueArguments are the arguments of queue.declare.
	QueueArguments wire.Table
	// Predeclared uses the existing exchange, queues and bindings, and deletes nothing.
	Predeclared bool
	// Durable and AutoDelete are the flags of queues and exchange.
	Durable, AutoDelete bool

	// Size is the body length in bytes. 8 bytes hold the send time, 16 also the sequence number.
	Size int
	// Persistent publishes with delivery mode 2.
	Persistent bool
	// Mandatory asks for messages to be returned if no queue takes them.
	Mandatory bool
	// Confirm limits the unconfirmed messages per producer; 0 publishes without confirms.
	Confirm int
	// Rate is the number of messages per second and producer, 0 for as fast as possible.
	Rate float64

	// Prefetch is the prefetch count of each consumer, 0 for no limit.
	Prefetch int
	// AutoAck consumes without acknowledgements.
	AutoAck bool
	// MultiAck is the number of messages per acknowledgement, 0 for all that were read together.
	MultiAck int
	// ConsumerDelay is how long a consumer works on each message.
	ConsumerDelay time.Duration
	// Work is the mean time before a message is acknowledged, and varies by half of that either way.
	// Unlike with ConsumerDelay, a consumer works on all its prefetched messages at once.
	Work time.Duration
	// ConsumerLag is the age at which consumers take a message, which keeps up a backlog.
	ConsumerLag time.Duration

	// LineDelay is a one-way network delay, which is simulated in this process.
	LineDelay time.Duration

	// Count is the number of messages per producer, 0 for no limit. The run ends when all arrive.
	Count int64
	// Duration is how long the load runs after Warmup, 0 for no limit.
	Duration time.Duration
	// Warmup runs the load before anything is counted.
	Warmup time.Duration
	// Drain goes on consuming until the queues are empty.
	Drain bool
	// DrainTimeout ends draining when nothing arrives for this long though something is missing.
	DrainTimeout time.Duration
	// Verify checks that every message arrives in every queue once and in order. It implies Drain.
	Verify bool

	// Purge empties the queues before the run. Keep keeps the queues and exchange that it created.
	Purge, Keep bool

	// BrokerPIDs are the broker's processes on this machine, for Report.Broker. It needs Linux.
	BrokerPIDs []int

	// ReportInterval is the length of an interval of the series and of the progress output.
	ReportInterval time.Duration
	// Progress receives a line per interval and notices; nil for none.
	Progress io.Writer
}

// DefaultOptions returns an endless run of one producer and one consumer on the local broker.
func DefaultOptions() Options {
	return Options{
		URIs:           []string{"amqp://guest:guest@127.0.0.1:5672/"},
		Producers:      1,
		Consumers:      1,
		Channels:       1,
		Queues:         1,
		QueuePattern:   "perf-%d",
		ExchangeType:   "direct",
		Size:           stampLen,
		DrainTimeout:   30 * time.Second,
		ReportInterval: time.Second,
	}
}

// Validate reports every option that is out of range or conflicts with another.
func (o *Options) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(len(o.URIs) > 0, "at least one URI is needed")
	for i, u := range slices.Concat(o.URIs, o.StreamURIs) {
		e, err := parseURI(u)
		check(err == nil, "%v", err)
		check(err != nil || e.stream == (i >= len(o.URIs)), "URI %q: stream URIs, and no others, start with rabbitmq-stream", redact(u))
		check(err != nil || e.mqtt == o.usesMQTT(), "URI %q: either all URIs or none start with mqtt", redact(u))
	}
	check(o.QoS == 0 || o.usesMQTT() && (o.QoS == 1 || o.QoS == 2), "a QoS must be 0 to 2, and needs an mqtt:// URI")
	check(o.ConnectAhead >= 0, "connect-ahead must not be negative")
	if o.usesMQTT() {
		check(o.Channels == 1 && o.Exchange == "" && o.Prefetch == 0 && o.MultiAck == 0 && o.Operation == "" && len(o.QueueArguments) == 0 &&
			!o.AMQP10 && !o.Stream && !o.Mandatory && !o.Persistent && !o.AutoAck && !o.Purge,
			"options for channels, exchanges, declarations, persistence and acknowledgements do not apply to MQTT: use a QoS")
		check(o.Queues > 0, "MQTT needs a topic: queues must be at least 1")
		check(o.Confirm <= maxMQTTWindow && (o.Confirm == 0 || o.QoS > 0), "over MQTT the confirm window needs QoS 1 or 2, and is at most %d", maxMQTTWindow)
	}
	check(streamStarts[o.Offset] != 0, "offset %q is none of first, last, next", o.Offset)
	check(o.Offset == "" || o.usesStreams(), "an offset needs streams")
	check(!o.usesStreams() || !o.AutoAck && !o.AutoDelete && !o.Purge && o.Operation == "",
		"auto-ack, auto-delete, purge and scenarios of single operations do not apply to streams")
	if len(o.StreamURIs) > 0 {
		check(o.Channels == 1 && o.Exchange == "" && !o.Mandatory && o.MultiAck == 0,
			"channels, exchange, mandatory and multi-ack do not apply to the stream protocol")
		check(o.Queues >= 1 && (o.Producers == 0 || o.Producers >= o.Queues) && (o.Consumers == 0 || o.Consumers >= o.Queues),
			"over the stream protocol each producer and consumer uses one stream, so there must be at least as many as streams")
		check(o.Size <= maxStreamSize, "size must be at most %d bytes for the stream protocol", maxStreamSize)
	}
	check(!o.BareAddresses || o.AMQP10 && o.Exchange == "" && !o.Purge, "bare addresses need AMQP 1.0, and neither an exchange nor purge")
	if o.AMQP10 {
		check(o.Channels == 1 && o.ExchangeType != "headers" && o.Bindings == 0 && len(o.StreamURIs) == 0 && o.Operation == "",
			"channels, headers exchanges, bindings, stream URIs and scenarios of single operations do not apply to AMQP 1.0")
		check((o.Producers == 0 || o.Producers >= o.Queues || o.RoutingKey != "" || o.ExchangeType == "fanout") && (o.Consumers == 0 || o.Consumers >= o.Queues),
			"over AMQP 1.0 each producer and consumer uses one address, so there must be at least as many as queues")
		check(o.Size <= maxSize10, "size must be at most %d bytes for AMQP 1.0", maxSize10)
	}
	check(o.Producers >= 0 && o.Producers <= maxProducers, "producers must be 0 to %d", maxProducers)
	check(o.Consumers >= 0 && o.Consumers <= maxConsumers, "consumers must be 0 to %d", maxConsumers)
	check(o.Producers > 0 || o.Consumers > 0, "there must be a producer or a consumer")
	check(o.Channels >= 1 && o.Channels <= 65535, "channels must be 1 to 65535")
	check(o.Queues >= 0 && o.Queues <= maxQueues, "queues must be 0 to %d", maxQueues)
	check(o.Queues > 0 || o.Consumers == 0, "consumers need a queue")
	check(o.Queues <= 1 || strings.Contains(o.QueuePattern, "%d"), "the pattern of several queues needs %%d for the number")
	check(strings.Count(o.QueuePattern, "%") == strings.Count(o.QueuePattern, "%d") && strings.Count(o.QueuePattern, "%") <= 1,
		"the queue pattern may hold %%d once and no other %%")
	check(o.QueuePattern != "", "the queue pattern must not be empty")
	check(slices.Contains([]string{"direct", "fanout", "topic", "headers"}, o.ExchangeType),
		"exchange type %q is none of direct, fanout, topic, headers", o.ExchangeType)
	check(o.Exchange != "" || o.RoutingKey == "" || o.Queues == 0,
		"a routing key for the default exchange is the name of a queue: give it as the queue pattern, or give 0 queues")
	check(o.Exchange != "" || o.ExchangeType == "direct", "an exchange type needs an exchange")
	check(o.Exchange != "" || o.BindingKey == "", "a binding key needs an exchange")
	check(o.BindingKey == "" || o.RoutingKey != "", "a binding key needs a routing key")
	check(o.Bindings >= 0 && o.Bindings <= maxQueues, "bindings must be 0 to %d", maxQueues)
	check(o.Bindings == 0 || o.Exchange != "" && o.ExchangeType != "fanout" && o.RoutingKey == "" && o.Queues > 0,
		"several bindings need an exchange that is no fanout, queues, and no routing key")
	check(o.RoutingKeys >= 0 && int64(o.RoutingKeys) <= (1<<30)/(int64(max(o.Size, 0))+256), "routing keys must be 0 or more, and one message for each must fit in 1 GiB")
	check(o.RoutingKeys == 0 || o.ExchangeType == "fanout" && !o.Verify && !o.AMQP10, "several routing keys need a fanout exchange, AMQP 0-9-1 and no verification")
	check(o.Bindings <= o.Queues || !o.Verify, "verification needs one binding for each queue")
	check(len(o.Exchange) <= 255 && len(o.RoutingKey) <= 255 && len(o.BindingKey) <= 255 && len(o.QueuePattern) <= 245,
		"names are at most 255 bytes long")
	check(o.Size >= 0 && o.Size <= maxSize, "size must be 0 to %d bytes", maxSize)
	check(o.Confirm >= 0 && o.Confirm <= maxWindow, "the confirm window must be 0 to %d", maxWindow)
	check(o.Rate >= 0 && o.Rate <= 1e9, "rate must be 0 to 1e9 messages per second")
	check(o.Prefetch >= 0 && o.Prefetch <= 65535, "prefetch must be 0 to 65535")
	check(o.MultiAck >= 0, "multi-ack must not be negative")
	check(o.Prefetch == 0 || o.MultiAck <= o.Prefetch, "multi-ack above prefetch would never acknowledge")
	check(o.ConsumerDelay >= 0, "the consumer delay must not be negative")
	check(o.ConsumerDelay == 0 || o.Channels == 1, "a consumer delay needs a connection per consumer (1 channel)")
	check(o.Count >= 0 && o.Count < 1<<sequenceBits, "count must be 0 to %d", int64(1)<<sequenceBits-1)
	check(o.Count == 0 || !o.onlyConsumes(), "a count is for producers")
	check(o.LineDelay >= 0 && o.LineDelay <= time.Minute, "the delay of the line must be 0 to 1m")
	check(o.Duration >= 0 && o.Warmup >= 0, "durations must not be negative")
	check(o.ReportInterval >= 10*time.Millisecond, "the report interval must be at least 10ms")
	check(o.DrainTimeout > 0, "the drain timeout must be positive")
	check(!o.Verify || o.Size >= stampLen, "verification needs messages of at least %d bytes", stampLen)
	check(!o.Verify || o.Consumers > 0, "verification needs consumers")
	check(!o.Verify || o.Producers > 0 || !o.Predeclared || o.Drain || o.Duration > 0, "verification needs an end: drain or duration")
	check(o.Work >= 0, "the time of work must not be negative")
	check(o.Work == 0 || o.Prefetch > 0 && o.MultiAck <= 1 && !o.AutoAck && !o.AMQP10 && len(o.StreamURIs) == 0 && o.Operation == "",
		"work needs AMQP 0-9-1 and a prefetch count, and excludes auto-ack, multi-ack and scenarios of single operations")
	check(o.ConsumerLag >= 0, "the consumer lag must not be negative")
	check(o.ConsumerLag == 0 || o.Channels == 1 && o.Size >= timeLen && o.Operation == "" && o.Count == 0 && !o.Drain && !o.Verify,
		"a consumer lag needs 1 channel and messages of at least %d bytes, and excludes count, drain, verify and scenarios of single operations", timeLen)
	check(o.Copies == 0 || o.Services && o.Copies > 0 && o.Queues%o.Copies == 0, "copies needs services, and must divide the number of queues")
	if o.Services {
		check(o.ExchangeType == "topic" && o.Queues > 0 && o.RoutingKey == "" && o.Bindings == 0 && !o.Mandatory && !o.AMQP10,
			"services need a topic exchange and queues, and exclude a routing key, bindings, mandatory and AMQP 1.0")
		check(float64(o.Producers)*float64(o.Queues/max(o.Copies, 1))*float64(o.Size+512) <= 1<<30,
			"with services, one message from each producer to each queue must fit in 1 GiB")
	}
	if op := o.Operation; op != "" {
		check(o.Channels == 1 && o.Confirm == 0 && o.MultiAck == 0 && o.Rate == 0 && o.ConsumerDelay == 0 && !o.Mandatory && !o.Drain && !o.Verify,
			"%s runs one operation at a time: channels, confirm, multi-ack, rate, consumer-delay, mandatory, drain and verify do not apply", op)
		if op == OpChurn {
			check(o.Exchange != "" && (o.ExchangeType == "topic" || o.ExchangeType == "direct") && o.Queues == 0,
				"churn needs a topic or direct exchange, and 0 queues: it declares its own")
		} else {
			check(o.Exchange == "", "%s uses the default exchange", op)
			check(o.Queues >= 1 && o.Queues <= o.callers(), "%s needs a queue, and a client for each queue", op)
		}
		check(op != OpRPC || o.Consumers > 0, "rpc needs a consumer that replies")
		check(!op.needsBacklog() || o.Producers == 0 && o.Count > 0, "%s needs a count of messages to fill the queue with, and no producers", op)
	}
	return errors.Join(errs...)
}

func (o *Options) usesStreams() bool { return o.Stream || len(o.StreamURIs) > 0 }

// setStreamDefaults fills in what streams require.
func (o *Options) setStreamDefaults() {
	o.Stream, o.Durable = true, true
	o.QueueArguments = slices.Clone(o.QueueArguments).Set("x-queue-type", wire.String("stream"))
	if len(o.StreamURIs) > 0 {
		o.Confirm, o.Prefetch = cmp.Or(o.Confirm, defaultStreamWindow), cmp.Or(o.Prefetch, defaultCredit)
	} else {
		o.Prefetch = cmp.Or(o.Prefetch, min(max(defaultStreamPrefetch, o.MultiAck), 65535))
	}
}

// callers returns how many clients run the operation.
func (o *Options) callers() int {
	if o.Operation.needsBacklog() {
		return o.Consumers
	}
	return o.Producers
}

// onlyConsumes reports whether the run has neither producers nor callers whose end it can wait for.
func (o *Options) onlyConsumes() bool { return o.Producers == 0 && o.Operation == "" }
