import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.StreamSupport;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** A member of a consumer group, which notes what it does as it happens: it may be killed. */
final class Member implements ConsumerRebalanceListener, AutoCloseable {
    private static final Map<String, String> ASSIGNORS = Map.of(
            "range", "org.apache.kafka.clients.consumer.RangeAssignor",
            "cooperative-sticky", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor");
    private static final ObjectMapper JSON = new ObjectMapper();

    private final KafkaConsumer<byte[], byte[]> consumer;
    private final Writer out;
    private final Path until;
    private final long ahead;
    private final Map<TopicPartition, OffsetAndMetadata> pending = new HashMap<>();

    Member(JsonNode c) throws IOException {
        Map<String, Object> config = new HashMap<>(Map.of(
                "bootstrap.servers", c.get("bootstrap").asText(),
                "group.id", c.get("group").asText(), "enable.auto.commit", false,
                "auto.offset.reset", "earliest", "max.poll.records", 50));
        String protocol = c.get("protocol").asText();
        if (protocol.equals("consumer")) {
            config.put("group.protocol", protocol);
        } else {
            config.put("partition.assignment.strategy", ASSIGNORS.get(protocol));
            config.put("session.timeout.ms", c.get("session_ms").asInt());
            config.put("heartbeat.interval.ms", 300);
        }
        if (c.hasNonNull("instance")) {
            config.put("group.instance.id", c.get("instance").asText());
        }
        out = Files.newBufferedWriter(Path.of(c.get("out").asText()));
        until = Path.of(c.get("until").asText());
        ahead = c.path("ahead").asLong();
        consumer = new KafkaConsumer<>(Security.with(config), new ByteArrayDeserializer(),
                new ByteArrayDeserializer());
        consumer.subscribe(StreamSupport.stream(c.get("topics").spliterator(), false)
                .map(JsonNode::asText).toList(), this);
    }

    void run() throws IOException {
        Set<TopicPartition> assigned = Set.of();
        // A commit that a rebalance has refused must come before the end.
        while (!pending.isEmpty() || !Files.exists(until)) {
            if (!assigned.equals(consumer.assignment())) {
                assigned = Set.copyOf(consumer.assignment());
                ArrayNode rows = JSON.createArrayNode();
                assigned.forEach(tp -> row(rows, tp));
                note("assigned", rows);
            }
            process(consumer.poll(Duration.ofMillis(200)));
            commit();
        }
    }

    private void process(Iterable<ConsumerRecord<byte[], byte[]>> records) throws IOException {
        ArrayNode rows = JSON.createArrayNode();
        for (ConsumerRecord<byte[], byte[]> r : records) {
            TopicPartition tp = new TopicPartition(r.topic(), r.partition());
            row(rows, tp).add(r.offset())
                    .add(r.key() == null ? null : HexFormat.of().formatHex(r.key()));
            pending.put(tp, new OffsetAndMetadata(r.offset() + 1 + ahead));
        }
        note("processed", rows);
    }

    private void commit() throws IOException {
        try {
            consumer.commitSync(pending);
        } catch (RebalanceInProgressException e) {
            return; // again after the next batch, or before a partition is given away
        }
        ArrayNode rows = JSON.createArrayNode();
        pending.forEach((tp, offset) -> row(rows, tp).add(offset.offset()));
        pending.clear();
        note("committed", rows);
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
        try {
            commit();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> added) {
    }

    private static ArrayNode row(ArrayNode rows, TopicPartition tp) {
        return rows.addArray().add(tp.topic()).add(tp.partition());
    }

    private void note(String kind, ArrayNode rows) throws IOException {
        if (rows.isEmpty() && !kind.equals("assigned")) {
            return;
        }
        ObjectNode line = JSON.createObjectNode();
        line.set(kind, rows);
        out.write(line + "\n");
        out.flush();
    }

    @Override
    public void close() throws IOException {
        consumer.close();
        out.close();
    }
}
