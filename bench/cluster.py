"""bench cluster: three fluxmq nodes beside three Apache Kafka 4.3.1 nodes, on this machine, in one run.

Every topic has replication factor 3 and as many partitions led by each node; the clients are
librdkafka, and for latency also one without a library, which takes no time itself. Throughput with
acks=1 and acks=all, and reading it back; the CPU of all nodes together; latency at 1,000 records a
second, also where every record is on three disks before it is acknowledged (flush.messages=1). How
the two are compared: beside.py. Exit 1 when a line is behind, or when waiting for the replicas costs
fluxmq too much: the p50 of acks=all above that of acks=1.

Each node has as many workers as it chooses itself (workers=0).
"""
import argparse
import sys

from bench import beside

RATE = 1000
REPLICATION_US = 60  # acks=all may take so much longer than acks=1


def latency(acks, more=""):
    return "latency 1,000/s acks=%s%s" % (acks, more)


def one_round(side, number, o):
    figures = {}
    for size, records in ((100, o.records), (1024, o.records // 4)):
        for acks in ("1", "all"):
            side.fresh_topic("bench-%d-%s-%d" % (number, acks, size))
            figures["produce %d B acks=%s" % (size, acks)] = side.produce(records, size, "acks=" + acks)
        figures["consume %d B" % size] = side.consume(records)
    figures["RSS of all nodes under load"] = {"rss_mb": side.rss_mb()}
    side.fresh_topic("bench-%d-paced" % number)
    for acks in ("1", "all"):
        figures[latency(acks)] = side.paced(o.paced, 100, RATE, "acks=" + acks)
        figures[latency(acks, ", raw client")] = side.paced_raw(o.paced, 100, RATE, acks)
    side.fresh_topic("bench-%d-flushed" % number, **{"flush.messages": 1})
    figures[latency("all", ", flushed")] = side.paced(o.paced, 100, RATE, "acks=all")
    return figures


def replication_costs(rounds):
    """Prints what acks=all adds to the p50. -> whether it is too much"""
    one, all_ = (beside.median(rounds, latency(acks), "p50") for acks in ("1", "all"))
    ok = all_ - one <= REPLICATION_US
    print("fluxmq: p50 acks=all - acks=1: %.0f us  target <= %d us  %s" % (all_ - one, REPLICATION_US,
                                                                          "ok" if ok else "MISSED"))
    return not ok


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    beside.add_options(p, records=1000000)
    p.add_argument("--paced", type=int, default=10000, help="records at 1,000/s, for each latency")
    o = p.parse_args()
    with beside.Sides(o.fluxmq, o.kafka, partitions=6, nodes=3, heap="1g", workers=0) as sides:
        sides.start(o.warm)
        results = sides.rounds(o.rounds, lambda side, number: one_round(side, number, o))
    beside.keep(o.out, results)
    behind = beside.compare(results)
    missed = replication_costs(results["fluxmq"])
    print("%d lines behind" % behind)
    return 1 if behind or missed else 0


if __name__ == "__main__":
    sys.exit(main())
