import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Work queues with Kafka's Java clients. A queue is a topic, its producer and the consumers of one share group.
 *
 * <p>Each line of the input is a command, and is answered with one JSON object.
 *
 * <pre>
 * open QUEUE BOOTSTRAP TOPIC PARTITIONS CONSUMERS
 * steady QUEUE RATE MILLIS   sends on a schedule while the consumers poll
 * fill QUEUE RECORDS         stops the consumers' polls, and sends a backlog
 * drain QUEUE                lets the consumers work off the backlog
 * close QUEUE
 * </pre>
 *
 * <p>The program fails unless every record that was sent is delivered.
 */
public final class ShareLoad {
    private static final int VALUE_BYTES = 500;
    private static final long TIMEOUT_US = 100_000_000;
    private static final Duration POLL = Duration.ofSeconds(1);

    private final String bootstrap, topic;
    private final int partitions;
    private final KafkaProducer<byte[], byte[]> producer;
    private final List<Thread> consumers = new ArrayList<>();
    private int sent, reported;

    // The monitor of this object guards the rest.
    private final BitSet seen = new BitSet();
    private final long[] lastDeliveryUs;
    private LongStream.Builder latencies = LongStream.builder();
    private int delivered, repeated, pausedConsumers;
    private long longestGapUs;
    private boolean isPaused, isClosed;

    private ShareLoad(String bootstrap, String topic, int partitions) {
        this.bootstrap = bootstrap;
        this.topic = topic;
        this.partitions = partitions;
        lastDeliveryUs = new long[partitions];
        producer = new KafkaProducer<>(
                Map.of("bootstrap.servers", bootstrap), new ByteArraySerializer(), new ByteArraySerializer());
    }

    private static long nowUs() {
        return System.nanoTime() / 1000;
    }

    private static void die(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private synchronized boolean mayPoll() throws InterruptedException {
        pausedConsumers++;
        while (isPaused)
            wait();
        pausedConsumers--;
        return !isClosed;
    }

    private synchronized void count(ConsumerRecords<byte[], byte[]> records) {
        long now = nowUs();
        for (ConsumerRecord<byte[], byte[]> r : records) {
            ByteBuffer value = ByteBuffer.wrap(r.value());
            int number = value.getInt();
            if (seen.get(number)) {
                repeated++;
                continue;
            }
            seen.set(number);
            delivered++;
            latencies.add(now - value.getLong());
            longestGapUs = Math.max(longestGapUs, now - lastDeliveryUs[r.partition()]);
            lastDeliveryUs[r.partition()] = now;
        }
    }

    private void consume() {
        try (var consumer = new KafkaShareConsumer<>(Map.of("bootstrap.servers", bootstrap, "group.id", topic),
                new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (mayPoll())
                count(consumer.poll(POLL));
        } catch (InterruptedException error) {
            die(error);
        }
    }

    private long assignedMembers(Admin admin) throws Exception {
        try {
            var group = admin.describeShareGroups(List.of(topic)).all().get().get(topic);
            return group.members().stream()
                    .filter(m -> m.memberEpoch() == group.groupEpoch() && !m.assignment().topicPartitions().isEmpty())
                    .count();
        } catch (ExecutionException error) {
            if (error.getCause() instanceof GroupIdNotFoundException)
                return 0;
            throw error;
        }
    }

    private String open(int count) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            var earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic),
                    List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET)))).all().get();
            for (int i = 0; i < count; i++)
                consumers.add(new Thread(this::consume));
            consumers.forEach(Thread::start);
            while (assignedMembers(admin) < count)
                Thread.sleep(500);
        }
        return steady(1000, partitions);
    }

    private void send(long dueUs) {
        byte[] value = ByteBuffer.allocate(VALUE_BYTES).putInt(sent).putLong(dueUs).array();
        producer.send(new ProducerRecord<>(topic, sent++ % partitions, null, value), (stored, error) -> {
            if (error != null)
                die(error);
        });
    }

    private synchronized long beginTurn() {
        long now = nowUs();
        Arrays.fill(lastDeliveryUs, now);
        latencies = LongStream.builder();
        longestGapUs = repeated = 0;
        isPaused = false;
        notifyAll();
        return now;
    }

    private synchronized String endTurn(long began) throws InterruptedException {
        for (long deadline = nowUs() + TIMEOUT_US; delivered < sent; wait(5))
            if (nowUs() > deadline)
                throw new IllegalStateException("only " + delivered + " of " + sent + " records were delivered");
        double seconds = (nowUs() - began) / 1e6;
        long records = sent - reported;
        long[] us = latencies.build().sorted().toArray();
        reported = sent;
        return "{\"records\": " + records + ", \"bytes\": " + records * VALUE_BYTES + ", \"seconds\": " + seconds
                + ", \"repeated\": " + repeated + ", \"gap_us\": " + longestGapUs + ", \"p50_us\": " + us[us.length / 2]
                + ", \"p99_us\": " + us[(int) (us.length * 0.99)] + ", \"p999_us\": " + us[(int) (us.length * 0.999)]
                + "}";
    }

    private String steady(long rate, long millis) throws InterruptedException {
        long began = beginTurn();
        for (long i = 0; i < Math.max(rate * millis / 1000, 1); i++) {
            long due = began + i * 1_000_000 / rate;
            while (nowUs() < due)
                LockSupport.parkNanos(1000 * (due - nowUs()));
            send(due);
        }
        producer.flush();
        return endTurn(began);
    }

    private synchronized String fill(int records) throws InterruptedException {
        isPaused = true;
        while (pausedConsumers < consumers.size())
            wait(5);
        for (int i = 0; i < records; i++)
            send(nowUs());
        producer.flush();
        return "{}";
    }

    private String close() throws InterruptedException {
        synchronized (this) {
            isClosed = true;
        }
        for (Thread consumer : consumers)
            consumer.join();
        producer.close();
        return "{}";
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> die(error));
        Map<String, ShareLoad> queues = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            if (words[0].equals("open"))
                queues.put(words[1], new ShareLoad(words[2], words[3], Integer.parseInt(words[4])));
            ShareLoad queue = queues.get(words[1]);
            System.out.println(switch (words[0]) {
                case "open" -> queue.open(Integer.parseInt(words[5]));
                case "steady" -> queue.steady(Long.parseLong(words[2]), Long.parseLong(words[3]));
                case "fill" -> queue.fill(Integer.parseInt(words[2]));
                case "drain" -> queue.endTurn(queue.beginTurn());
                case "close" -> queue.close();
                default -> throw new IllegalArgumentException(line);
            });
        }
        Runtime.getRuntime().halt(0);
    }
}
