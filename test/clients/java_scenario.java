// Speaks to a broker with RabbitMQ's Java client as an application would, and fails when an answer is not the expected one.
//
//     java -cp /usr/share/java/amqp-client.jar:/usr/share/java/slf4j-api.jar:/usr/share/java/slf4j-nop.jar \
//         java_scenario.java amqp://guest:guest@127.0.0.1:5672/ [SCENARIO]...
//
// Each scenario has a connection and queues of its own, all gone at the end. RabbitMQ passes all of them. Those named run, or all but
// "blocked", which needs a broker that is short of memory or disk.

import com.rabbitmq.client.*;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.*;

class JavaScenario {
    static final int PATIENCE = 10; // seconds
    static final ConnectionFactory factory = new ConnectionFactory();

    interface Scenario {
        void play(Connection connection) throws Exception;
    }

    interface Attempt {
        void on(Channel channel) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        factory.setUri(args[0]);
        factory.setVirtualHost("/"); // the client takes the path "/" for a vhost without a name
        Map<String, Scenario> scenarios = new LinkedHashMap<>();
        scenarios.put("declare", JavaScenario::declare);
        scenarios.put("properties", JavaScenario::properties);
        scenarios.put("confirm", JavaScenario::confirm);
        scenarios.put("prefetch", JavaScenario::prefetch);
        scenarios.put("requeue", JavaScenario::requeue);
        scenarios.put("refusals", JavaScenario::refusals);
        scenarios.put("transaction", JavaScenario::transaction);
        scenarios.put("rpc", JavaScenario::rpc);
        scenarios.put("cancel", JavaScenario::cancel);
        scenarios.put("large", JavaScenario::large);
        scenarios.put("heartbeat", JavaScenario::heartbeat);
        scenarios.put("blocked", JavaScenario::blocked);
        List<String> names = new ArrayList<>(scenarios.keySet());
        names.remove("blocked");
        if (args.length > 1) names = Arrays.asList(args).subList(1, args.length);
        int failed = 0;
        for (String name : names) {
            Connection connection = factory.newConnection(name);
            try {
                scenarios.get(name).play(connection);
                System.out.println(name + ": ok");
            } catch (Throwable failure) {
                failure.printStackTrace(System.out);
                System.out.println(name + ": FAILED");
                failed++;
            }
            connection.abort(1000);
        }
        System.exit(failed == 0 ? 0 : 1);
    }

    static void declare(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        AMQP.Queue.DeclareOk ok = channel.queueDeclare("java.declare", true, false, false, Map.of("x-max-length", 100));
        expect("java.declare 0 0", ok.getQueue() + " " + ok.getMessageCount() + " " + ok.getConsumerCount());
        expect(true, channel.queueDeclare().getQueue().startsWith("amq.gen-"));
        channel.exchangeDeclare("java.topic", BuiltinExchangeType.TOPIC, true);
        channel.exchangeDeclare("java.headers", BuiltinExchangeType.HEADERS, true);
        channel.exchangeBind("java.topic", "java.headers", "", Map.of("x-match", "all", "color", "red"));
        channel.queueBind("java.declare", "java.topic", "orders.*");
        var red = new AMQP.BasicProperties.Builder().headers(Map.of("color", "red")).build();
        channel.basicPublish("java.headers", "orders.new", red, bytes("routed"));
        channel.basicPublish("java.headers", "other", red, bytes("lost"));
        channel.basicPublish("java.headers", "orders.new", null, bytes("lost"));
        GetResponse got = channel.basicGet("java.declare", true);
        expect("java.headers orders.new routed 0",
            got.getEnvelope().getExchange() + " " + got.getEnvelope().getRoutingKey() + " " + text(got.getBody()) + " " + got.getMessageCount());
        expect(null, channel.basicGet("java.declare", true));
        channel.exchangeDelete("java.headers");
        channel.exchangeDelete("java.topic");
        channel.queueDelete("java.declare");
    }

