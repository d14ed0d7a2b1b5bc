import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.LongStream;
import java.util.zip.CRC32C;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The load of ordinary_load.c from Kafka's Java clients, with the same turns and reports.
 *
 * <p>The arguments are the same too, but {@code BOOTSTRAP TOPIC PARTITIONS} comes once for each cluster, so that one
 * warm JVM serves all of them. A fourth number in a turn is the index of its cluster.
 */
public final class OrdinaryLoad {
    private static final String OF_PRODUCER = "producer.";
    private static final long TICK_US = 500;
    private static final long TIMEOUT_US = 100_000_000;

    /** Its thread raises {@code records} last. The main thread uses the rest only while no record is on its way. */
    private static final class Group extends Thread {
        final KafkaConsumer<byte[], byte[]> consumer;
        LongStream.Builder latencies = LongStream.builder();
        long digest;
        volatile long records;

        Group(Map<String, Object> common, String topic, int number) {
            Map<String, Object> config = new HashMap<>(common);
            config.putAll(Map.of("group.id", topic + "-" + number, "auto.offset.reset", "earliest"));
            consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.subscribe(List.of(topic));
            setDaemon(true);
        }

        @Override
        public void run() {
            while (true) {
                for (ConsumerRecord<byte[], byte[]> r : consumer.poll(Duration.ofSeconds(1))) {
                    long count = records;
                    digest += factor(r.key()) * factor(r.value()) * position(r.partition(), r.offset());
                    latencies.add(nowUs() - ByteBuffer.wrap(r.value()).getLong());
                    records = count + 1;
                }
            }
        }
    }

    private final String topic;
    private final byte[][] values;
    private final KafkaProducer<byte[], byte[]> producer;
    private final List<Group> groups;
    private long nextKey, sent;
    private long digest; // The producer's network thread adds to it. It is read after flush().

    private OrdinaryLoad(byte[][] values, String bootstrap, String topic, List<String> settings) {
        this.topic = topic;
        this.values = values;
        Map<String, Object> common = new HashMap<>(Map.of("bootstrap.servers", bootstrap)), own = new HashMap<>();
        for (String setting : settings) {
            String[] pair = setting.split("=", 2);
            if (setting.startsWith(OF_PRODUCER))
                own.put(pair[0].substring(OF_PRODUCER.length()), pair[1]);
            else
                common.put(pair[0], pair[1]);
        }
        own.putAll(common);
        producer = new KafkaProducer<>(own, new ByteArraySerializer(), new ByteArraySerializer());
        groups = List.of(new Group(common, topic, 0), new Group(common, topic, 1));
        groups.forEach(Thread::start);
    }

    private static long nowUs() {
        return System.nanoTime() / 1000;
    }

    private static long factor(byte[] bytes) {
        CRC32C crc = new CRC32C();
        crc.update(bytes);
        return crc.getValue() * 2 + 1;
    }

    private static long position(int partition, long offset) {
        return ((long) partition << 40) + offset + 1;
    }

    private static void die(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private void send(Integer partition, long dueUs) {
        byte[] value = values[(int) (nextKey % values.length)]; // The producer copies it before send() returns.
        byte[] key = Long.toString(nextKey++).getBytes(StandardCharsets.US_ASCII);
        ByteBuffer.wrap(value).putLong(dueUs);
        long content = factor(key) * factor(value);
        producer.send(new ProducerRecord<>(topic, partition, key, value), (stored, error) -> {
            if (error != null)
                die(error);
            digest += content * position(stored.partition(), stored.offset());
        });
        sent++;
    }

    private long readByAll() {
        return Math.min(groups.get(0).records, groups.get(1).records);
    }

    /** Returns false if it gave up. */
    private boolean sendOnSchedule(long rate, long millis, long behindMillis) {
        long began = nowUs(), total = Math.max(rate * millis / 1000, 1);
        while (sent < total) {
            long elapsed = nowUs() - began, next = sent * 1_000_000 / rate;
            if (sent > 0 && elapsed > readByAll() * 1_000_000 / rate + behindMillis * 1000)
                return false;
            if (next > elapsed)
                LockSupport.parkNanos(1000 * ((next + TICK_US - 1) / TICK_US * TICK_US - elapsed));
            else
                send(null, began + next);
        }
        return true;
    }

    private void endTurn(long began, boolean keptUp) throws InterruptedException {
        producer.flush();
        for (long deadline = nowUs() + TIMEOUT_US; readByAll() < sent && nowUs() < deadline; )
            Thread.sleep(2);
        double seconds = (nowUs() - began) / 1e6;
        LongStream all = LongStream.empty();
        for (Group g : groups) {
            if (g.records != sent || g.digest != digest)
                throw new IllegalStateException(sent + " records with digest " + digest
                        + " were acknowledged, but a group read " + g.records + " with digest " + g.digest);
            all = LongStream.concat(all, g.latencies.build());
            g.latencies = LongStream.builder();
            g.digest = 0;
            g.records = 0;
        }
        long[] us = all.sorted().toArray();
        long bytes = sent * values[0].length;
        System.out.println("{\"records\": " + sent + ", \"bytes\": " + bytes + ", \"seconds\": " + seconds
                + ", \"kept_up\": " + (keptUp ? 1 : 0) + ", \"p50_us\": " + us[us.length / 2] + ", \"p99_us\": "
                + us[(int) (us.length * 0.99)] + ", \"p999_us\": " + us[(int) (us.length * 0.999)] + "}");
        sent = 0;
        digest = 0;
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> die(error));
        byte[][] values = Files.readAllLines(Path.of(args[0])).stream()
                .map(line -> (line + "\n").getBytes(StandardCharsets.US_ASCII)).toArray(byte[][]::new);
        List<String> settings = Arrays.stream(args).skip(1).filter(word -> word.contains("=")).toList();
        OrdinaryLoad[] loads = new OrdinaryLoad[(args.length - 1 - settings.size()) / 3];
        Arrays.setAll(loads, i -> new OrdinaryLoad(values, args[3 * i + 1], args[3 * i + 2], settings));
        for (int i = 0; i < loads.length; i++) {
            long began = nowUs();
            for (int partition = 0; partition < Integer.parseInt(args[3 * i + 3]); partition++)
                loads[i].send(partition, began);
            loads[i].endTurn(began, true);
        }
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            long[] turn = Arrays.stream(line.split(" ")).mapToLong(Long::parseLong).toArray();
            OrdinaryLoad load = loads[turn.length > 3 ? (int) turn[3] : 0];
            load.endTurn(nowUs(), load.sendOnSchedule(turn[0], turn[1], turn[2]));
        }
    }
}
