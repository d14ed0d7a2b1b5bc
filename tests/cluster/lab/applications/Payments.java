import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Books each payment exactly once. An error ends the process, whose next run begins at the committed offsets.
 *
 * <p>With --bug, it commits its offsets outside the transaction.
 */
public class Payments {
    public static void main(String[] arguments) {
        boolean bug = List.of(arguments).contains("--bug");
        String servers = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
        String output = System.getenv("LAB_OUTPUT_TOPIC");
        Map<String, Object> reading = Map.of("bootstrap.servers", servers, "group.id", "payments",
                "auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed");
        Map<String, Object> writing = Map.of("bootstrap.servers", servers, "transactional.id", "payments");

        try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
                var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of(System.getenv("LAB_INPUT_TOPIC")));
            while (true) {
                var payments = consumer.poll(Duration.ofSeconds(1));
                if (payments.isEmpty())
                    continue;
                producer.beginTransaction();
                for (var payment : payments)
                    producer.send(new ProducerRecord<>(output, payment.key(), payment.value()));
                if (bug) {
                    producer.commitTransaction();
                    consumer.commitSync();
                } else {
                    producer.sendOffsetsToTransaction(payments.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                }
            }
        }
    }
}
