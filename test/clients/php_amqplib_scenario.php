<?php
// Speaks to a broker with php-amqplib, the common client for PHP, as an application would, and fails when an answer is not the
// expected one.
//
//     php php_amqplib_scenario.php amqp://guest:guest@127.0.0.1:5672/ [SCENARIO]...
//
// Each scenario has a connection and queues of its own, all gone at the end. RabbitMQ passes all of them. Those named run, or all but
// "blocked", which needs a broker that is short of memory or disk.

require_once 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Channel\AMQPChannel;
use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Exception\AMQPProtocolChannelException;
use PhpAmqpLib\Exchange\AMQPExchangeType;
use PhpAmqpLib\Message\AMQPMessage;
use PhpAmqpLib\Wire\AMQPTable;

const PATIENCE = 10; // seconds

function expect($want, $got): void
{
    if ($want !== $got) {
        throw new UnexpectedValueException('got ' . var_export($got, true) . ', want ' . var_export($want, true));
    }
}

function connect(int $heartbeat = 0): AMQPStreamConnection
{
    $url = parse_url($GLOBALS['argv'][1]);
    return new AMQPStreamConnection(
        $url['host'], $url['port'], $url['user'], $url['pass'], '/', false, 'AMQPLAIN', null, 'en_US', 3.0, PATIENCE, null, false, $heartbeat
    );
}

/** Runs an attempt on a channel of its own, which the broker must close. */
function refused(AMQPStreamConnection $connection, int $code, string $text, callable $attempt): void
{
    $channel = $connection->channel();
    try {
        $attempt($channel);
    } catch (AMQPProtocolChannelException $e) {
        expect([$code, $text], [$e->amqp_reply_code, $e->amqp_reply_text]);
        expect([false, true], [$channel->is_open(), $connection->isConnected()]);
        return;
    }
    throw new UnexpectedValueException("nothing refused; expected: $text");
}

/** Makes a server-named exclusive queue. */
function own(AMQPChannel $channel, array $arguments = []): string
{
    return $channel->queue_declare('', false, false, true, false, false, new AMQPTable($arguments))[0];
}

