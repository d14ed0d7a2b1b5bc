import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.ErrorHandlerContext;
import org.apache.kafka.streams.errors.ProductionExceptionHandler;

/**
 * Passes each large order on for a review, at least once, with Kafka Streams. An error ends the process.
 *
 * <p>With --bug, it logs a failed write and goes on, so that one bad record cannot stop it.
 */
public class LargeOrders {
    private static final ObjectMapper JSON = new ObjectMapper();

    public static class LogAndContinue implements ProductionExceptionHandler {
        @Override
        public Response handleError(ErrorHandlerContext context, ProducerRecord<byte[], byte[]> record,
                Exception error) {
            System.err.println("a write failed: " + error);
            return Response.resume();
        }

        @Override
        public void configure(Map<String, ?> settings) {}
    }

    private static int amountOf(String order) {
        try {
            return JSON.readTree(order).get("amount").asInt();
        } catch (JsonProcessingException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        var settings = new Properties();
        settings.put("application.id", "large-orders");
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("state.dir", System.getenv("FLUXMQ_LAB") + "/state-" + System.getenv("LAB_INSTANCE"));
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("isolation.level", "read_committed");
        settings.put("commit.interval.ms", 1000);
        if (List.of(arguments).contains("--bug"))
            settings.put("production.exception.handler", LogAndContinue.class);

        var builder = new StreamsBuilder();
        builder.<String, String>stream(System.getenv("LAB_INPUT_TOPIC"))
                .filter((customer, order) -> amountOf(order) >= 50)
                .to(System.getenv("LAB_OUTPUT_TOPIC"));

        var streams = new KafkaStreams(builder.build(), settings);
        var failed = new CountDownLatch(1);
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR)
                failed.countDown();
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
        failed.await();
        System.exit(1);
    }
}
