import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Makes calls to the Java client for the workloads. README.md describes the commands. An instance serves one connection. */
public final class Agent implements ConsumerRebalanceListener {
    private static final int LOST = -1;
    private static final int GAINED = -2;
    private static final ObjectMapper JSON = new ObjectMapper();

    private KafkaProducer<String, String> producer;
    private KafkaConsumer<String, String> consumer;
    private final List<List<Object>> polled = new ArrayList<>();
    private KafkaShareConsumer<String, String> shareConsumer;
    private final List<ConsumerRecord<String, String>> held = new ArrayList<>(); // from the last share_poll
    private boolean isSubscribed;
    private ConsumerGroupMetadata groupMetadata; // as of the last poll

    public static void main(String[] arguments) throws IOException {
        new Thread(Agent::exitWithParent).start();
        try (ServerSocketChannel listener = ServerSocketChannel.open(StandardProtocolFamily.UNIX)) {
            listener.bind(UnixDomainSocketAddress.of(arguments[0]));
            System.out.println("ready");
            while (true) {
                SocketChannel connection = listener.accept();
                new Thread(() -> new Agent().serve(connection)).start();
            }
        }
    }

    private static void exitWithParent() {
        try {
            System.in.readAllBytes();
        } catch (IOException error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    private void serve(SocketChannel connection) {
        try (connection; var lines = new BufferedReader(Channels.newReader(connection, StandardCharsets.UTF_8))) {
            var out = Channels.newOutputStream(connection);
            for (String line; (line = lines.readLine()) != null;) {
                Map<String, Object> response;
                try {
                    response = Collections.singletonMap("result", run(JSON.readTree(line)));
                } catch (ExecutionException error) {
                    response = Map.of("error", error.getCause().toString());
                } catch (RuntimeException | InterruptedException error) {
                    response = Map.of("error", error + (error.getCause() == null ? "" : ": " + error.getCause()));
                }
                out.write((JSON.writeValueAsString(response) + "\n").getBytes(StandardCharsets.UTF_8));
            }
        } catch (IOException error) {
            System.err.println("The workload has stopped waiting for a response: " + error);
        } finally {
            discardProducer();
            if (consumer != null) {
                consumer.close();
            }
            if (shareConsumer != null) {
                shareConsumer.close();
            }
        }
    }

    private Object run(JsonNode call) throws ExecutionException, InterruptedException {
        JsonNode first = call.get(1);
        switch (call.get(0).asText()) {
            case "open_producer" -> openProducer(first);
            case "send" -> {
                var sent = producer.send(new ProducerRecord<>(first.asText(), call.get(2).asInt(),
                        call.get(3).textValue(), call.get(4).textValue())).get();
                return sent.hasOffset() ? sent.offset() : null;
            }
            case "begin" -> producer.beginTransaction();
            case "send_offsets" -> producer.sendOffsetsToTransaction(offsets(first), groupMetadata);
            case "commit_transaction" -> producer.commitTransaction();
            case "abort_transaction" -> producer.abortTransaction();
            case "open_consumer" -> consumer =
                    new KafkaConsumer<>(settings(first), new StringDeserializer(), new StringDeserializer());
            case "assign" -> {
                consumer.assign(offsets(first).keySet());
                offsets(first).forEach(consumer::seek);
            }
            case "subscribe" -> {
                consumer.subscribe(List.of(first.asText()), this);
                isSubscribed = true;
            }
            case "seek" -> offsets(first).forEach(consumer::seek);
            case "poll" -> {
                return poll(Duration.ofMillis(first.asLong()));
            }
            case "commit" -> consumer.commitSync(offsets(first));
            case "open_share_consumer" -> {
                shareConsumer =
                        new KafkaShareConsumer<>(settings(first), new StringDeserializer(), new StringDeserializer());
                shareConsumer.subscribe(List.of(JSON.convertValue(call.get(2), String[].class)));
            }
            case "share_poll" -> {
                return sharePoll(Duration.ofMillis(first.asLong()));
            }
            case "share_acknowledge" -> {
                return shareAcknowledge(first);
            }
            default -> throw new AssertionError("there is no command " + call.get(0));
        }
        return null;
    }

    private void openProducer(JsonNode settings) {
        discardProducer();
        producer = new KafkaProducer<>(settings(settings), new StringSerializer(), new StringSerializer());
        if (settings.has("transactional.id")) {
            producer.initTransactions();
        }
    }

    private void discardProducer() {
        if (producer != null) {
            producer.close(Duration.ZERO);
            producer = null;
        }
    }

    private Object poll(Duration timeout) {
        polled.clear();
        for (var record : consumer.poll(timeout)) {
            polled.add(List.of(record.topic(), record.partition(), record.offset(), String.valueOf(record.value())));
        }
        groupMetadata = isSubscribed ? consumer.groupMetadata() : null;
        return Map.of("polled", polled, "generation", isSubscribed ? groupMetadata.generationId() : -1);
    }

    private Object sharePoll(Duration timeout) {
        held.clear();
        shareConsumer.poll(timeout).forEach(held::add);
        return held.stream().map(r -> List.<Object>of(r.topic(), r.partition(), r.offset(), String.valueOf(r.value()),
                r.deliveryCount().orElseThrow())).toList();
    }

    private Object shareAcknowledge(JsonNode types) {
        for (int i = 0; i < held.size(); i++) {
            shareConsumer.acknowledge(held.get(i), AcknowledgeType.forId((byte) types.get(i).asInt()));
        }
        return shareConsumer.commitSync(Duration.ofSeconds(5)).entrySet().stream().filter(e -> e.getValue().isEmpty())
                .map(e -> e.getKey().topicPartition().toString()).toList();
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(p -> polled.add(Arrays.asList(p.topic(), p.partition(), GAINED, null)));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(p -> polled.add(Arrays.asList(p.topic(), p.partition(), LOST, null)));
    }

    private static Map<String, Object> settings(JsonNode object) {
        Map<String, Object> settings = new HashMap<>();
        object.fieldNames().forEachRemaining(name -> settings.put(name, object.get(name).asText()));
        return settings;
    }

    private static Map<TopicPartition, OffsetAndMetadata> offsets(JsonNode rows) {
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        for (JsonNode row : rows) {
            offsets.put(new TopicPartition(row.get(0).asText(), row.get(1).asInt()),
                    new OffsetAndMetadata(row.get(2).asLong()));
        }
        return offsets;
    }
}
