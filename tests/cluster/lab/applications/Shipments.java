import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Requests a shipment for each order, at least once. An error ends the process.
 *
 * <p>With --bug, it reads uncommitted records, which is the Java client's default.
 */
public class Shipments {
    public static void main(String[] arguments) throws Exception {
        boolean bug = List.of(arguments).contains("--bug");
        String servers = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
        String output = System.getenv("LAB_OUTPUT_TOPIC");
        Map<String, Object> reading = Map.of("bootstrap.servers", servers, "group.id", "shipments",
                "auto.offset.reset", "earliest", "enable.auto.commit", false,
                "isolation.level", bug ? "read_uncommitted" : "read_committed");
        Map<String, Object> writing = Map.of("bootstrap.servers", servers);

        try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
                var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            consumer.subscribe(List.of(System.getenv("LAB_INPUT_TOPIC")));
            while (true) {
                var deliveries = new ArrayList<Future<?>>();
                for (var order : consumer.poll(Duration.ofSeconds(1)))
                    deliveries.add(producer.send(new ProducerRecord<>(output, order.key(), order.value())));
                for (var delivery : deliveries)
                    delivery.get();
                if (!deliveries.isEmpty())
                    consumer.commitSync();
            }
        }
    }
}
