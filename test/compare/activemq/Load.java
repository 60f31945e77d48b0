import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.LongAdder;
import javax.jms.*;
import org.apache.activemq.*;
import org.apache.activemq.command.ActiveMQQueue;

/**
 * Generates the load of "brokerctl perf" for ActiveMQ with its own client and protocol, OpenWire.
 * Debian builds ActiveMQ without AMQP.
 *
 * <p>Arguments: URL SECONDS [NAME=NUMBER...], with the names in {@link #options}. It prints the rate
 * at which messages are received, or without consumers confirmed, after a warm-up for the compilers.
 */
public class Load {
    /** A window, the limit of unconfirmed messages for each producer, makes messages persistent. */
    static final Map<String, Integer> options =
            new TreeMap<>(Map.of("producers", 1, "consumers", 1, "size", 16, "window", 0, "warmup", 3));

    static final LongAdder confirmed = new LongAdder(), received = new LongAdder();
    static final Queue queue = new ActiveMQQueue("load-" + ProcessHandle.current().pid());
    static final ActiveMQConnectionFactory factory = new ActiveMQConnectionFactory();

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> fail(e));
        for (int i = 2; i < args.length; i++) {
            String[] pair = args[i].split("=");
            if (options.replace(pair[0], Integer.valueOf(pair[1])) == null) {
                throw new IllegalArgumentException(pair[0] + " is none of " + options.keySet());
            }
        }
        factory.setBrokerURL(args[0]);
        factory.setExceptionListener(Load::fail);
        // The client's fastest settings; brokerctl perf acknowledges in batches too.
        factory.setOptimizeAcknowledge(true);
        factory.setAlwaysSessionAsync(false);
        factory.setCopyMessageOnSend(false);
        for (int i = 0; i < options.get("consumers"); i++) {
            connect().createConsumer(queue).setMessageListener(message -> received.increment());
        }
        for (int i = 0; i < options.get("producers"); i++) {
            Session session = connect();
            new Thread(() -> produce(session)).start();
        }
        Thread.sleep(1000L * options.get("warmup"));
        LongAdder counter = options.get("consumers") > 0 ? received : confirmed;
        long before = counter.sum(), start = System.nanoTime();
        Thread.sleep(1000 * Long.parseLong(args[1]));
        System.out.printf("%s %.0f/s on average%n", counter == received ? "received" : "confirmed",
                (counter.sum() - before) * 1e9 / (System.nanoTime() - start));
        System.exit(0);
    }

    static Session connect() throws JMSException {
        Connection connection = factory.createConnection();
        connection.start();
        return connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
    }

    static void produce(Session session) {
        byte[] body = new byte[options.get("size")];
        boolean persistent = options.get("window") > 0;
        Semaphore window = new Semaphore(options.get("window"));
        AsyncCallback onConfirm = new AsyncCallback() {
            public void onSuccess() {
                confirmed.increment();
                window.release();
            }

            public void onException(JMSException e) {
                fail(e);
            }
        };
        try {
            var producer = (ActiveMQMessageProducer) session.createProducer(queue);
            producer.setDeliveryMode(persistent ? DeliveryMode.PERSISTENT : DeliveryMode.NON_PERSISTENT);
            while (true) {
                BytesMessage message = session.createBytesMessage();
                message.writeBytes(body);
                if (persistent) {
                    window.acquireUninterruptibly();
                }
                producer.send(message, persistent ? onConfirm : null);
            }
        } catch (JMSException e) {
            fail(e);
        }
    }

    static void fail(Throwable e) {
        System.err.println(e);
        System.exit(1);
    }
}
