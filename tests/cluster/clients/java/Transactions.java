import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The commands txn_* of tests/cluster/README.md. */
final class Transactions {
    private static final Duration READ_MAX = Duration.ofSeconds(20);

    private final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();

    void open(JsonNode c) {
        producers.put(c.get("name").asText(), newProducer(c));
    }

    void send(JsonNode c) throws Exception {
        KafkaProducer<String, String> producer = producers.get(c.get("name").asText());
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        producer.beginTransaction();
        for (JsonNode r : c.get("records")) {
            sent.add(producer.send(new ProducerRecord<>(
                    c.get("topic").asText(), r.get(0).asInt(), null, r.get(1).asText())));
        }
        for (Future<RecordMetadata> answer : sent) {
            answer.get();
        }
    }

    void end(JsonNode c) {
        end(producers.get(c.get("name").asText()), c);
    }

    void close(JsonNode c) {
        producers.remove(c.get("name").asText()).close(Duration.ZERO);
    }

    static void read(JsonNode c, ArrayNode records) throws TimeoutException {
        try (var consumer = newConsumer(c)) {
            take(consumer, c).forEach(r -> records.addArray().add(r.partition()).add(r.value()));
        }
    }

    static void transform(JsonNode c) throws TimeoutException {
        try (var producer = newProducer(c); var consumer = newConsumer(c)) {
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            producer.beginTransaction();
            for (var r : take(consumer, c)) {
                producer.send(new ProducerRecord<>(c.get("sink").asText(), r.partition(), null,
                        r.value().toUpperCase(Locale.ROOT)));
                offsets.put(new TopicPartition(r.topic(), r.partition()),
                        new OffsetAndMetadata(r.offset() + 1));
            }
            producer.flush();
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            end(producer, c);
        }
    }

    private static void end(KafkaProducer<String, String> producer, JsonNode c) {
        if (c.get("commit").asBoolean()) {
            producer.commitTransaction();
        } else {
            producer.abortTransaction();
        }
    }

    private static KafkaProducer<String, String> newProducer(JsonNode c) {
        var producer = new KafkaProducer<>(Security.with(Map.of(
                "bootstrap.servers", c.get("bootstrap").asText(),
                "transactional.id", c.get("id").asText(),
                "transaction.timeout.ms", c.get("timeout_ms").asInt())),
                new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static KafkaConsumer<String, String> newConsumer(JsonNode c) {
        var consumer = new KafkaConsumer<>(Security.with(Map.of(
                "bootstrap.servers", c.get("bootstrap").asText(),
                "group.id", c.get("group").asText(), "isolation.level", "read_committed",
                "enable.auto.commit", false, "auto.offset.reset", "earliest",
                "fetch.max.wait.ms", 50)), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(c.get("topic").asText()));
        return consumer;
    }

    private static List<ConsumerRecord<String, String>> take(
            KafkaConsumer<String, String> consumer, JsonNode c) throws TimeoutException {
        List<ConsumerRecord<String, String>> taken = new ArrayList<>();
        long deadline = System.nanoTime() + READ_MAX.toNanos();
        int count = c.get("count").asInt();
        while (taken.size() < count) {
            if (System.nanoTime() > deadline) {
                throw new TimeoutException("only " + taken.size() + " records after " + READ_MAX);
            }
            consumer.poll(Duration.ofMillis(200)).forEach(taken::add);
        }
        return taken.subList(0, count);
    }
}
