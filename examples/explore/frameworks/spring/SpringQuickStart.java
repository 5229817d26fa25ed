package billing;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.messaging.handler.annotation.SendTo;

/** Copies orders to invoices with the defaults of Spring Boot and Spring Kafka. */
@SpringBootApplication
public class SpringQuickStart {
    public static void main(String[] arguments) {
        SpringApplication.run(
                SpringQuickStart.class,
                "--spring.kafka.bootstrap-servers=" + System.getenv("KAFKA_BOOTSTRAP_SERVERS"),
                "--spring.kafka.consumer.auto-offset-reset=earliest",
                "--logging.level.root=warn");
    }

    @KafkaListener(id = "billing", topics = "orders")
    @SendTo("invoices")
    public String copy(String order) {
        return order;
    }
}
