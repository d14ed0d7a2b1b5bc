# shellcheck shell=bash
# page: docs/concepts/groups.md
# needs: --kafka
# needs: --long
start_node 1 group.streams.initial.rebalance.delay.ms=0
eventually fluxmq status
fluxmq topic create orders refunds copies
seq 3 | fluxmq produce orders

block streams-groups.1 >app.properties
cat >Totals.java <<'END'
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;

public class Totals {
    public static void main(String[] topics) throws Exception {
        var properties = new Properties();
        properties.load(new java.io.FileReader("app.properties"));
        properties.putAll(Map.of("bootstrap.servers", "127.0.0.1:9092", "state.dir", "state",
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        var builder = new StreamsBuilder();
        builder.stream(List.of(topics)).to("copies");
        var streams = new KafkaStreams(builder.build(), properties);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
END
java=(java -Xmx128m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$KAFKA/*")
kafka-streams-application-reset.sh() { "${java[@]}" org.apache.kafka.tools.StreamsResetter "$@"; }
stop_application() {
    kill "$application"
    wait "$application" || true
    eventually says '^totals +Empty' fluxmq group list
}

"${java[@]}" Totals.java orders &
application=$!
eventually holds copies 3
run streams-groups.2
prints '^totals .* streams'
run settings.1
run standby-tasks-across-zones.1

run change-the-topology.1
stop_application
echo 4 | fluxmq produce refunds
"${java[@]}" Totals.java orders refunds &
application=$!
eventually holds copies 4

stop_application
run reset-an-application.1
says '^orders +0 +0 +3 ' fluxmq group describe totals
