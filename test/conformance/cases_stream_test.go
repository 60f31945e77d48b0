package conformance

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/stream"
)

// emptyStream declares the stream s, and filledStream publishes a, b and c to it, one at a time.
const (
	emptyStream = `
		> queue.declare queue=s durable @x-queue-type=stream
		< queue.declare-ok queue=s`
	filledStream = emptyStream + `
		p> confirm.select
		p< confirm.select-ok
		p> basic.publish routing-key=s delivery-mode=2 body=a
		p< basic.ack delivery-tag=1
		p> basic.publish routing-key=s delivery-mode=2 body=b
		p< basic.ack delivery-tag=2
		p> basic.publish routing-key=s delivery-mode=2 body=c
		p< basic.ack delivery-tag=3`
	prefetchOne = `
		> basic.qos prefetch-count=1
		< basic.qos-ok`
	prefetchTen = `
		> basic.qos prefetch-count=10
		< basic.qos-ok`
	// trackedStream has delivered its three messages to a consumer whose offset the broker keeps.
	trackedStream = filledStream + prefetchTen + `
		> basic.consume queue=s consumer-tag=t @x-stream-offset=first @x-stream-automatic-offset-tracking=true
		< basic.consume-ok consumer-tag=t
		< basic.deliver … body=a
		< basic.deliver … body=b
		< basic.deliver … body=c`
	trackedAgain = `
		> channel.close
		< channel.close-ok
		b> basic.qos prefetch-count=1
		b< basic.qos-ok
		b> basic.consume queue=s consumer-tag=t @x-stream-automatic-offset-tracking=true
		b< basic.consume-ok consumer-tag=t`
)

// startsAt checks the first message of a consumer. Two more, d and e, are published after it began.
func startsAt(id string, argument, body script) conformanceCase {
	return conformanceCase{id: id, about: "a stream is read with " + string(argument), script: filledStream + prefetchOne + `
		> basic.consume queue=s consumer-tag=t ` + argument + `
		< basic.consume-ok consumer-tag=t
		p> basic.publish routing-key=s body=d
		p> basic.publish routing-key=s body=e
		< basic.deliver … body=` + body}
}

func refusesConsumer(id string, name, value script) conformanceCase {
	return conformanceCase{id: id, about: "a stream refuses " + string(name+"="+value), script: emptyStream + prefetchOne + `
		> basic.consume queue=s @` + name + `=` + value + `
		< channel.close 406 PRECONDITION_FAILED - invalid arg '` + name + `' for queue 's' in vhost '/'… (60,20)`}
}

func refusesDeclaration(id string, name, value script) conformanceCase {
	return conformanceCase{id: id, about: "a stream has no " + string(name), script: `
		> queue.declare queue=s durable @x-queue-type=stream @` + name + `=` + value + `
		< channel.close 406 PRECONDITION_FAILED - invalid arg '` + name + `' for queue 's' in vhost '/' of queue type rabbit_stream_queue (50,10)`}
}

// restoreTwo puts two messages of 1,000 bytes into the stream s, which no alarm prevents.
func restoreTwo(r *run) error {
	b, record := r.target.broker, block.AppendRecord(nil, &block.Record{Properties: []byte{0, 0}, Body: make([]byte, 1000)})
	_, err := b.CallStream(b.State().Queue("/", "s"), stream.Request{Op: stream.OpRestore, Runs: []stream.Run{{Records: record}, {First: 1, Records: record}}})
	return err
}

