"""Kafka Streams counts words exactly once with only the ACLs that Kafka's documentation lists.

The application may read its input and write its output. Its internal topics, its group and its transactional ids all
start with its application id. It has no right on the cluster, and the audit log must show no denial.
"""

import os
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from tests.cluster.compat import frameworks
from tests.support.harness import broker as brokers
from tests.support.harness.checks import check
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import PASSWORD, Acl, SecuredBroker, create_acls

ACLS = [Acl("app", "Read", "Topic", "lines"), Acl("app", "Write", "Topic", "totals"),
        Acl("app", "All", "Topic", "count", "Prefixed"), Acl("app", "All", "Group", "count", "Prefixed"),
        Acl("app", "Write", "TransactionalId", "count", "Prefixed")]
LINES = [f"a{n % 7} b{n % 11}" for n in range(200)]


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_documented_acls_are_enough(options):
    written = Counter(word for line in LINES for word in line.split())
    expected = sorted(f"{word} {count}" for word, total in written.items() for count in range(1, total + 1))
    with SecuredBroker(["app"], fluxmq=options.fluxmq) as broker:
        options.dir, options.processes = broker.dir, []
        audit = broker.properties["audit.log"] = Path(broker.dir, "audit.log")
        conn = broker.start().connect()
        wire.create_topics(conn, [wire.Topic(name, 2) for name in ("lines", "totals")])
        create_acls(conn, ACLS)
        kcat = ["kcat", "-q", "-b", broker.bootstrap]
        subprocess.run([*kcat, "-P", "-t", "lines"], input="\n".join(LINES) + "\n", text=True, check=True)
        app = frameworks.Process(options, "streams", os.path.join(frameworks.SUPPORT, "java", "WordCount.java"), {
            "bootstrap.servers": f"{broker.host}:{broker.users_port}", "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN", "sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule "
            f'required username="app" password="{PASSWORD}";', "application.id": "count",
            "state.dir": os.path.join(broker.dir, "state"), "processing.guarantee": "exactly_once_v2",
            "statestore.cache.max.bytes": 0, "repartition.purge.interval.ms": 200}, "lines", "totals")

        def committed():
            """all counts are committed"""
            if app.process.poll() is not None:
                raise brokers.NotReady("the application has ended:\n" + app.tail())
            counts = subprocess.run([*kcat, "-C", "-e", "-t", "totals", "-s", "value=>q", "-f", "%k %s\n"],
                                    stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
            return len(counts) >= len(expected) and sorted(counts)

        try:
            check(patiently(committed, 300, 0.5) == expected, f"{len(expected)} counts are exact", app.tail())
        finally:
            app.kill()
        broker.stop()
        denials = [line for line in audit.read_text().splitlines() if '"event":"denied"' in line]
        check(not denials, "nothing was denied", denials[:3])
