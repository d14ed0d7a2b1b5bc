# shellcheck shell=bash
# page: docs/concepts/queues.md
# needs: --kafka
fluxmq server --host 127.0.0.1 >server.log 2>&1 &
eventually fluxmq status

run try-it.1
prints '^3$'
prints_block try-it.2

# The page's loop. Its database is down for ten seconds from the first job on, and the job "poison" always fails.
cat >Worker.java <<END
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;

public class Worker {
    static Long firstJobNs;

    static boolean process(ConsumerRecord<String, String> record) {
        if (record.value().equals("stop"))
            throw new IllegalStateException(); // which closes the consumer
        if (firstJobNs == null)
            firstJobNs = System.nanoTime();
        boolean works = System.nanoTime() - firstJobNs > 10e9 && !record.value().equals("poison");
        System.out.println((works ? "done " : "failed ") + record.value());
        return works;
    }

    public static void main(String[] args) {
        var properties = new Properties();
        properties.put("bootstrap.servers", "127.0.0.1:9092");
        properties.put("key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        properties.put("value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        $(block try-it.3)
    }
}
END
describes() { fluxmq group describe workers | grep -E "$1" >/dev/null; }
seq 6 200 | fluxmq produce jobs
java -Xmx128m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$KAFKA/*" Worker.java >worker.log 2>&1 &
worker=$!
eventually describes '^jobs +0 +200 +200 +0 '
grep -q '^failed 4$' worker.log || fail "the outage met no job"
[ "$(grep '^done ' worker.log | sort -u | wc -l)" = 197 ] || fail "not all jobs have survived the outage"
fluxmq status

fluxmq config set --group workers share.retry.backoff.ms=0
echo poison | fluxmq produce jobs
names_poison() { { fluxmq status || true; } | grep 'failing record in jobs-0; the one at offset 200' >/dev/null; }
eventually names_poison
fluxmq config set --group workers share.delivery.count.limit=5
eventually describes 'dropped'
run dropped-records.2
prints '200'
eventually fluxmq status

run dead-letters.1
echo poison | fluxmq produce jobs
eventually describes '^jobs +0 +202 +202 +0 '
run dead-letters.2
prints '__dlq.errors.offset.*201'
prints poison

echo stop | fluxmq produce jobs
wait "$worker" || grep -q IllegalStateException worker.log
run dropped-records.1
describes '^jobs +0 +3 +203 +200 '
run operate-a-group.1
prints '^workers +Empty +share'
prints '^Deleted group workers'
