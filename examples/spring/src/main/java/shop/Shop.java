package shop;

import com.rabbitmq.stream.Environment;
import com.rabbitmq.stream.OffsetSpecification;
import org.springframework.amqp.core.Declarables;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.rabbit.stream.config.StreamRabbitListenerContainerFactory;
import org.springframework.scheduling.annotation.EnableScheduling;

/** A shop that sends itself numbered jobs in five ways, and prints what it has sent and done. */
@SpringBootApplication
@EnableScheduling
public class Shop {
    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }

    @Bean
    Declarables queues() {
        return new Declarables(new Queue("orders"), new Queue("mails"), new Queue("payments"), new Queue("prices"),
                QueueBuilder.durable("sales").stream().build());
    }

    @Bean
    StreamRabbitListenerContainerFactory fromFirst(Environment environment) {
        var factory = new StreamRabbitListenerContainerFactory(environment);
        factory.setConsumerCustomizer((id, consumer) -> consumer.offset(OffsetSpecification.first()));
        return factory;
    }
}