    /** All properties and all types of header values that the client can send. */
    static void properties(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        String queue = channel.queueDeclare().getQueue();
        Date date = new Date(1700000000000L);
        Map<String, Object> headers = new HashMap<>();
        headers.put("text", com.rabbitmq.client.impl.LongStringHelper.asLongString("Grüße, 世界 🐇"));
        headers.put("ключ", 1);
        headers.put("byte", (byte) -5);
        headers.put("short", (short) -300);
        headers.put("long", 1L << 40);
        headers.put("float", 1.5f);
        headers.put("double", Math.PI);
        headers.put("decimal", new BigDecimal("1234.567"));
        headers.put("date", date);
        headers.put("true", true);
        headers.put("null", null);
        headers.put("list", Arrays.asList(1, com.rabbitmq.client.impl.LongStringHelper.asLongString("two"), Arrays.asList(3L), Map.of("four", 4)));
        headers.put("table", Map.of("inner", Map.of("deep", date)));
        headers.put("bytes", new byte[] {0, -1, (byte) 206});
        AMQP.BasicProperties sent = new AMQP.BasicProperties("text/plain", "utf-8", headers, 2, 7, "correlation", "reply", "60000", "message",
            date, "type", "guest", "app", "cluster");
        channel.basicPublish("", queue, sent, bytes("Grüße"));
        GetResponse got = channel.basicGet(queue, true);
        expect("Grüße", text(got.getBody()));
        Map<String, Object> received = got.getProps().getHeaders();
        expect(true, Arrays.equals((byte[]) headers.get("bytes"), (byte[]) received.put("bytes", headers.get("bytes"))));
        expect(headers, received);
        expect(sent.toString(), got.getProps().toString());
    }

    static void confirm(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.queueDeclare("java.confirm", true, false, false, null);
        SortedSet<Long> open = new ConcurrentSkipListSet<>();
        CountDownLatch answered = new CountDownLatch(1);
        channel.addConfirmListener(
            (tag, multiple) -> {
                if (multiple) open.headSet(tag + 1).clear();
                else open.remove(tag);
                if (open.isEmpty()) answered.countDown();
            },
            (tag, multiple) -> System.out.println("nack " + tag));
        channel.confirmSelect();
        for (long i = 1; i <= 200; i++) open.add(i);
        for (int i = 0; i < 200; i++) {
            channel.basicPublish("", "java.confirm", MessageProperties.PERSISTENT_TEXT_PLAIN, bytes("" + i));
        }
        expect(true, answered.await(PATIENCE, TimeUnit.SECONDS));
        expect(200L, channel.messageCount("java.confirm"));

        BlockingQueue<String> returned = new LinkedBlockingQueue<>();
        channel.addReturnListener(r -> returned.add(r.getReplyCode() + " " + r.getReplyText() + " " + r.getRoutingKey() + " " + text(r.getBody())));
        channel.basicPublish("", "java.absent", true, null, bytes("lost"));
        channel.waitForConfirmsOrDie(PATIENCE * 1000);
        expect("312 NO_ROUTE java.absent lost", returned.poll()); // a return comes before its confirm
        expect(200, channel.queuePurge("java.confirm").getMessageCount());
        channel.queueDelete("java.confirm");

        String full = channel.queueDeclare("", false, true, true, Map.of("x-max-length", 1, "x-overflow", "reject-publish")).getQueue();
        channel.basicPublish("", full, null, bytes("1"));
        channel.basicPublish("", full, null, bytes("2"));
        expect(false, channel.waitForConfirms(PATIENCE * 1000));
    }

