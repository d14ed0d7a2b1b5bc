import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Adds up the orders of each customer, with Kafka Streams. An error ends the process.
 *
 * <p>With --bug, it keeps the default processing.guarantee, and so adds an order again if it reads it again.
 */
public class Totals {
    private static final ObjectMapper JSON = new ObjectMapper();

    private static long amountOf(String order) {
        try {
            return JSON.readTree(order).get("amount").asLong();
        } catch (JsonProcessingException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        var settings = new Properties();
        settings.put("application.id", "totals");
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("state.dir", System.getenv("FLUXMQ_LAB") + "/state-" + System.getenv("LAB_INSTANCE"));
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("isolation.level", "read_committed");
        settings.put("commit.interval.ms", 1000);
        if (!List.of(arguments).contains("--bug"))
            settings.put("processing.guarantee", "exactly_once_v2");

        var builder = new StreamsBuilder();
        builder.<String, String>stream(System.getenv("LAB_INPUT_TOPIC"))
                .groupByKey()
                .aggregate(() -> 0L, (customer, order, total) -> total + amountOf(order),
                        Materialized.with(Serdes.String(), Serdes.Long()))
                .toStream()
                .mapValues(total -> JSON.createObjectNode().put("total", total).toString())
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
