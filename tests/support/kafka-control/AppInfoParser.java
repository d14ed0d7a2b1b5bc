package org.apache.kafka.common.utils;

/** The sample connectors of 4.3.1 ask this class for their version. Kafka 4.4 has moved it. */
public final class AppInfoParser {
    public static String getVersion() {
        return "4.3.1";
    }
}
