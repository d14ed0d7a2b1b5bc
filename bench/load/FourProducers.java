import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import java.util.Random;
import java.util.zip.CRC32C;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Four producers, each with a thread of its own, send JSON values as fast as they can.
 *
 * <p>Each line of standard input starts one run, so that one warm JVM serves all runs:
 * {@code TOPIC VALUE_BYTES MILLISECONDS KEY=VALUE...}. Each run prints one JSON object, which has the
 * records of each second and the digest (digest.h) of the acknowledged records.
 */
public final class FourProducers {
    private static final int PRODUCERS = 4;
    private static final int TEMPLATES = 1024;
    private static final int ID_END = 19;
    private static final String[] WORDS = {
        "order", "payment", "shipped", "cart", "search", "login", "refund", "invoice", "review", "stock"};

    private static final class Sender extends Thread {
        final KafkaProducer<byte[], byte[]> producer;
        final String topic;
        final byte[][] templates;
        final long[] perSecond;
        long began, ends;
        // Only the producer's network thread writes these. They are read after flush().
        long records, digest;

        Sender(Properties settings, String topic, byte[][] templates, long millis) {
            this.producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
            this.topic = topic;
            this.templates = templates;
            this.perSecond = new long[(int) (millis / 1000)];
            producer.partitionsFor(topic);
        }

        @Override
        public void run() {
            CRC32C crc = new CRC32C();
            for (long id = 0; id % 256 != 0 || System.nanoTime() < ends; id++) {
                byte[] value = templates[(int) (id % TEMPLATES)].clone();
                for (long rest = id, at = ID_END; rest > 0; rest /= 10)
                    value[(int) --at] = (byte) ('0' + rest % 10);
                crc.reset();
                crc.update(value);
                long factor = crc.getValue() * 2 + 1;
                producer.send(new ProducerRecord<>(topic, value), (stored, error) -> count(factor, stored, error));
            }
            producer.flush();
        }

        void count(long factor, RecordMetadata stored, Exception error) {
            if (error != null)
                die(error);
            digest += factor * (((long) stored.partition() << 40) + stored.offset() + 1);
            if (++records % 256 == 0) {
                int second = (int) ((System.nanoTime() - began) / 1_000_000_000);
                if (second < perSecond.length)
                    perSecond[second] += 256;
            }
        }
    }

    private static void die(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private static byte[][] templates(int size) {
        Random random = new Random(1);
        byte[][] templates = new byte[TEMPLATES][];
        for (int i = 0; i < TEMPLATES; i++) {
            StringBuilder json = new StringBuilder("{\"id\":\"000000000000\",\"user\":");
            json.append(random.nextInt(1_000_000)).append(",\"text\":\"");
            while (json.length() < size)
                json.append(WORDS[random.nextInt(WORDS.length)]).append(' ').append(random.nextInt(1000)).append(' ');
            json.setLength(size - 2);
            templates[i] = json.append("\"}").toString().getBytes(StandardCharsets.US_ASCII);
        }
        return templates;
    }

    private static void run(String[] words) throws InterruptedException {
        int size = Integer.parseInt(words[1]);
        long millis = Long.parseLong(words[2]);
        Properties settings = new Properties();
        for (int i = 3; i < words.length; i++)
            settings.put(words[i].split("=")[0], words[i].split("=")[1]);
        byte[][] templates = templates(size);
        List<Sender> senders = new ArrayList<>();
        for (int i = 0; i < PRODUCERS; i++)
            senders.add(new Sender(settings, words[0], templates, millis));
        long began = System.nanoTime(), records = 0, digest = 0;
        for (Sender s : senders) {
            s.began = began;
            s.ends = began + millis * 1_000_000;
            s.start();
        }
        for (Sender s : senders)
            s.join();
        double seconds = (System.nanoTime() - began) / 1e9;
        long[] perSecond = new long[(int) (millis / 1000)];
        for (Sender s : senders) {
            s.producer.close();
            records += s.records;
            digest += s.digest;
            Arrays.setAll(perSecond, i -> perSecond[i] + s.perSecond[i]);
        }
        System.out.println("{\"records\": " + records + ", \"bytes\": " + records * size + ", \"digest\": "
                + Long.toUnsignedString(digest) + ", \"seconds\": " + seconds + ", \"per_second\": "
                + Arrays.toString(perSecond) + "}");
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> die(error));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = input.readLine(); line != null; line = input.readLine())
            run(line.split(" "));
    }
}
