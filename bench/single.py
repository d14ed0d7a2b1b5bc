"""bench single: one fluxmq node beside one Apache Kafka 4.3.1, on this machine, in one run.

Same durability on both sides (acks=all, one replica, no fsync: Kafka's default), same topics, same
clients: Kafka's own perf producer, librdkafka, a Java program that assigns partitions. How the two
are compared: beside.py. Exit 1 when a line is behind.
"""
import argparse
import sys

from bench import beside


def one_round(side, number, o):
    figures = {}
    for size, records in ((100, o.records), (1024, o.records // 4)):
        for client, produce, consume in (("librdkafka", side.produce, side.consume),
                                         ("java", side.produce_java, side.consume_java)):
            side.fresh_topic("bench-%d-%s-%d" % (number, client, size))
            figures["produce %s %d B" % (client, size)] = produce(records, size)
            figures["consume %s %d B" % (client, size)] = consume(records)
            if size == 1024:
                figures.setdefault("RSS under load", {})["rss_mb"] = side.rss_mb()
    side.fresh_topic("bench-%d-paced" % number)
    figures["latency 1,000/s 100 B acks=all"] = side.paced(o.paced, 100, 1000)
    return figures


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    beside.add_options(p, records=4000000)
    p.add_argument("--paced", type=int, default=20000, help="records at 1,000/s")
    o = p.parse_args()
    with beside.Sides(o.fluxmq, o.kafka, partitions=4, nodes=1, heap="1g") as sides:
        sides.start(o.warm)
        results = sides.rounds(o.rounds, lambda side, number: one_round(side, number, o))
    beside.keep(o.out, results)
    behind = beside.compare(results)
    print("%d lines behind" % behind)
    return 1 if behind else 0


if __name__ == "__main__":
    sys.exit(main())
