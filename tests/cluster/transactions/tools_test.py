"""Every command of kafka-transactions, and kafka-features, against an open transaction."""

import os

import pytest

from tests.cluster.transactions.asking import FENCED, PATIENCE, T0, T1, ask, expect, expect_soon, start
from tests.support.harness import broker as brokers
from tests.support.harness import stock_tools
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn

AUTHORIZATION_FAILED = 53


class Tools:
    def __init__(self, runner, broker):
        self.runner, self.broker = runner, broker

    def run(self, tool, line, *wanted):
        arguments = ["--bootstrap-server", self.broker.bootstrap, *line.split()]
        code, out, errors = self.runner.run("org.apache.kafka.tools." + tool, "", arguments)
        words = " ".join(out.split())
        check(code == 0 and all(text in words for text in wanted), line, (code, out, errors))
        return words

    def transactions(self, line, *wanted):
        return self.run("TransactionsCommand", line, *wanted)

    def features(self, line, *wanted):
        return self.run("FeatureCommand", line, *wanted)


def raise_level(tools):
    with tools.broker.connect() as conn:
        check(txn.find_coordinator(conn, "id")[0] == AUTHORIZATION_FAILED, "below level 9, producers are refused")
        check("transaction.version" not in wire.api_versions_full(conn, 4)[2], "and the feature is not finalized")
    advice = "transactions need fluxmq.version 9; when all nodes run this release, run `fluxmq feature upgrade`"
    expect_soon("the log says what to do", True, lambda: advice in tools.broker.log_since_start())
    tools.features("upgrade --feature fluxmq.version=9", "was upgraded to 9")


def open_transaction(conn, name):
    p = start(conn, name, timeout_ms=600000)
    for place in (T0, T1):
        ask(txn.produce, conn, p, place, 0, b"x", 12)
    return p


def commands(tools, conn):
    wire.create_topics(conn, [wire.Topic("t", 2)])
    p = open_transaction(conn, "first")
    tools.transactions("list", f"first 1 {p.id} Ongoing")
    check("first" not in tools.transactions("list --duration-filter 3600000"), "it is younger than an hour")
    tools.transactions("list --transactional-id-pattern f.*t", "first")
    tools.transactions("describe --transactional-id first", f"first {p.id} 0 Ongoing 600000", "t-0", "t-1")
    tools.transactions("describe-producers --topic t --partition 0", f"{p.id} 0")
    found = tools.transactions("find-hanging --topic t --max-transaction-timeout 0")
    check(found.endswith("Duration(min)"), "a transaction that the coordinator knows does not hang", found)
    tools.transactions("abort --topic t --partition 0 --start-offset 0")
    for place in (T0, T1):
        expect_soon(f"abort frees {place}", ([], True), lambda place=place: txn.read_committed(conn, place))
    expect("its producer cannot commit", FENCED, txn.end, conn, p, True)
    p = open_transaction(conn, "second")
    tools.transactions("forceTerminateTransaction --transactionalId second")
    expect_soon("forceTerminateTransaction frees the readers", ([], True), lambda: txn.read_committed(conn, T0))
    expect("its producer cannot commit", FENCED, txn.end, conn, p, True, 5)
    tools.features("describe",
                   "transaction.version SupportedMinVersion: 0 SupportedMaxVersion: 2 FinalizedVersionLevel: 2")
    tools.features("downgrade --feature transaction.version=1", "was downgraded to 1")
    tools.features("disable --feature transaction.version", "was disabled")
    tools.features("upgrade --feature transaction.version=2", "was upgraded to 2")


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
@pytest.mark.parametrize("is_upgraded", [False, pytest.param(True, marks=pytest.mark.old_release(6))],
                         ids=["new", "upgraded"])
def test_commands(options, is_upgraded):
    """If a release from before transactions has formatted the node, the feature level must be raised first."""
    runner = stock_tools.ToolRunner(options.kafka)
    with brokers.Broker(fluxmq=options.old if is_upgraded else options.fluxmq) as broker:
        tools = Tools(runner, broker)
        broker.start()
        if is_upgraded:
            broker.stop()
            broker.binary = os.path.abspath(options.fluxmq)
            broker.start()
            raise_level(tools)
        with broker.connect(timeout=PATIENCE) as conn:
            commands(tools, conn)
    runner.close()
