#!/usr/bin/env ruby
# Speaks to a broker with Bunny, the common client for Ruby, as an application would, and fails when an answer is not the expected one.
#
#     bunny_scenario.rb amqp://guest:guest@127.0.0.1:5672/ [SCENARIO]...
#
# Each scenario has a connection and queues of its own, all gone at the end. RabbitMQ passes all of them. Those named run, or all but
# "blocked", which needs a broker that is short of memory or disk.

require "bunny"
require "timeout"

PATIENCE = 10 # seconds
$stdout.sync = true
URL, *NAMES = ARGV
abort "usage: bunny_scenario.rb AMQP_URL [SCENARIO]..." unless URL

def expect(want, got)
  raise "got #{got.inspect}, want #{want.inspect}" unless want == got
end

def connect(**options)
  Bunny.new(URL.chomp("/"), **options).start
end

# take waits for an element of a queue between threads.
def take(queue)
  Timeout.timeout(PATIENCE) { queue.pop }
end

# refused runs a block with a channel of its own, which the broker must close with what the client makes an error of.
def refused(connection, error, text)
  channel = connection.create_channel
  begin
    yield channel
  rescue error => e
    expect(text, e.message)
    expect([true, true], [channel.closed?, connection.open?])
  else
    raise "nothing refused; expected: #{text}"
  end
end

