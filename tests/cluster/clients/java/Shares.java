import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The commands share_* of tests/cluster/README.md. */
final class Shares {
    private static final Duration POLL = Duration.ofMillis(200);
    private static final Duration COMMIT_MAX = Duration.ofSeconds(30);

    private KafkaShareConsumer<String, String> consumer;
    private final List<ConsumerRecord<String, String>> held = new ArrayList<>();

    void open(JsonNode c) {
        Map<String, Object> config = Security.with(Map.of(
                "bootstrap.servers", c.get("bootstrap").asText(),
                "group.id", c.get("group").asText(), "fetch.max.wait.ms", 100,
                "share.acknowledgement.mode", c.get("mode").asText()));
        if (c.has("limit")) {
            config.put("share.acquire.mode", "record_limit");
            config.put("max.poll.records", c.get("limit").asInt());
        }
        consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(c.get("topic").asText()));
    }

    void poll(ArrayNode records) {
        take();
        for (var r : held) {
            records.addArray().add(r.partition()).add(r.offset()).add(r.value())
                    .add(r.deliveryCount().orElseThrow().intValue());
        }
    }

    void acknowledge(JsonNode types) {
        for (int i = 0; i < types.size(); i++) {
            String type = types.get(i).asText().toUpperCase(Locale.ROOT);
            consumer.acknowledge(held.get(i), AcknowledgeType.valueOf(type));
        }
        for (var error : consumer.commitSync(COMMIT_MAX).values()) {
            if (error.isPresent()) {
                throw error.get();
            }
        }
        // A renewed record can be acknowledged only after a poll has returned it again.
        if (types.path(0).asText().equals("renew")) {
            do {
                take();
            } while (held.isEmpty());
        }
    }

    void close() {
        consumer.close();
    }

    private void take() {
        held.clear();
        consumer.poll(POLL).forEach(held::add);
    }
}
