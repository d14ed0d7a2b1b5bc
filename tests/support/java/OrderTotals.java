import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.clients.admin.StreamsGroupMemberAssignment.TaskIds;
import org.apache.kafka.clients.admin.StreamsGroupMemberDescription;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyQueryMetadata;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsMetadata;
import org.apache.kafka.streams.TaskMetadata;
import org.apache.kafka.streams.ThreadMetadata;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.state.HostInfo;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Runs instances of a Kafka Streams application that sums up what each customer has paid.
 *
 * <p>The application joins the topics "orders" (order, customer) and "payments" (order, amount), and
 * repartitions the pairs by customer. For each pair, it writes the customer's "COUNT SUM" to "totals".
 *
 * <p>Each line of standard input is a command in JSON, and gets one line of JSON on standard output.
 * tests/cluster/streams/application.py sends the commands.
 */
public final class OrderTotals {
    private final KafkaStreams streams;
    private final String store;
    private final AtomicLong processed = new AtomicLong();
    private final List<Map<String, String>> errors = new CopyOnWriteArrayList<>();

    private OrderTotals(Properties properties, String store) {
        this.store = store;
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> orders = builder.stream("orders");
        KStream<String, String> payments = builder.stream("payments");
        orders.join(
                        payments,
                        (customer, amount) -> customer + " " + amount,
                        JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(6)),
                        StreamJoined.as("pairs"))
                .peek((order, pair) -> processed.incrementAndGet())
                .groupBy((order, pair) -> pair.split(" ")[0], Grouped.as("customers"))
                .aggregate(() -> "0 0", this::add, Materialized.as(store))
                .toStream()
                .to("totals");
        properties.put("default.key.serde", Serdes.StringSerde.class);
        properties.put("default.value.serde", Serdes.StringSerde.class);
        streams = new KafkaStreams(builder.build(), properties);
        streams.setUncaughtExceptionHandler(this::onError);
        streams.start();
    }

    private String add(String customer, String pair, String total) {
        processed.incrementAndGet();
        String[] before = total.split(" ");
        long amount = Long.parseLong(pair.split(" ")[1]);
        return (Long.parseLong(before[0]) + 1) + " " + (Long.parseLong(before[1]) + amount);
    }

    private StreamThreadExceptionResponse onError(Throwable error) {
        while (error.getCause() != null) error = error.getCause();
        errors.add(Map.of("type", error.getClass().getSimpleName(), "message", "" + error.getMessage()));
        return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
    }

    private static List<String> sorted(Collection<?> values) {
        return values.stream().map(Object::toString).sorted().toList();
    }

    private Object status() {
        List<Object> active = new ArrayList<>();
        List<Object> standby = new ArrayList<>();
        for (ThreadMetadata thread : streams.metadataForLocalThreads()) {
            for (TaskMetadata task : thread.activeTasks()) active.add(task.taskId());
            for (TaskMetadata task : thread.standbyTasks()) standby.add(task.taskId());
        }
        return Map.of(
                "state", streams.state(), "active", sorted(active), "standby", sorted(standby),
                "processed", processed.get(), "errors", errors);
    }

    private Object hosts() {
        Map<String, Object> hosts = new HashMap<>();
        for (StreamsMetadata host : streams.metadataForAllStreamsClients()) {
            hosts.put(host.host(), Map.of(
                    "active", sorted(host.topicPartitions()),
                    "standby", sorted(host.standbyTopicPartitions())));
        }
        return hosts;
    }

    private Object locate(String key) {
        KeyQueryMetadata found = streams.queryMetadataForKey(store, key, Serdes.String().serializer());
        return Map.of(
                "partition", found.partition(), "active", found.activeHost().host(),
                "standby", sorted(found.standbyHosts().stream().map(HostInfo::host).toList()));
    }

    private Object lookUp(String key, int partition) {
        return streams.store(
                        StoreQueryParameters.fromNameAndType(store, QueryableStoreTypes.keyValueStore())
                                .withPartition(partition)
                                .enableStaleStores())
                .get(key);
    }

    private static List<String> taskNames(List<TaskIds> tasks) {
        List<String> names = new ArrayList<>();
        for (TaskIds ids : tasks) {
            for (int partition : ids.partitions()) names.add(ids.subtopologyId() + "_" + partition);
        }
        return sorted(names);
    }

    private static Object describe(String bootstrap, String id) throws Exception {
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
            StreamsGroupDescription group = admin.describeStreamsGroups(List.of(id)).all().get().get(id);
            List<Object> members = new ArrayList<>();
            for (StreamsGroupMemberDescription member : group.members()) {
                members.add(Map.of(
                        "id", member.memberId(), "instance", member.instanceId().orElse(""),
                        "host", member.userEndpoint().map(endpoint -> endpoint.host()).orElse(""),
                        "active", taskNames(member.assignment().activeTasks()),
                        "standby", taskNames(member.assignment().standbyTasks())));
            }
            List<String> topics = new ArrayList<>();
            group.subtopologies().forEach(subtopology -> {
                topics.addAll(subtopology.sourceTopics());
                topics.addAll(subtopology.repartitionSourceTopics().keySet());
                topics.addAll(subtopology.stateChangelogTopics().keySet());
            });
            return Map.of(
                    "state", group.groupState().toString(), "epoch", group.groupEpoch(),
                    "coordinator", group.coordinator().id(), "members", members, "topics", sorted(topics));
        }
    }

    private static Object run(Map<String, OrderTotals> instances, JsonNode command) throws Exception {
        String name = command.path("name").asText();
        OrderTotals instance = instances.get(name);
        return switch (command.get("do").asText()) {
            case "start" -> {
                Properties properties = new Properties();
                JsonNode given = command.get("properties");
                given.fieldNames().forEachRemaining(key -> properties.put(key, given.get(key).asText()));
                instances.put(name, new OrderTotals(properties, command.get("store").asText()));
                yield true;
            }
            case "stop" -> instance.streams.close(Duration.ofMinutes(2));
            case "status" -> instance.status();
            case "hosts" -> instance.hosts();
            case "locate" -> instance.locate(command.get("key").asText());
            case "look_up" -> instance.lookUp(command.get("key").asText(), command.get("partition").asInt());
            case "describe" -> describe(command.get("bootstrap").asText(), command.get("group").asText());
            default -> throw new IllegalArgumentException("unknown command: " + command);
        };
    }

    public static void main(String[] unused) throws Exception {
        PrintStream responses = System.out;
        System.setOut(System.err); // The loggers write to standard output.
        ObjectMapper json = new ObjectMapper();
        Map<String, OrderTotals> instances = new HashMap<>();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            Map<String, Object> response = new HashMap<>();
            try {
                response.put("result", run(instances, json.readTree(line)));
            } catch (Exception e) {
                response.put("error", e.toString());
            }
            responses.println(json.writeValueAsString(response));
        }
        Runtime.getRuntime().halt(0);
    }
}