$scenarios = [
    'declare' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $arguments = new AMQPTable(['x-max-length' => 100]);
        expect(['php.declare', 0, 0], $channel->queue_declare('php.declare', false, true, false, false, false, $arguments));
        expect('amq.gen-', substr(own($channel), 0, 8));
        $channel->exchange_declare('php.topic', AMQPExchangeType::TOPIC, false, true, false);
        $channel->exchange_declare('php.fanout', AMQPExchangeType::FANOUT, false, true, false);
        $channel->exchange_bind('php.topic', 'php.fanout');
        $channel->queue_bind('php.declare', 'php.topic', 'orders.#');
        $channel->basic_publish(new AMQPMessage('routed'), 'php.fanout', 'orders.new');
        $channel->basic_publish(new AMQPMessage('lost'), 'php.fanout', 'other');
        $message = $channel->basic_get('php.declare', true);
        expect(['php.fanout', 'orders.new', 'routed'], [$message->getExchange(), $message->getRoutingKey(), $message->getBody()]);
        expect(null, $channel->basic_get('php.declare'));
        $channel->exchange_delete('php.fanout');
        $channel->exchange_delete('php.topic');
        $channel->queue_delete('php.declare');
    },

    'properties' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $queue = own($channel);
        $headers = new AMQPTable([
            'text' => 'Grüße, 世界 🐇', 'ключ' => 1, 'negative' => -5, 'large' => 2 ** 40, 'flag' => true, 'none' => null,
            'time' => new DateTime('@1700000000'), 'list' => [1, 'two', [3], ['four' => 4]], 'table' => ['inner' => ['deep' => false]],
        ]);
        $headers->set('decimal', new PhpAmqpLib\Wire\AMQPDecimal(1234567, 3));
        $sent = [
            'content_type' => 'text/plain', 'content_encoding' => 'utf-8', 'application_headers' => $headers,
            'delivery_mode' => AMQPMessage::DELIVERY_MODE_PERSISTENT, 'priority' => 7, 'correlation_id' => 'c', 'reply_to' => 'r',
            'expiration' => '60000', 'message_id' => 'm', 'timestamp' => 1700000000, 'type' => 't', 'user_id' => 'guest', 'app_id' => 'a',
            'cluster_id' => 'x',
        ];
        $channel->basic_publish(new AMQPMessage('Grüße', $sent), '', $queue);
        $message = $channel->basic_get($queue, true);
        expect('Grüße', $message->getBody());
        $got = $message->get_properties();
        expect(var_export($headers->getNativeData(), true), var_export($got['application_headers']->getNativeData(), true));
        unset($got['application_headers'], $sent['application_headers']);
        ksort($got);
        ksort($sent);
        expect(array_map('strval', $sent), array_map('strval', $got));
    },

    'confirm' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $channel->queue_declare('php.confirm', false, true, false, false);
        $acked = $nacked = 0;
        $returned = [];
        $channel->set_ack_handler(function () use (&$acked) { $acked++; });
        $channel->set_nack_handler(function () use (&$nacked) { $nacked++; });
        $channel->set_return_listener(function ($code, $text, $exchange, $key, $message) use (&$returned) {
            $returned[] = [$code, $text, $key, $message->getBody()];
        });
        $channel->confirm_select();
        for ($i = 0; $i < 200; $i++) {
            $message = new AMQPMessage("$i", ['delivery_mode' => AMQPMessage::DELIVERY_MODE_PERSISTENT]);
            $channel->batch_basic_publish($message, '', 'php.confirm');
        }
        $channel->publish_batch();
        $channel->wait_for_pending_acks(PATIENCE);
        expect([200, 0], [$acked, $nacked]);
        $channel->basic_publish(new AMQPMessage('lost'), '', 'php.absent', true);
        $channel->wait_for_pending_acks_returns(PATIENCE);
        expect([[312, 'NO_ROUTE', 'php.absent', 'lost']], $returned);
        expect(200, $channel->queue_purge('php.confirm'));
        $channel->queue_delete('php.confirm');
        $full = own($channel, ['x-max-length' => 1, 'x-overflow' => 'reject-publish']);
        $channel->basic_publish(new AMQPMessage('1'), '', $full);
        $channel->basic_publish(new AMQPMessage('2'), '', $full);
        $channel->wait_for_pending_acks(PATIENCE);
        expect([202, 1], [$acked, $nacked]);
    },

    'prefetch' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $channel->queue_declare('php.prefetch', false, true, false, false);
        for ($i = 0; $i < 25; $i++) {
            $channel->basic_publish(new AMQPMessage("$i"), '', 'php.prefetch');
        }
        $channel->basic_qos(0, 10, false);
        $got = [];
        $consume = function (int $count) use ($channel, &$got) {
            while (count($got) < $count) {
                $channel->wait(null, false, PATIENCE);
            }
        };
        $tag = $channel->basic_consume('php.prefetch', '', false, false, false, false, function ($message) use (&$got) { $got[] = $message; });
        $consume(10);
        expect(15, $channel->queue_declare('php.prefetch', true)[1]);
        expect(10, count($got));
        $got[9]->ack(true);
        $consume(20);
        expect(array_map('strval', range(0, 19)), array_map(function ($message) { return $message->getBody(); }, $got));
        $channel->basic_cancel($tag);
        $channel->close(); // gives back what was not acknowledged
        $channel = $connection->channel();
        $message = $channel->basic_get('php.prefetch', true);
        expect(['10', true, 14], [$message->getBody(), $message->isRedelivered(), $message->getMessageCount()]);
        $channel->queue_delete('php.prefetch');
    },

    'requeue' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $queue = own($channel);
        foreach (['a', 'b', 'c'] as $body) {
            $channel->basic_publish(new AMQPMessage($body), '', $queue);
        }
        $first = $channel->basic_get($queue);
        expect(['a', false, 2], [$first->getBody(), $first->isRedelivered(), $first->getMessageCount()]);
        $first->nack(true);
        $again = $channel->basic_get($queue);
        expect(['a', true], [$again->getBody(), $again->isRedelivered()]);
        $again->reject(false);
        $channel->basic_get($queue);
        $channel->basic_recover(true);
        $last = $channel->basic_get($queue, true);
        expect(['b', true], [$last->getBody(), $last->isRedelivered()]);
    },

    // A refusal closes its channel; the connection goes on.
    'refusals' => function (AMQPStreamConnection $connection) {
        $connection->channel()->queue_declare('php.refusals', false, true, false, false);
        refused($connection, 404, "NOT_FOUND - no queue 'php.absent' in vhost '/'", function ($c) { $c->queue_declare('php.absent', true); });
        refused(
            $connection, 406, "PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'php.refusals' in vhost '/': received 'false' but"
                . " current is 'true'", function ($c) { $c->queue_declare('php.refusals', false, false, false, false); }
        );
        refused($connection, 406, 'PRECONDITION_FAILED - unknown delivery tag 4711', function ($c) {
            $c->basic_ack(4711);
            $c->queue_declare();
        });
        $connection->channel()->queue_delete('php.refusals');
    },

    'transaction' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $channel->queue_declare('php.tx', false, true, false, false);
        $count = function () use ($connection) { return $connection->channel()->queue_declare('php.tx', true)[1]; };
        $channel->tx_select();
        $channel->basic_publish(new AMQPMessage('1'), '', 'php.tx');
        expect(0, $count());
        $channel->tx_commit();
        expect(1, $count());
        $channel->basic_publish(new AMQPMessage('2'), '', 'php.tx');
        $channel->tx_rollback();
        $channel->basic_get('php.tx')->ack();
        $channel->tx_commit();
        $channel->close();
        expect(0, $count());
        $connection->channel()->queue_delete('php.tx');
    },

    'rpc' => function (AMQPStreamConnection $connection) {
        $server = $connection->channel();
        $queue = own($server);
        $server->basic_consume($queue, '', false, true, false, false, function ($request) use ($server) {
            $reply = new AMQPMessage($request->getBody() . ' indeed', ['correlation_id' => $request->get('correlation_id')]);
            $server->basic_publish($reply, '', $request->get('reply_to'));
        });
        $client = $connection->channel();
        $answer = null;
        $client->basic_consume('amq.rabbitmq.reply-to', '', false, true, false, false, function ($reply) use (&$answer) { $answer = $reply; });
        $request = new AMQPMessage('well', ['correlation_id' => '7', 'reply_to' => 'amq.rabbitmq.reply-to']);
        $client->basic_publish($request, '', $queue);
        $server->wait(null, false, PATIENCE);
        $client->wait(null, false, PATIENCE);
        expect(['well indeed', '7'], [$answer->getBody(), $answer->get('correlation_id')]);
    },

    'cancel' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $channel->queue_declare('php.cancel', false, true, false, false);
        $tag = $channel->basic_consume('php.cancel', '', false, true, false, false, function () {});
        $connection->channel()->queue_delete('php.cancel');
        try {
            $channel->wait(null, false, PATIENCE);
        } catch (PhpAmqpLib\Exception\AMQPBasicCancelException $e) {
            expect($tag, $e->consumerTag);
            own($channel); // the channel is still usable
            return;
        }
        throw new UnexpectedValueException('no basic.cancel');
    },

    'large' => function (AMQPStreamConnection $connection) {
        $channel = $connection->channel();
        $channel->confirm_select();
        $channel->queue_declare('php.large', false, true, false, false);
        $body = random_bytes(12 << 20);
        $channel->basic_publish(new AMQPMessage($body, ['delivery_mode' => AMQPMessage::DELIVERY_MODE_PERSISTENT]), '', 'php.large');
        $channel->wait_for_pending_acks(PATIENCE);
        expect(true, $channel->basic_get('php.large', true)->getBody() === $body);
        $channel->queue_delete('php.large');
    },

    // Either side ends a connection without heartbeats after two of them have been missed.
    'heartbeat' => function () {
        $connection = connect(3);
        expect(3, $connection->getHeartbeat());
        for ($end = microtime(true) + 12; microtime(true) < $end; usleep(200000)) {
            $connection->checkHeartBeat();
        }
        own($connection->channel());
        $connection->close();
    },

    'blocked' => function (AMQPStreamConnection $connection) {
        $reason = null;
        $connection->set_connection_block_handler(function ($why) use (&$reason) { $reason = $why; });
        $connection->channel()->basic_publish(new AMQPMessage('waits'), '', 'php.absent');
        $connection->wait(null, false, PATIENCE);
        expect('low on', substr((string) $reason, 0, 6));
    },
];

if ($argc < 2) {
    fwrite(STDERR, "usage: php_amqplib_scenario.php AMQP_URL [SCENARIO]...\n");
    exit(64);
}
$names = array_slice($argv, 2) ?: array_diff(array_keys($scenarios), ['blocked']);
$failed = 0;
foreach ($names as $name) {
    $connection = connect();
    $connection->set_close_on_destruct($name !== 'blocked'); // a blocked connection gets no answer
    try {
        $scenarios[$name]($connection);
        echo "$name: ok\n";
    } catch (Throwable $e) {
        echo "$e\n$name: FAILED\n";
        $failed++;
    }
    unset($connection);
}
exit($failed ? 1 : 0);
