import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.util.backoff.FixedBackOff;

/**
 * Sends a receipt for each payment, at least once, from a listener of Spring Kafka.
 *
 * <p>With --bug, the listener does not wait for its send, so the container can commit before the receipt is written.
 */
@SpringBootConfiguration
@EnableAutoConfiguration
public class Receipts {
    private final KafkaTemplate<String, String> template;
    private final boolean bug;

    public Receipts(KafkaTemplate<String, String> template, ApplicationArguments arguments) {
        this.template = template;
        this.bug = arguments.containsOption("bug");
    }

    /** The default handler skips a record after ten attempts. */
    @Bean
    static DefaultErrorHandler errorHandler() {
        return new DefaultErrorHandler(new FixedBackOff(1000, FixedBackOff.UNLIMITED_ATTEMPTS));
    }

    @KafkaListener(topics = "${LAB_INPUT_TOPIC}", groupId = "receipts")
    public void onPayment(ConsumerRecord<String, String> payment) {
        var sent = template.send(System.getenv("LAB_OUTPUT_TOPIC"), payment.key(), payment.value());
        if (!bug)
            sent.join();
    }

    public static void main(String[] arguments) {
        var application = new SpringApplication(Receipts.class);
        application.setDefaultProperties(Map.of(
                "spring.kafka.bootstrap-servers", "${KAFKA_BOOTSTRAP_SERVERS}",
                "spring.kafka.consumer.auto-offset-reset", "earliest",
                "spring.kafka.consumer.isolation-level", "read_committed",
                "spring.main.banner-mode", "off",
                "logging.level.root", "warn"));
        application.run(arguments);
    }
}