    static void prefetch(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.queueDeclare("java.prefetch", true, false, false, null);
        for (int i = 0; i < 25; i++) channel.basicPublish("", "java.prefetch", null, bytes("" + i));
        channel.basicQos(10);
        BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
        String consumer = channel.basicConsume("java.prefetch", (tag, delivery) -> deliveries.add(delivery), tag -> {});
        Delivery last = null;
        for (int i = 0; i < 10; i++) expect("" + i, text((last = next(deliveries)).getBody()));
        expect(15L, channel.messageCount("java.prefetch"));
        expect(0, deliveries.size());
        channel.basicAck(last.getEnvelope().getDeliveryTag(), true);
        for (int i = 10; i < 20; i++) expect("" + i, text((last = next(deliveries)).getBody()));
        channel.basicCancel(consumer);
        channel.close(); // gives back what was not acknowledged
        channel = connection.createChannel();
        expect("10 true", body(channel, "java.prefetch"));
        channel.queueDelete("java.prefetch");
    }

    static void requeue(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.queueDeclare("java.requeue", true, false, false, null);
        for (String body : List.of("a", "b", "c")) channel.basicPublish("", "java.requeue", null, bytes(body));
        GetResponse first = channel.basicGet("java.requeue", false);
        expect("a false 2", text(first.getBody()) + " " + first.getEnvelope().isRedeliver() + " " + first.getMessageCount());
        channel.basicNack(first.getEnvelope().getDeliveryTag(), false, true);
        expect("a true", body(channel, "java.requeue"));
        channel.basicReject(channel.basicGet("java.requeue", false).getEnvelope().getDeliveryTag(), false);
        channel.basicGet("java.requeue", false);
        channel.basicRecover(true);
        expect("b true", body(channel, "java.requeue"));
        channel.queueDelete("java.requeue");
    }

    /** A refusal closes its channel; the connection goes on. */
    static void refusals(Connection connection) throws Exception {
        connection.createChannel().queueDeclare("java.refusals", true, false, false, null);
        refused(connection, 404, "NOT_FOUND - no queue 'java.absent' in vhost '/'", c -> c.queueDeclarePassive("java.absent"));
        refused(connection, 404, "NOT_FOUND - no exchange 'java.absent' in vhost '/'", c -> c.exchangeDeclarePassive("java.absent"));
        refused(connection, 406, "PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'java.refusals' in vhost '/': received 'false' but"
            + " current is 'true'", c -> c.queueDeclare("java.refusals", false, false, false, null));
        refused(connection, 406, "PRECONDITION_FAILED - unknown delivery tag 4711", c -> {
            c.basicAck(4711, false);
            c.queueDeclare();
        });
        refused(connection, 404, "NOT_FOUND - no exchange 'java.absent' in vhost '/'", c -> {
            c.basicPublish("java.absent", "", null, bytes("lost"));
            c.queueDeclare();
        });
        refused(connection, 403, "ACCESS_REFUSED - queue name 'amq.mine' contains reserved prefix 'amq.*'",
            c -> c.queueDeclare("amq.mine", false, false, false, null));
        connection.createChannel().queueDelete("java.refusals");
    }

    static void refused(Connection connection, int code, String reason, Attempt attempt) throws Exception {
        Channel channel = connection.createChannel();
        ShutdownSignalException signal;
        try {
            attempt.on(channel);
            throw new AssertionError("nothing refused; expected: " + reason);
        } catch (IOException e) {
            signal = (ShutdownSignalException) e.getCause();
        } catch (AlreadyClosedException e) {
            signal = e;
        }
        AMQP.Channel.Close close = (AMQP.Channel.Close) signal.getReason();
        expect(code + " " + reason, close.getReplyCode() + " " + close.getReplyText());
        expect(false, channel.isOpen());
        expect(true, connection.isOpen());
    }

    static void transaction(Connection connection) throws Exception {
        Channel channel = connection.createChannel(), other = connection.createChannel();
        channel.queueDeclare("java.tx", true, false, false, null);
        channel.txSelect();
        channel.basicPublish("", "java.tx", MessageProperties.PERSISTENT_BASIC, bytes("1"));
        expect(0L, other.messageCount("java.tx"));
        channel.txCommit();
        expect(1L, other.messageCount("java.tx"));
        channel.basicPublish("", "java.tx", MessageProperties.PERSISTENT_BASIC, bytes("2"));
        channel.txRollback();
        channel.basicAck(channel.basicGet("java.tx", false).getEnvelope().getDeliveryTag(), false);
        channel.txCommit();
        channel.close();
        expect(0L, other.messageCount("java.tx"));
        other.queueDelete("java.tx");
    }