var streamCases = []conformanceCase{
	{id: "S18.1a", about: "a transaction feeds a stream through an exchange", script: emptyStream + prefetchOne + `
		> queue.bind queue=s exchange=amq.topic routing-key=k.*
		< queue.bind-ok
		> tx.select
		< tx.select-ok
		> basic.publish exchange=amq.topic routing-key=k.1 body=never
		> tx.rollback
		< tx.rollback-ok
		> basic.publish exchange=amq.topic routing-key=k.2 delivery-mode=2 body=x
		> tx.commit
		< tx.commit-ok
		> basic.consume queue=s consumer-tag=t @x-stream-offset=first
		< basic.consume-ok consumer-tag=t
		< basic.deliver consumer-tag=t delivery-tag=1 exchange=amq.topic routing-key=k.2 … body=x
		> basic.ack delivery-tag=1
		> tx.commit
		< tx.commit-ok`},
	{id: "S18.1b", about: "dead letters feed a stream", script: emptyStream + prefetchOne + `
		> queue.declare queue=q durable @x-message-ttl=0 @x-dead-letter-exchange='' @x-dead-letter-routing-key=s
		< queue.declare-ok queue=q
		> basic.publish routing-key=q delivery-mode=2 body=x
		> basic.consume queue=s consumer-tag=t @x-stream-offset=first
		< basic.consume-ok consumer-tag=t
		< basic.deliver consumer-tag=t delivery-tag=1 routing-key=s … body=x`},
	{id: "S18.2a", about: "a stream needs a prefetch limit", script: emptyStream + `
		> basic.consume queue=s
		< channel.close 406 PRECONDITION_FAILED - consumer prefetch count is not set for stream queue 's' in vhost '/' (60,20)`},
	{id: "S18.2b", about: "a stream needs acknowledgements", script: emptyStream + prefetchOne + `
		> basic.consume queue=s no-ack
		0< connection.close 540 NOT_IMPLEMENTED - automatic acknowledgement not supported by stream queue 's' in vhost '/' (60,20)`},
	{id: "S18.2c", about: "a stream refuses a global prefetch limit", script: emptyStream + prefetchOne + `
		> basic.qos prefetch-count=5 global
		< basic.qos-ok
		> basic.consume queue=s
		0< connection.close 540 NOT_IMPLEMENTED - queue 's' in vhost '/' does not support global qos (60,20)`},
	{id: "S18.2d", about: "settling only gives credit", script: filledStream + prefetchOne + `
		> basic.consume queue=s consumer-tag=t @x-stream-offset=first
		< basic.consume-ok consumer-tag=t
		< basic.deliver … body=a
		< (nothing)
		> basic.ack delivery-tag=1
		< basic.deliver … body=b
		> basic.nack delivery-tag=2 requeue
		< basic.deliver … body=c
		> basic.reject delivery-tag=3
		> basic.consume queue=s consumer-tag=u @x-stream-offset=first
		< basic.consume-ok consumer-tag=u
		< basic.deliver consumer-tag=u … body=a`},
	startsAt("S18.3a", "", "d"),
	startsAt("S18.3b", "@x-stream-offset=next", "d"),
	startsAt("S18.3c", "@x-stream-offset=last", "c"),
	startsAt("S18.3d", "@x-stream-offset=1", "b"),
	startsAt("S18.3e", "@x-stream-offset=l:4", "e"),
	startsAt("S18.3f", "@x-stream-offset=-1", "a"),
	startsAt("S18.3g", "@x-stream-offset='1h'", "a"),
	startsAt("S18.3h", "@x-stream-offset=T:1000", "a"),
	startsAt("S18.3i", "@x-stream-offset=T:9000000000", "d"),
	refusesConsumer("S18.3j", "x-stream-offset", "'1d'"),
	refusesConsumer("S18.3k", "x-stream-offset", "'5'"),
	refusesConsumer("S18.3l", "x-stream-offset", "soon"),
	refusesConsumer("S18.3m", "x-stream-offset", "true"),
	{id: "S18.4a", about: "a delivery has its offset", script: filledStream + prefetchOne + `
		> basic.consume queue=s consumer-tag=t @x-stream-offset=2
		< basic.consume-ok consumer-tag=t
		< basic.deliver consumer-tag=t delivery-tag=1 routing-key=s headers={x-stream-offset:2l} delivery-mode=2 body=c`},
	{id: "S18.4b", about: "a stream keeps all properties", script: emptyStream + prefetchOne + `
		> basic.publish routing-key=s @x-stream-offset=7 @t={a:[1]} expiration=0 cluster-id=c body=x
		> basic.consume queue=s consumer-tag=t @x-stream-offset=first
		< basic.consume-ok consumer-tag=t
		< basic.deliver consumer-tag=t delivery-tag=1 routing-key=s headers={t:{a:[1I]},x-stream-offset:0l} expiration=0 cluster-id=c body=x`},
	{id: "S18.5a", about: "filters", script: filledStream + prefetchOne + `
		p> basic.publish routing-key=s @x-stream-filter-value=red body=red
		p< basic.ack delivery-tag=4
		p> basic.publish routing-key=s @x-stream-filter-value=blue body=blue
		p< basic.ack delivery-tag=5
		> basic.consume queue=s consumer-tag=t @x-stream-offset=first @x-stream-filter=blue
		< basic.consume-ok consumer-tag=t
		< basic.deliver … body=blue
		> basic.consume queue=s consumer-tag=u @x-stream-offset=2 @x-stream-filter=[green,blue] @x-stream-match-unfiltered=true
		< basic.consume-ok consumer-tag=u
		< basic.deliver … body=c
		> basic.ack delivery-tag=2
		< basic.deliver … body=blue`},
	refusesConsumer("S18.5b", "x-stream-filter", "[a,1]"),
	{id: "S18.6", about: "the size limit needs no further message", script: `
		> queue.declare queue=s durable @x-queue-type=stream @x-max-length-bytes=1500
		< queue.declare-ok queue=s
		> confirm.select
		< confirm.select-ok
		> basic.publish routing-key=s body=x*1000
		< basic.ack delivery-tag=1
		> basic.publish routing-key=s body=x*1000
		< basic.ack delivery-tag=2
		~> queue.declare queue=s passive
		< queue.declare-ok queue=s message-count=1`},
	{id: "S18.6a", about: "retention works during alarms", on: desperate, do: map[string]func(*run) error{"fill": restoreTwo}, script: `
		> queue.declare queue=s durable @x-queue-type=stream @x-max-length-bytes=1500
		< queue.declare-ok queue=s
		~p> basic.publish exchange=amq.fanout
		p0< connection.blocked …
		cut p
		do fill
		~> queue.declare queue=s passive
		< queue.declare-ok queue=s message-count=1`},
	{id: "S18.7a", about: "a stream has no basic.get", script: emptyStream + `
		> basic.get queue=s
		0< connection.close 540 NOT_IMPLEMENTED - basic.get not supported by stream queues queue 's' in vhost '/' (60,70)`},
	{id: "S18.7b", about: "a stream has no queue.purge", script: emptyStream + `
		> queue.purge queue=s
		0< connection.close 540 NOT_IMPLEMENTED - queue.purge not supported by stream queues queue 's' in vhost '/' (50,30)`},
	{id: "S18.7c", about: "deleting a stream ignores if-empty and cancels its consumers", script: filledStream + prefetchOne + `
		> basic.consume queue=s consumer-tag=t
		< basic.consume-ok consumer-tag=t
		p> queue.delete queue=s if-empty
		p< queue.delete-ok
		< basic.cancel consumer-tag=t no-wait`},
	refusesDeclaration("S18.7d", "x-message-ttl", "5"),
	refusesDeclaration("S18.7e", "x-expires", "5"),
	refusesDeclaration("S18.7f", "x-max-length", "5"),
	refusesDeclaration("S18.7g", "x-overflow", "drop-head"),
	refusesDeclaration("S18.7h", "x-dead-letter-exchange", "x"),
	refusesDeclaration("S18.7i", "x-max-priority", "5"),
	refusesDeclaration("S18.7j", "x-single-active-consumer", "true"),
	{id: "S18.8a", about: "the stored offset ends the unbroken run of acknowledgements", script: trackedStream + `
		> basic.ack delivery-tag=3
		> basic.ack delivery-tag=1` + trackedAgain + `
		b< basic.deliver … body=b`},
	{id: "S18.8b", about: "a consumer that acknowledged nothing starts where it did before", script: trackedStream + trackedAgain + `
		b< basic.deliver … body=a`},
	{id: "S18.8c", about: "a requeue ends the run, a rejection does not", script: trackedStream + `
		> basic.reject delivery-tag=1
		> basic.reject delivery-tag=2 requeue
		> basic.ack delivery-tag=3` + trackedAgain + `
		b< basic.deliver … body=b`},
	{id: "S18.8d", about: "only committed acknowledgements count", script: trackedStream + `
		> tx.select
		< tx.select-ok
		> basic.ack delivery-tag=2 multiple
		> tx.commit
		< tx.commit-ok
		> basic.ack delivery-tag=3` + trackedAgain + `
		b< basic.deliver … body=c`},
	refusesConsumer("S18.8e", "x-stream-automatic-offset-tracking", "true"),
}
