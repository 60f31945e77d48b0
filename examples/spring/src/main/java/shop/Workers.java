package shop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.stereotype.Component;

/** The receiving side. Spring acknowledges a message when its method returns. */
@Component
class Workers {
    private final Set<String> failedOnce = ConcurrentHashMap.newKeySet();

    @RabbitListener(queues = {"orders", "payments"})
    void work(String job) {
        System.out.println("done " + job);
    }

    /** Fails at the first attempt, so that Spring tries again. */
    @RabbitListener(queues = "mails")
    void mail(String job) {
        if (failedOnce.add(job)) {
            throw new IllegalStateException("the mail server is busy");
        }
        failedOnce.remove(job);
        work(job);
    }

    @RabbitListener(queues = "prices")
    String price(String job) {
        return "done " + job;
    }

    @RabbitListener(queues = "sales", containerFactory = "fromFirst")
    void sale(String job) {
        work(job);
    }
}