    /** The client's own classes for RPC, which use direct reply-to. */
    static void rpc(Connection connection) throws Exception {
        Channel serving = connection.createChannel();
        String queue = serving.queueDeclare("java.rpc", false, false, true, null).getQueue();
        RpcServer server = new RpcServer(serving, queue) {
            @Override
            public byte[] handleCall(byte[] request, AMQP.BasicProperties properties) {
                return bytes(text(request) + " indeed");
            }
        };
        new Thread(() -> {
            try {
                server.mainloop(); // until the connection is closed
            } catch (IOException e) {
                e.printStackTrace(System.out);
            }
        }).start();
        RpcClient client = new RpcClient(connection.createChannel(), "", queue, PATIENCE * 1000);
        for (String question : List.of("one", "two")) expect(question + " indeed", client.stringCall(question));
        client.close();
    }

    static void cancel(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.queueDeclare("java.cancel", true, false, false, null);
        BlockingQueue<String> cancelled = new LinkedBlockingQueue<>();
        String tag = channel.basicConsume("java.cancel", true, (t, delivery) -> {}, cancelled::add);
        connection.createChannel().queueDelete("java.cancel");
        expect(tag, next(cancelled));
        channel.queueDeclare(); // the channel is still usable
    }

    static void large(Connection connection) throws Exception {
        Channel channel = connection.createChannel();
        channel.queueDeclare("java.large", true, false, false, null);
        channel.confirmSelect();
        byte[] body = new byte[12 << 20];
        new Random(1).nextBytes(body);
        channel.basicPublish("", "java.large", MessageProperties.PERSISTENT_BASIC, body);
        channel.waitForConfirmsOrDie(PATIENCE * 1000);
        BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
        channel.basicConsume("java.large", true, (tag, delivery) -> deliveries.add(delivery), tag -> {});
        expect(true, Arrays.equals(body, next(deliveries).getBody()));
        channel.queueDelete("java.large");
    }

    /** Either side ends a connection without heartbeats after two of them have been missed. */
    static void heartbeat(Connection unused) throws Exception {
        ConnectionFactory lively = factory.clone();
        lively.setRequestedHeartbeat(3);
        lively.setAutomaticRecoveryEnabled(false);
        try (Connection connection = lively.newConnection()) {
            expect(3, connection.getHeartbeat());
            CountDownLatch closed = new CountDownLatch(1);
            connection.addShutdownListener(cause -> closed.countDown());
            expect(false, closed.await(12, TimeUnit.SECONDS));
            connection.createChannel().queueDeclare();
        }
    }

    static void blocked(Connection connection) throws Exception {
        BlockingQueue<String> reasons = new LinkedBlockingQueue<>();
        connection.addBlockedListener(reasons::add, () -> {});
        connection.createChannel().basicPublish("", "java.absent", null, bytes("waits"));
        expect(true, next(reasons).startsWith("low on "));
    }

    static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    static String text(byte[] body) {
        return new String(body, StandardCharsets.UTF_8);
    }

    static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
        T element = queue.poll(PATIENCE, TimeUnit.SECONDS);
        if (element == null) throw new AssertionError("nothing came for " + PATIENCE + " s");
        return element;
    }

    /** Looks at the first message of a queue and puts it back. */
    static String body(Channel channel, String queue) throws IOException {
        GetResponse got = channel.basicGet(queue, false);
        channel.basicReject(got.getEnvelope().getDeliveryTag(), true);
        return text(got.getBody()) + " " + got.getEnvelope().isRedeliver();
    }

    static void expect(Object want, Object got) {
        if (!Objects.equals(want, got)) throw new AssertionError("got " + got + ", want " + want);
    }
}
