package shop;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.atomic.AtomicLong;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.rabbit.stream.producer.RabbitStreamTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** The sending side. A job counts as sent once the broker has taken responsibility for it. */
@Component
class Customers implements AutoCloseable {
    private final AtomicLong numbers = new AtomicLong();
    private final CachingConnectionFactory withoutConfirms;
    private final RabbitTemplate rabbit, transacted;
    private final RabbitStreamTemplate sales;

    Customers(CachingConnectionFactory connections, RabbitTemplate rabbit, RabbitStreamTemplate sales) {
        this.rabbit = rabbit;
        this.sales = sales;
        // A channel has either confirms or transactions.
        withoutConfirms = new CachingConnectionFactory(connections.getRabbitConnectionFactory());
        transacted = new RabbitTemplate(withoutConfirms);
        transacted.setChannelTransacted(true);
    }

    @Scheduled(fixedDelay = 200)
    void order() throws Exception {
        sendConfirmed("orders", next("confirm"));
    }

    @Scheduled(fixedDelay = 2000)
    void mail() throws Exception {
        sendConfirmed("mails", next("retry"));
    }

    @Scheduled(fixedDelay = 200)
    void pay() {
        String job = next("transaction");
        transacted.convertAndSend("payments", job);
        System.out.println("sent " + job);
    }

    @Scheduled(fixedDelay = 200)
    void askPrice() {
        Object reply = rabbit.convertSendAndReceive("prices", next("rpc"));
        System.out.println(reply == null ? "no reply in time" : reply);
    }

    @Scheduled(fixedDelay = 200)
    void sell() throws Exception {
        String job = next("stream");
        if (sales.convertAndSend(job).get(60, SECONDS)) {
            System.out.println("sent " + job);
        }
    }

    private void sendConfirmed(String queue, String job) throws Exception {
        var confirm = new CorrelationData();
        rabbit.convertAndSend("", queue, job, confirm);
        if (confirm.getFuture().get(60, SECONDS).ack()) {
            System.out.println("sent " + job);
        }
    }

    private String next(String kind) {
        return kind + " " + numbers.incrementAndGet();
    }

    @Override
    public void close() {
        withoutConfirms.destroy();
    }
}
