import static java.util.concurrent.TimeUnit.SECONDS;

import java.net.URI;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.springframework.amqp.core.AnonymousQueue;
import org.springframework.amqp.core.BindingBuilder;
import org.springframework.amqp.core.Declarables;
import org.springframework.amqp.core.DirectExchange;
import org.springframework.amqp.core.FanoutExchange;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.handler.annotation.Header;

/**
 * Spring AMQP: workers, RPC, and a subscriber with a temporary queue. With RELEASE=next, the workers'
 * queues have a TTL and a dead-letter exchange, and the application also does the jobs that expire.
 */
@EnableRabbit
public class SpringApp {
    static final String RELEASE = System.getenv().getOrDefault("RELEASE", "first");
    static final boolean NEXT = RELEASE.equals("next");

    public static void main(String[] args) {
        var context = new AnnotationConfigApplicationContext(SpringApp.class);
        var rabbit = new RabbitTemplate(context.getBean(CachingConnectionFactory.class));
        for (String kind : List.of("classic", "quorum")) {
            Flow.start(kind, job -> publish(rabbit, "", "spring." + kind, job));
        }
        Flow.start("subscriber", job -> publish(rabbit, "amq.direct", "spring", job));
        Flow.start("rpc", job -> {
            if (!job.equals(rabbit.convertSendAndReceive("spring.echo", job))) {
                throw new IllegalStateException("no reply");
            }
            System.out.println("done " + job);
        });
    }

    static void publish(RabbitTemplate rabbit, String exchange, String key, String job) throws Exception {
        var confirm = new CorrelationData();
        rabbit.convertAndSend(exchange, key, job, confirm);
        if (!confirm.getFuture().get(30, SECONDS).ack()) {
            throw new IllegalStateException("nack");
        }
    }

    @Bean
    CachingConnectionFactory connections() throws Exception {
        var connections = new CachingConnectionFactory(URI.create(System.getenv("BROKER_URL")));
        connections.getRabbitConnectionFactory().useSslProtocol(SSLContext.getDefault());
        connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        connections.setConnectionNameStrategy(factory -> "spring-" + RELEASE);
        return connections;
    }

    @Bean
    RabbitAdmin admin(CachingConnectionFactory connections) {
        return new RabbitAdmin(connections);
    }

    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory(CachingConnectionFactory connections) {
        var factory = new SimpleRabbitListenerContainerFactory();
        factory.setConnectionFactory(connections);
        return factory;
    }

    @Bean
    Queue temporary() {
        return new AnonymousQueue();
    }

    @Bean
    Declarables topology(Queue temporary) {
        return new Declarables(
                jobs("classic"),
                jobs("quorum"),
                new Queue("spring.echo", true, false, false, Map.of("x-queue-type", "quorum")),
                BindingBuilder.bind(temporary).to(new DirectExchange("amq.direct")).with("spring"));
    }

    static Queue jobs(String type) {
        var queue = QueueBuilder.durable("spring." + type).withArgument("x-queue-type", type);
        return (NEXT ? queue.ttl(5000).deadLetterExchange("spring.expired") : queue).build();
    }

    @Bean
    Declarables deadLetters() {
        var exchange = new FanoutExchange("spring.expired");
        var queue = QueueBuilder.durable("spring.expired").quorum().build();
        return NEXT ? new Declarables(exchange, queue, BindingBuilder.bind(queue).to(exchange)) : new Declarables();
    }

    @RabbitListener(queues = "spring.expired", autoStartup = "#{systemEnvironment['RELEASE'] == 'next'}")
    void workLate(String job, @Header("x-first-death-reason") String reason) {
        System.out.println(reason + ", and done " + job);
    }

    @RabbitListener(queues = "spring.classic")
    @RabbitListener(queues = "spring.quorum")
    @RabbitListener(queues = "#{temporary.name}")
    void work(String job) {
        System.out.println("done " + job);
    }

    @RabbitListener(queues = "spring.echo")
    String echo(String job) {
        return job;
    }
}
