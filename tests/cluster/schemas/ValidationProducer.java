import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** An idempotent Java producer, with the arguments and the output of validation_producer.py. */
public class ValidationProducer {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "linger.ms", 20000,
                "batch.size", args[2].equals("together") ? 16384 : 0);
        List<Future<RecordMetadata>> results = new ArrayList<>();
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int i = 3; i < args.length; i++) {
                byte[] key = new byte[200]; // Smaller records would share a batch even with batch.size=0.
                results.add(producer.send(new ProducerRecord<>(args[1], 0, key, HexFormat.of().parseHex(args[i]))));
            }
            producer.flush();
        }
        for (Future<RecordMetadata> result : results) {
            try {
                System.out.println("stored " + result.get().offset());
            } catch (ExecutionException e) {
                System.out.println(e.getCause().getClass().getSimpleName() + ": " + e.getCause().getMessage());
            }
        }
    }
}