SCENARIOS = {
  declare: lambda do |connection|
    channel = connection.create_channel
    queue = channel.queue("ruby.declare", durable: true, arguments: { "x-max-length" => 100 })
    expect([0, 0], [queue.message_count, queue.consumer_count])
    expect(true, channel.queue("", exclusive: true).name.start_with?("amq.gen-"))
    orders = channel.topic("ruby.orders", durable: true)
    all = channel.fanout("ruby.all", durable: true)
    orders.bind(all)
    queue.bind(orders, routing_key: "orders.#")
    all.publish("routed", routing_key: "orders.new.today", persistent: true)
    all.publish("lost", routing_key: "other")
    info, _, body = queue.pop
    expect(["ruby.all", "orders.new.today", "routed"], [info.exchange, info.routing_key, body])
    expect([nil, nil, nil], queue.pop)
    expect(true, connection.queue_exists?("ruby.declare"))
    expect(false, connection.queue_exists?("ruby.absent"))
    [all, orders, queue].each(&:delete)
  end,

  properties: lambda do |connection|
    channel = connection.create_channel
    queue = channel.queue("", exclusive: true)
    time = Time.at(1_700_000_000)
    headers = {
      "text" => "Grüße, 世界 🐇".b, "whole" => 1, "negative" => -5, "large" => 2**40, "real" => 1.5, "flag" => true, "none" => nil,
      "time" => time, "list" => [1, "two", [3], { "four" => 4 }], "table" => { "inner" => { "deep" => false } }
    }
    sent = {
      content_type: "text/plain", content_encoding: "utf-8", headers: headers, priority: 7, correlation_id: "c", reply_to: "r",
      expiration: "60000", message_id: "m", timestamp: time.to_i, type: "t", user_id: "guest", app_id: "a"
    }
    queue.publish("Grüße", persistent: true, **sent)
    _, properties, body = queue.pop
    expect("Grüße", body.force_encoding("utf-8"))
    got = properties.to_hash
    expect(2, got.delete(:delivery_mode))
    expect(headers, got.delete(:headers))
    expect(sent.except(:headers).merge(timestamp: time), got)
  end,

  confirm: lambda do |connection|
    channel = connection.create_channel
    channel.confirm_select
    queue = channel.queue("ruby.confirm", durable: true)
    200.times { |i| queue.publish(i.to_s, persistent: true) }
    expect(true, channel.wait_for_confirms)
    expect(200, queue.message_count)
    returned = Queue.new
    exchange = channel.default_exchange
    exchange.on_return { |info, _, body| returned << [info.reply_code, info.reply_text, info.routing_key, body] }
    exchange.publish("lost", routing_key: "ruby.absent", mandatory: true)
    expect(true, channel.wait_for_confirms)
    expect([312, "NO_ROUTE", "ruby.absent", "lost"], take(returned))
    queue.purge
    expect(0, queue.message_count)
    queue.delete
    full = channel.queue("", exclusive: true, arguments: { "x-max-length" => 1, "x-overflow" => "reject-publish" })
    2.times { full.publish("m") }
    expect(false, channel.wait_for_confirms)
    expect(1, channel.nacked_set.size)
  end,

  prefetch: lambda do |connection|
    channel = connection.create_channel
    queue = channel.queue("ruby.prefetch", durable: true)
    25.times { |i| queue.publish(i.to_s) }
    channel.prefetch(10)
    got = Queue.new
    consumer = queue.subscribe(manual_ack: true) { |info, _, body| got << [info, body] }
    first = Array.new(10) { take(got) }
    expect((0..9).map(&:to_s), first.map(&:last))
    expect([15, 0], [queue.message_count, got.size])
    channel.ack(first.last[0].delivery_tag, true)
    expect((10..19).map(&:to_s), Array.new(10) { take(got)[1] })
    consumer.cancel
    channel.close # gives back what was not acknowledged
    queue = connection.create_channel.queue("ruby.prefetch", durable: true)
    expect(15, queue.message_count)
    info, _, body = queue.pop
    expect(["10", true], [body, info.redelivered?])
    queue.delete
  end,

  requeue: lambda do |connection|
    channel = connection.create_channel
    queue = channel.queue("", exclusive: true)
    %w[a b c].each { |body| queue.publish(body) }
    info, _, body = queue.pop(manual_ack: true)
    expect(["a", false, 2], [body, info.redelivered?, queue.message_count])
    channel.reject(info.delivery_tag, true)
    info, _, body = queue.pop(manual_ack: true)
    expect(["a", true], [body, info.redelivered?])
    channel.nack(info.delivery_tag, false, false)
    queue.pop(manual_ack: true)
    channel.recover
    info, _, body = queue.pop
    expect(["b", true], [body, info.redelivered?])
  end,

  # A refusal closes its channel; the connection goes on.
  refusals: lambda do |connection|
    queue = connection.create_channel.queue("ruby.refusals", durable: true)
    refused(connection, Bunny::NotFound, "NOT_FOUND - no queue 'ruby.absent' in vhost '/'") { |c| c.queue("ruby.absent", passive: true) }
    refused(connection, Bunny::PreconditionFailed, "PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'ruby.refusals' in " \
      "vhost '/': received 'false' but current is 'true'") { |c| c.queue("ruby.refusals") }
    refused(connection, Bunny::AccessRefused, "ACCESS_REFUSED - exchange name 'amq.mine' contains reserved prefix 'amq.*'") { |c| c.direct("amq.mine") }
    channel = connection.create_channel
    closed = Queue.new
    channel.on_error { |_, close| closed << [close.reply_code, close.reply_text] }
    channel.ack(4711)
    expect([406, "PRECONDITION_FAILED - unknown delivery tag 4711"], take(closed))
    queue.delete
  end,

  transaction: lambda do |connection|
    channel = connection.create_channel
    queue = channel.queue("ruby.tx", durable: true)
    channel.tx_select
    queue.publish("1", persistent: true)
    expect(0, queue.message_count)
    channel.tx_commit
    expect(1, queue.message_count)
    queue.publish("2", persistent: true)
    channel.tx_rollback
    info, = queue.pop(manual_ack: true)
    channel.ack(info.delivery_tag)
    channel.tx_commit
    channel.close
    queue = connection.create_channel.queue("ruby.tx", durable: true)
    expect(0, queue.message_count)
    queue.delete
  end,

  rpc: lambda do |connection|
    serving = connection.create_channel
    requests = serving.queue("", exclusive: true)
    requests.subscribe do |_, properties, body|
      serving.default_exchange.publish("#{body} indeed", routing_key: properties.reply_to, correlation_id: properties.correlation_id)
    end
    channel = connection.create_channel
    answers = Queue.new
    replies = channel.queue("amq.rabbitmq.reply-to", no_declare: true)
    replies.subscribe { |_, properties, body| answers << [properties.correlation_id, body] }
    channel.default_exchange.publish("well", routing_key: requests.name, reply_to: "amq.rabbitmq.reply-to", correlation_id: "7")
    expect(["7", "well indeed"], take(answers))
  end,

  cancel: lambda do |connection|
    channel = connection.create_channel
    queue = channel.queue("ruby.cancel", durable: true)
    cancelled = Queue.new
    consumer = Bunny::Consumer.new(channel, queue)
    consumer.on_cancellation { |cancel| cancelled << cancel.consumer_tag }
    queue.subscribe_with(consumer)
    connection.create_channel.queue_delete("ruby.cancel")
    expect(consumer.consumer_tag, take(cancelled))
    channel.queue("", exclusive: true) # the channel is still usable
  end,

  large: lambda do |connection|
    channel = connection.create_channel
    channel.confirm_select
    queue = channel.queue("ruby.large", durable: true)
    sent = Random.new(1).bytes(12 << 20)
    queue.publish(sent, persistent: true)
    expect(true, channel.wait_for_confirms)
    _, _, body = queue.pop
    expect(true, sent == body)
    queue.delete
  end,

  # Either side ends a connection without heartbeats after two of them have been missed.
  heartbeat: lambda do |_|
    connection = connect(heartbeat: 3, automatically_recover: false)
    expect(3, connection.heartbeat)
    sleep 12
    expect(true, connection.open?)
    connection.create_channel.queue("", exclusive: true)
    connection.close
  end,

  blocked: lambda do |connection|
    reasons = Queue.new
    connection.on_blocked { |blocked| reasons << blocked.reason }
    connection.create_channel.default_exchange.publish("waits", routing_key: "ruby.absent")
    expect("low on", take(reasons)[0, 6])
  end
}.freeze

names = NAMES.empty? ? SCENARIOS.keys - [:blocked] : NAMES.map(&:to_sym)
failed = names.reject do |name|
  connection = connect
  SCENARIOS.fetch(name).call(connection)
  connection.close unless name == :blocked # a blocked connection gets no answer
  puts "#{name}: ok"
  true
rescue StandardError => e
  puts e.full_message(highlight: false), "#{name}: FAILED"
end
exit failed.empty?
