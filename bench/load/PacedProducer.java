import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import java.util.zip.CRC32C;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's Java producer with its default settings sends keyed records on a schedule.
 *
 * <p>The arguments are {@code BOOTSTRAP TOPIC VALUE_BYTES}. Each line of standard input starts a turn:
 * {@code RECORDS_PER_SECOND MILLISECONDS}. A turn prints one JSON object, with the digest of digest.h. A latency counts
 * from the time at which the record was due until its acknowledgement.
 */
public final class PacedProducer {
    private static final long TICK_US = 500;

    private final KafkaProducer<byte[], byte[]> producer;
    private final String topic;
    private final byte[] value;
    private final long valueFactor;
    private long digest; // The producer's network thread adds to it. It is read after flush().

    private PacedProducer(String bootstrap, String topic, int valueBytes) {
        this.topic = topic;
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap), new ByteArraySerializer(),
                new ByteArraySerializer());
        value = new byte[valueBytes];
        new Random(1).nextBytes(value);
        CRC32C crc = new CRC32C();
        crc.update(value);
        valueFactor = crc.getValue() * 2 + 1;
    }

    private static long nowUs() {
        return System.nanoTime() / 1000;
    }

    private void turn(long rate, long millis) {
        long[] us = new long[(int) Math.max(rate * millis / 1000, 1)];
        long began = nowUs();
        digest = 0;
        for (int n = 0; n < us.length; n++) {
            int index = n;
            long due = began + n * 1_000_000L / rate;
            while (nowUs() < due)
                LockSupport.parkNanos(1000 * TICK_US);
            byte[] key = Integer.toString(n).getBytes(StandardCharsets.US_ASCII);
            producer.send(new ProducerRecord<>(topic, key, value), (stored, error) -> {
                if (error != null) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
                us[index] = nowUs() - due;
                digest += valueFactor * (((long) stored.partition() << 40) + stored.offset() + 1);
            });
        }
        producer.flush();
        double seconds = (nowUs() - began) / 1e6;
        Arrays.sort(us);
        System.out.println("{\"records\": " + us.length + ", \"bytes\": " + (long) us.length * value.length
                + ", \"seconds\": " + seconds + ", \"digest\": " + Long.toUnsignedString(digest) + ", \"p50_us\": "
                + us[us.length / 2] + ", \"p99_us\": " + us[(int) (us.length * 0.99)] + ", \"p999_us\": "
                + us[(int) (us.length * 0.999)] + "}");
    }

    public static void main(String[] args) throws Exception {
        PacedProducer load = new PacedProducer(args[0], args[1], Integer.parseInt(args[2]));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            load.turn(Long.parseLong(words[0]), Long.parseLong(words[1]));
        }
    }
}
