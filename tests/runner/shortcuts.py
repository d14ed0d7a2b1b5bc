"""The commands of ./dev that are other names for `./dev test NAME...`. Without arguments, this module lists them."""

import glob
import itertools
import sys

from tests.runner.__main__ import main

# command: (what it shows, the arguments of ./dev test)
SHORTCUTS = {
    "clients": ("the whole client matrix", "clients/matrix::test_whole_matrix"),
    "tools": ("Kafka's command-line tools", "compat/tools::test_one_node"),
    "frameworks": ("Kafka Connect and Kafka Streams", "compat/frameworks::test_all_on_one_broker"),
    "adopt": ("a node takes over Kafka's data directory", "compat/adopt::test_a_kafka_directory_is_adopted[long]"),
    "dump-compare": ("fluxmq dump beside Kafka's dump tool", "compat/dump_compare"),
    "exactly-once": ("Kafka Streams, Connect and Flink under kills", "compat/exactly_once"),
    "transactions": ("kafka-transactions, a million ids, and 10,000 partitions", "cluster/transactions --long"),
    "compaction": ("N kills during cleaning, and every client on cleaned logs",
                   "faults/compaction faults/small_disk::test_full_volume[compacted] compat/compacted compat/upgrade "
                   "clients/histories --long"),
    "security": ("TLS, SASL, ACLs and quotas under load and with every client",
                 "security/rolling security/tls security/tls_rotation security/acl_tools security/acl_streams "
                 "security/quotas clients/secure --long"),
    "console": ("the web console in headless Chromium",
                "console/events_page console/record_pages console/browser console/browser_outage"),
    "monitoring": ("the dashboard and alerts with Prometheus, and Burrow",
                   "prometheus alert_rules alert_outage alert_history burrow --long"),
    "day": ("a day's work under load, and the upgrade guide", "operations/day docs/guides::test_guide[upgrades]"),
    "rolling": ("rolling restarts under load", "operations/rolling::test_stock_clients"),
    "production": ("busy disks, large metadata, many consumers and 24 nodes", "production --long"),
    "sites": ("a second site or a move; PART is stretched, move, failover or migration", "sites"),
    "containers": ("the images, the Compose file and the Helm chart; the PART operator runs only by name (root)",
                   "containers/containers"),
    "hostile": ("malformed and slow connections", "faults/hostile::test_latency"),
    "groups": ("invalid group requests and floods", "faults/groups::test_timed_floods faults/groups::test_settings"),
    "kill9": ("N kills under load (default 100)", "faults/crash::test_kills_by_time"),
    "powerfail": ("power failures (root)", "faults/powerfail::test_power_failures"),
    "disk": ("full and failing disks (root)", "faults/disk"),
    "mutated": ("starts on 200 damaged data directories", "faults/mutated::test_damaged_directories[long]"),
    "verify-mutate": ("fluxmq verify on 10,000 damaged directories", "faults/verify_mutate::test_large_directory"),
    "arm": ("CRC32C for 64-bit ARM under qemu; --tree also runs the unit tests and a cluster", "arm/cross::test_crc"),
}
OPERANDS = {"kill9": "[N]", "compaction": "[N]", "sites": "[PART]...", "containers": "[PART]..."}


def tests_of_part(file, part):
    if (file, part) == ("containers/containers", "operator"):  # The name `operator` also selects links/operator.
        return [*sorted(glob.glob("tests/cluster/operator/*_test.py")), "--long"]
    return [f"{file}::test_{part}"]


def translate(command, words):
    names = SHORTCUTS[command][1].split()
    operands = list(itertools.takewhile(lambda word: not word.startswith("-"), words))
    if operands and OPERANDS.get(command) == "[N]":
        return [*names, "--kills", *words]
    if operands and OPERANDS.get(command) == "[PART]...":
        return [*(word for part in operands for word in tests_of_part(names[0], part)), *words[len(operands):]]
    if command == "verify-mutate" and words:  # Its options change the small size.
        return ["faults/verify_mutate::test_small_directory", *words]
    if command == "arm" and "--tree" in words:
        return ["arm/cross", *(word for word in words if word != "--tree")]
    return [*names, *words]


if __name__ == "__main__":
    if len(sys.argv) == 1:
        for name, (purpose, _) in SHORTCUTS.items():
            print(f"  {name + ' ' + OPERANDS.get(name, ''):26} {purpose}")
    elif sys.argv[1] in SHORTCUTS:
        sys.exit(main(translate(sys.argv[1], sys.argv[2:])))
    else:
        print(f"dev: there is no command {sys.argv[1]}; `./dev help all` lists the commands", file=sys.stderr)
        sys.exit(2)
