package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import java.io.IOException;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.health.actuate.endpoint.HealthEndpoint;
import org.springframework.boot.health.contributor.Status;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import tools.jackson.databind.json.JsonMapper;

/** Tests with a broker of their own. They need brokerd in PATH. */
@SpringBootTest
@ExtendWith(OutputCaptureExtension.class)
class ShopTest {
    @DynamicPropertySource
    static void startBroker(DynamicPropertyRegistry properties) throws IOException {
        Process broker = new ProcessBuilder("brokerd", "dev", "--temporary").redirectError(ProcessBuilder.Redirect.INHERIT).start();
        SpringApplication.getShutdownHandlers().add(broker::destroy); // runs after the listeners have stopped
        var node = new JsonMapper().readTree(broker.inputReader().readLine()).at("/nodes/0");
        properties.add("spring.rabbitmq.addresses", () -> node.get("amqp").asString());
        properties.add("spring.rabbitmq.stream.port", () -> node.get("stream").asString().split(":")[1]);
    }

    @Test
    void jobsGetDone(CapturedOutput output) {
        await().atMost(Duration.ofMinutes(1)).untilAsserted(() -> assertThat(output).contains(
                "sent confirm", "done confirm", "done retry", "done transaction", "done rpc", "sent stream", "done stream"));
    }

    @Test
    void brokerIsHealthy(@Autowired HealthEndpoint health) {
        assertThat(health.healthForPath("rabbit").getStatus()).isEqualTo(Status.UP);
    }
}
