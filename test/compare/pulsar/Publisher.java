import java.util.concurrent.Semaphore;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.PulsarClientException;

/**
 * Publishes messages of 1 KiB to Pulsar, and prints the rate of confirms as "brokerctl perf" does.
 *
 * <p>Arguments: URL WINDOW WARMUP SECONDS. The window is the limit of unconfirmed messages.
 */
public class Publisher {
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> fail(e));
        int window = Integer.parseInt(args[1]);
        Producer<byte[]> producer = connect(PulsarClient.builder().serviceUrl(args[0]).build(), window);
        publish(producer, window, Long.parseLong(args[2]));
        System.out.printf("confirmed %.0f/s on average%n", publish(producer, window, Long.parseLong(args[3])));
        System.exit(0);
    }

    /** Waits for the namespace, which the broker creates after it has begun to listen. */
    static Producer<byte[]> connect(PulsarClient client, int window) throws Exception {
        for (int attempt = 1; ; attempt++) {
            try {
                // A full window leaves at once, instead of waiting for the batch's timer.
                return client.newProducer().topic("load").enableBatching(window > 1).batchingMaxMessages(window).create();
            } catch (PulsarClientException e) {
                if (attempt == 120) {
                    throw e;
                }
                Thread.sleep(1000);
            }
        }
    }

    static double publish(Producer<byte[]> producer, int window, long seconds) throws InterruptedException {
        var room = new Semaphore(window);
        byte[] body = new byte[1024];
        long start = System.nanoTime(), count = 0;
        for (; System.nanoTime() - start < seconds * 1e9; count++) {
            room.acquire();
            producer.sendAsync(body).thenRun(room::release).exceptionally(Publisher::fail);
        }
        room.acquire(window);
        return count * 1e9 / (System.nanoTime() - start);
    }

    static Void fail(Throwable e) {
        System.err.println(e);
        System.exit(1);
        return null;
    }
}
