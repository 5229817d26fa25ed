// The application under test. It knows nothing about Highwater.
package orders;

import java.util.Collection;
import java.util.concurrent.CopyOnWriteArraySet;
import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;

@SpringBootApplication
public class OrderApplication {
    /** A set, because a failover can deliver an order twice. */
    private final Collection<String> shipped = new CopyOnWriteArraySet<>();

    public static void main(String[] args) {
        SpringApplication.run(OrderApplication.class, args);
    }

    @Bean
    NewTopic orders() {
        return TopicBuilder.name("orders").partitions(1).replicas(3).build();
    }

    @KafkaListener(topics = "orders", groupId = "shipping")
    void ship(String order) {
        shipped.add(order);
    }

    Collection<String> shipped() {
        return shipped;
    }
}
