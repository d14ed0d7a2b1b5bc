"""The benchmark suite notices lost and changed records, judges targets correctly, and agrees with the docs.

No speed is measured here.
"""

import select
from argparse import Namespace
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest

from bench import options as command_line
from bench.lines import bulk, failover, ordinary
from bench.lines.catalog import DOCUMENTED, HEADLINE, LINES, NAMES
from bench.report import headline, publish, results, tables
from bench.runner import machine, search
from bench.runner.clients import Failed
from bench.runner.figures import BASELINE, FLOOR, FLUXMQ, KAFKA, MIRROR_MAKER, by_variant, case_name
from bench.runner.session import Session, figures_of
from bench.runner.targets import BOUND_BY_CLIENT, MET, MISSED, UNKNOWN, Target
from tests.support.harness import checks
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, kafka as wire

FLAGS_OF_SETS = {
    "headline": "--rounds 1",
    "documented": "--rounds 1",
    "production": "--rounds 1 --seconds 1 --warm 1 --rate 9",
    "throughput": "--rounds 1 --seconds 1 --warm 1 --megabytes 9 --half 9",
    "ordinary": "--rounds 1 --searches 2 --seconds 1 --warm 1 --rate 9",
    "single": "--rounds 1 --warm 0 --records 9 --paced 9",
    "cluster": "--rounds 1 --warm 0 --records 9 --paced 9",
    "syncs": "--rounds 1 --seconds 1 --partitions 9 --rate 9",
    "share": "--rounds 1 --seconds 1 --warm 1 --rate 9 --records 9 --trials 1 --partitions 10",
    "scale": "--rounds 1 --connections 9 --partitions 20",
    "partitions": "--partitions 20 --rounds 1 --kafka-broker jars",
    "large": "--rounds 1 --seconds 1 --warm 1 --rate 9 --brokers 4 --producers 9",
    "failover": "--beside 1 --beside-clients raw --trials 1 --clients raw java --librdkafka system --seed 2 "
                "--plant gap --logs",
    "groups": "--members 2 --partitions 4 --rounds 1 --warm 1",
    "commits": "--groups 9 --many 99 --connections 3 3 --seconds 1 --rounds 1",
    "rewinds": "--groups 9 --partitions 9 --rounds 1",
    "commands": "--megabytes 1 --partitions 1 --rounds 1",
    "transactions": "--baseline /bin/true --protocol v1 --producers 1 2 --seconds 1 --commits 9 --ids 9 --records 9",
    "compaction": "--megabytes 1 --rounds 1 --keys 99",
    "security": "--old /bin/true --rounds 1 --warm 0.5 --records 9 --requests 9 --acls 9 --connections 9",
    "schemas": "--old /bin/true --rounds 1 --seconds 1 --schemas 9 --versions 99 --megabytes 1 --connections 3",
    "links": "--rounds 1 --seconds 1 --warm 1 --megabytes 1 --partitions 9",
    "tier": "--rounds 1 --seconds 1 --megabytes 1 --partitions 2",
    "healing": "--rounds 1 --seconds 1 --partitions 9 --megabytes 1 --rate 9",
    "quotas": "--seconds 1",
    "shapes": "--idle 500 --spread 500 --many 5000 --sustain 1 --resume",
}


@pytest.fixture
def parse(tmp_path):
    return lambda text: command_line.parse([*text.split(), "--out", str(tmp_path / "results.json")])


@pytest.fixture
def session(fluxmq, parse, tmp_path):
    given = parse("--alone")
    given.fluxmq, given.tools = fluxmq, Path(__file__).parents[2] / "build/release"
    with closing(Session(given, tmp_path)) as made:
        yield made


def fails_read_back(server, fault):
    """Writes records, applies fault(server, topic), and returns whether the suite then reports a failure."""
    try:
        with server.topic(2) as topic:
            server.produce(topic, 60, mb=1, size=1000, batch=40, connections=2, partitions=2)
            fault(server, topic)
    except Failed:
        return True
    return False


def acknowledge_elsewhere(server, topic):
    with server.topic() as other:
        topic.add(server.produce(other, 60, mb=1, size=1000, batch=500))


def store_unacknowledged(server, topic):
    server.clients.produce(server.first.port, topic.name, 60, mb=1, size=1000, batch=500)


def acknowledge_other_value(_server, topic):
    topic.add({"records": 0, "digest": 2})


def damage_files(server, topic):
    for path in server.files(topic):
        with open(path, "r+b") as f:
            f.seek(1000)
            f.write(b"not what was sent")


@pytest.mark.build("release", "floor", "fetch_load", "produce_load")
def test_read_back(session):
    for server in session.single_nodes(FLUXMQ, FLOOR):
        is_intact = not fails_read_back(server, lambda *_: None)
        checks.check(is_intact and server.records_checked == 1000, f"all records of {server.name} are read back")
    (floor,) = session.single_nodes(FLOOR)
    for what, fault in (
        ("lost records", acknowledge_elsewhere),
        ("additional records", store_unacknowledged),
        ("another value", acknowledge_other_value),
        ("a damaged batch", damage_files),
    ):
        checks.check(fails_read_back(floor, fault), f"the read-back notices {what}")


@pytest.mark.build("release", "floor", "fetch_load", "produce_load")
def test_the_floor_decompresses(session):
    (floor,) = session.single_nodes(FLOOR)
    for codec in (3, 4):
        with floor.topic() as topic, floor.first.connect() as conn:
            floor.produce(topic, 60, mb=1, size=1000, batch=200, codec=codec)
            only_labelled = wire.encode_batch([(b"key", b"value", [])], attributes=codec)
            assert wire.produce(conn, topic.name, 0, only_labelled, check=False).error == 2  # CORRUPT_MESSAGE
    assert floor.records_checked == 2000


@pytest.mark.parametrize(("reached", "kept_up"), [(4990, 1), (2770, 0)])
def test_a_turn_below_its_rate_has_not_kept_up(monkeypatch, reached, kept_up):
    monkeypatch.setattr(ordinary.Load, "turn", lambda *_: {"kept_up": 1, "rate": reached})
    assert ordinary.Load(None, None, None, 0).paced_turn(5000, 2)["kept_up"] == kept_up


@pytest.mark.build("release", "floor", "ordinary_load")
@pytest.mark.parametrize("library", [ordinary.RDKAFKA,
                                     pytest.param(ordinary.JAVA, marks=[pytest.mark.kafka, pytest.mark.slow])])
def test_the_ordinary_load_gives_up_and_notices_a_foreign_record(session, test_runner, library):
    session.options.warm, session.clients.jars = 0.01, test_runner.kafka
    with ordinary.warm_loads(session, library, 100) as (load, floor):
        assert floor.turn(100, 0.2, behind_s=600)["kept_up"]
        assert load.turn(100, 0.2, behind_s=600)["kept_up"]
        assert not load.turn(100_000, 600, behind_s=0.001)["kept_up"]
        with load.server.first.connect() as conn:
            wire.produce(conn, load.topic.name, 0, wire.encode_batch([(b"key", bytes(500), [])]))
        with pytest.raises(Failed):
            load.turn(10_000, 0.2, behind_s=600)


@pytest.mark.build("release", "floor", "ordinary_load")
@pytest.mark.parametrize("library", [ordinary.RDKAFKA,
                                     pytest.param(ordinary.JAVA, marks=[pytest.mark.kafka, pytest.mark.slow])])
def test_the_production_load_is_compressed_and_gets_a_cluster_with_tls(session, test_runner, library):
    session.options.warm, session.clients.jars = 0.01, test_runner.kafka
    session.shared_servers(ordinary.NODES, FLUXMQ)
    with ordinary.warm_loads(session, library, 100, ordinary.PRODUCTION) as loads:
        assert [load.server.name for load in loads] == [FLUXMQ, FLOOR]
        for load in loads:
            assert load.turn(100, 0.2, behind_s=600)["kept_up"]
            assert load.server.first.tls and load.topic.size == 4000 * load.server.records_checked
            with load.server.first.connect() as conn:
                (stored,) = wire.fetch(conn, [(load.topic.name, [(0, 0)])], partition_bytes=1)
            assert 1200 < int.from_bytes(stored.records[8:12]) < 2800  # the first batch, which has one record


@pytest.mark.build("release", "fetch_load", "produce_load")
@pytest.mark.parametrize("tls", [False, True])
def test_the_bulk_load_is_idempotent_bounded_read_back_and_committed(session, monkeypatch, tls):
    def check(topic, read):
        type(server).check(server, topic, read)
        with server.first.connect() as conn:
            (stored,) = wire.fetch(conn, [(topic.name, [(0, 0)])], partition_bytes=1)
            coordinator = groups.find_coordinator(conn, topic.name)
        assert int.from_bytes(stored.records[43:51], signed=True) >= 0  # the producer id
        with server.cluster.nodes[coordinator].connect() as conn:
            assert sum(offset for _, offset in groups.fetch(conn, topic.name)[1].values()) == read["records"]
        assert 20e6 <= topic.size < 22e6

    (server,) = session.shared_servers(bulk.NODES, FLUXMQ, tls=tls)
    monkeypatch.setattr(server, "check", check)
    assert "p99" not in bulk.at_full_speed(server, 20, 600)
    assert not bulk.at_fixed_rate(server, 20, 10**6, 600)["kept_up"]
    assert server.records_checked > 39_000


@pytest.mark.build("release", "floor", "fetch_load", "produce_load")
def test_a_consumer_can_follow_the_floor(session):
    (floor,) = session.single_nodes(FLOOR)
    with floor.topic() as topic, session.clients.follow(floor.first.port, [topic.name]) as consumer:
        floor.produce(topic, 0.3, rate=500, size=1000)
        floor.check(topic, consumer.finish())


def stored_by(node, size):
    """The first bytes of a floor's only log."""
    (path,) = machine.unnamed_files(node.pid)
    with open(path, "rb") as f:
        return f.read(size)


@pytest.mark.build("release", "floor")
@pytest.mark.parametrize("tls", [False, True])
def test_a_stopped_follower_of_the_floor_holds_back_producers_and_consumers(session, tls):
    (floor,) = session.shared_servers(3, FLOOR, tls=tls)
    topic, nodes = floor.create(), floor.cluster.nodes
    batch = wire.encode_batch([(b"key", b"value", [])])

    def write(offset, stopped, running):
        wanted = [(topic.name, [(0, offset)])]
        with nodes[1].connect() as producer, nodes[1].connect() as consumer, nodes[1].connect() as other:
            floor.cluster.pause(stopped)
            consumer.send(wire.FETCH, 12, wire.fetch_body(wanted, max_wait_ms=600_000, min_bytes=1))
            producer.send(wire.PRODUCE, 9, wire.produce_body([(topic.name, [(0, batch)])]))
            size = (offset + 1) * len(batch)
            patiently(lambda: stored_by(nodes[running], size).count(b"value") == offset + 1, what="the other copy")
            assert nodes[running].answers(timeout=60)  # Its next Fetch has now been sent.
            (seen,) = wire.fetch(other, wanted, max_wait_ms=1, min_bytes=1)
            assert (seen.high_watermark, seen.records) == (offset, b"")
            assert not select.select([producer.sock, consumer.sock], [], [], 0)[0]
            floor.cluster.resume(stopped)
            (acknowledged,) = wire.read_produce(producer.receive()[3], 9)
            assert not acknowledged.error and stored_by(nodes[stopped], size) == stored_by(nodes[1], size)
            (read,) = wire.read_fetch(consumer.receive()[3], 12)[2]
            assert read.records == stored_by(nodes[1], size)[-len(batch):]

    write(0, stopped=2, running=3)
    write(1, stopped=3, running=2)


@pytest.mark.build("release", "floor", "fetch_load", "produce_load")
def test_every_replica_of_the_floor_has_large_and_small_batches(session):
    (floor,) = session.shared_servers(3, FLOOR)
    with floor.topic() as topic, session.clients.follow(floor.first.port, [topic.name]) as consumer:
        floor.cluster.pause(3)  # It will need several responses, which are larger than a socket's buffer.
        floor.produce(topic, 60, mb=24, size=1000, batch=500, depth=5)
        floor.cluster.resume(3)
        floor.produce(topic, 60, mb=1, size=1000, batch=4, depth=5, acks=-1)
        floor.check(topic, consumer.finish())
        assert len({stored_by(node, 26_000_000) for node in floor.cluster.nodes.values()}) == 1
    assert floor.records_checked == 25_000
    assert not any(machine.unnamed_files(pid) for pid in floor.pids)


@pytest.mark.build("release", "floor", "fetch_load", "produce_load", "count_copies")
def test_requests_sleeps_and_copies_are_counted(session):
    session.options.copies, found = True, {}
    for server in session.shared_servers(3, FLUXMQ, FLOOR):
        with server.topic() as topic:
            server.produce(topic, 60, mb=1, size=1000, batch=100, acks=-1)
            with server.cost() as cost:
                report = server.produce(topic, 60, mb=10, size=1000, batch=100, acks=-1)
        found[server.name] = figures = figures_of(report, cost)
        # Each batch takes a Produce and two Fetches, and each of three nodes receives it and stores it.
        assert figures["requests_per_record"] >= 0.03 and figures["sleeps_per_mb"] > 0 and figures["copies"] >= 6
    assert found[FLOOR]["requests_per_mb"] == 30.1  # The producer also sends one other request.
    assert found[FLOOR]["kernel_copies"] == pytest.approx(6, abs=0.02) and 0 < found[FLOOR]["user_copies"] < 0.02
    # If the file system has large folios, each node writes 64 KiB of zeros for each batch of 101 KB.
    assert found[FLOOR]["zeros"] in (0, pytest.approx(3 * 65536 / 101_000, abs=0.02))


def test_a_run_that_counted_copies_is_not_published():
    line = results.load(results.PUBLISHED)["tail"]
    assert publish.worth_keeping({"tail": line, "small": replace(line, options={"copies": True})}).keys() == {"tail"}


def searched(brief_limit, limit):
    probes, turns = [], []
    rate = search.highest_rate(lambda r: probes.append(r) or r <= brief_limit, lambda r: turns.append(r) or r <= limit)
    assert len(probes) <= 8 and len(turns) <= 10
    return rate


def test_the_search_finds_only_a_rate_that_holds():
    for limit in (0, *map(search.rate_of, range(search.LAST_STEP + 1))):
        assert searched(limit, limit) == limit
        assert limit / 5 <= searched(10**9, limit) <= limit


def measured(cases, **options):
    return replace(results.load(results.PUBLISHED)["tail"], options=options, cases=cases)


@pytest.mark.parametrize(("name", "variant", "bound_ms"), [
    ("production-librdkafka", "", 100), ("ordinary-librdkafka", "", 50), ("bulk", bulk.PACED, 50)])
def test_a_kafka_that_fell_behind_in_any_round_has_no_latency(name, variant, bound_ms):
    def text(block, warm=120, **last_round):
        usual = {"cpu_per_mb": 555, "cpu_per_record": 555, "p50": bound_ms, "p99": 777, "kept_up": 1}
        cases = {case_name(FLUXMQ, variant): [dict.fromkeys(usual, 1.11)] * 3,
                 case_name(KAFKA, variant): [usual | {"compiler_share": 0.3}] * 2 + [usual | last_round]}
        return " ".join(publish.block(block, {name: measured(cases, warm=warm, rate=2000)}).split())

    for block in ("headline", name):
        assert all(expected in text(block) for expected in ("777", "120 s", "30 %"))
        assert "fell behind" not in text(block) and "777" not in text(block, warm=60)
        for behind in (text(block, kept_up=0), text(block, p50=bound_ms + 1)):
            assert "777" not in behind and "1.11" in behind and "Kafka fell behind" in behind
    assert "555" in text(name, kept_up=0)


def test_the_readme_and_its_chart_have_only_figures_with_kafkas_beside_them():
    def failovers(usual_gap_ms):
        kafka = {"gap_ms": 9999, "usual_gap_ms": usual_gap_ms}
        return {"failover-kill": measured({case_name(FLUXMQ, failover.ORDINARY): [{"gap_ms": 111}],
                                           case_name(KAFKA, failover.ORDINARY): [kafka]})}

    assert "| 111 ms | 10,000 ms |" in publish.block("readme", failovers(20))
    assert "111" not in publish.block("readme", failovers(0))  # Kafka acknowledged nothing before the fault.
    run = failovers(1001) | {"scale-idle": measured({FLUXMQ: [{"rss_mb": 10}], KAFKA: [{"rss_mb": 400}]})}
    readme = publish.block("readme", run)
    assert "| 10.0 MB | 400 MB |" in readme and headline.CHART in readme and "111" not in readme
    assert "| 111 ms | – |" in publish.block("headline", run)
    assert headline.warnings(run)[-1].endswith("fell behind: failover-kill")
    _, ours, kafkas = ElementTree.fromstring(headline.readme_chart(run)).findall("{*}rect")
    assert float(kafkas.get("width")) == pytest.approx(40 * float(ours.get("width")))


def test_only_a_release_is_named_by_its_version():
    for printed, name in (("0.3.0 (commit 1e88b3a737c3)", "commit 1e88b3a7"),
                          ("0.4.0 (commit a0f1451a0000)", "fluxmq 0.4.0"),
                          ("0.4.0 (commit a0f1451a0000-dirty)", "commit a0f1451a-dirty")):
        assert tables.build_name(replace(measured({}), version=f"fluxmq {printed}")) == name


@pytest.mark.parametrize(("sustained", "rate"), [(50, 50), (49, 25)])
def test_the_latency_of_bulk_is_measured_at_a_rate_that_kafka_sustains(session, monkeypatch, sustained, rate):
    def turn(server, _megabytes, requests_per_s, _seconds):
        mb_per_s = requests_per_s * bulk.BATCH * bulk.VALUE_BYTES / 1e6
        return {"mb_per_s": {FLUXMQ: 80, KAFKA: 100}[server.name], "rate": requests_per_s * bulk.BATCH,
                "p50": 51 if server.name == KAFKA and mb_per_s > sustained else 1}

    session.options = command_line.of_line(session.options, "bulk")
    monkeypatch.setattr(session, "shared_servers", lambda *_, **__: [Namespace(name=FLUXMQ), Namespace(name=KAFKA)])
    monkeypatch.setattr(bulk, "warm_up", lambda *_: None)
    monkeypatch.setattr(bulk, "turn", turn)
    cases = by_variant(bulk.bulk(session, tls=False))[bulk.PACED]
    assert {(r["mb_per_s"], r["kept_up"]) for rounds in cases.values() for r in rounds} == {(rate, 1)}


def test_kafkas_highest_rate_is_judged_but_not_published():
    for rate in (0, 777):
        cases = {FLUXMQ: [{"highest_rate": 8000}], KAFKA: [{"highest_rate": rate}]}
        line = measured(cases)
        text = publish.block("ordinary-highest", {"ordinary-highest": line})
        assert "8,000" in text and KAFKA not in text
        assert Target("highest_rate", KAFKA, 5, is_minimum=True).verdict(cases) == MET


def test_the_set_headline_has_the_lines_of_the_manual_and_its_own_options(parse):
    assert {row.line for row in headline.ROWS} == HEADLINE.keys()
    assert all(own.keys() <= {"alone", *LINES[name].options} for name, own in DOCUMENTED.items())
    for words, trials in (("failover", 20), ("headline", 5), ("documented", 5), ("headline --trials 7", 7)):
        assert command_line.of_line(parse(words), "failover-kill").trials == trials


@pytest.mark.parametrize("origin", ["version", "machine"])
def test_publish_mixes_no_origins_in_the_headline(origin, tmp_path, monkeypatch):
    def published(*names, flags=()):
        run = tmp_path / f"{len(names)}-{names[0]}.json"
        results.merge_into(run, {name: replace(before[name], **{origin: "the newer"}) for name in names})
        return publish.main([str(run), *flags]) == 0

    stored, page = results.load(results.PUBLISHED), tmp_path / "page.md"
    page.write_text("<!-- bench:headline -->\n<!-- /bench -->")
    monkeypatch.setattr(results, "PUBLISHED", tmp_path / "published.json")
    monkeypatch.setattr(publish, "PAGES", [page])
    monkeypatch.setattr(publish, "CHART", tmp_path / "chart.svg")
    monkeypatch.setattr(publish, "draw", lambda *_: None)
    lines = ["scale-start", "scale-idle", "lab"]
    before = {name: replace(stored[name], version="older", machine="older") for name in [*lines, "tail"]}
    results.merge_into(results.PUBLISHED, before)
    assert not published("lab", "tail") and results.load(results.PUBLISHED) == before
    assert published("tail") and "fluxmq lab" in page.read_text()
    assert published("lab", flags=["--partial"]) and "fluxmq lab" not in page.read_text()
    assert published(*lines) and "fluxmq lab" in page.read_text() and "the newer" in page.read_text()
    before["16k"] = before["tail"]
    assert published("16k") and "16k" not in results.load(results.PUBLISHED)


def test_against_another_binary():
    for rate, cpu, verdict in ((96, 104, MET), (94, 106, MISSED)):
        cases = {FLUXMQ: [{"rate": rate, "cpu_per_record": cpu}], BASELINE: [{"rate": 100, "cpu_per_record": 100}]}
        assert [target.verdict(cases) for target in LINES["small"].targets_of("", against=True)] == [verdict] * 2


def test_verdicts():
    cases = {name: [{"rate": rate}, {"rate": rate}, {"rate": 1}] for name, rate in ((FLUXMQ, 120), (KAFKA, 100))}
    faster = Target("rate", KAFKA, 1.5, is_minimum=True, or_client_bound=True)
    for target, floor_rate, verdict in (
        (Target("rate", KAFKA, 1.2, is_minimum=True), 200, MET),
        (Target("rate", KAFKA, 1.1), 200, MISSED),
        (Target("rate", None, 121), 200, MET),
        (Target("rate", KAFKA, 20, is_difference=True), 200, MET),
        (Target("rate", KAFKA, 19, is_difference=True), 200, MISSED),
        (Target("rate", "an absent case", 1), 200, UNKNOWN),
        (Target("rate", KAFKA, 1, tie=(0.25, Target("rate", FLOOR, 1))), 200, MET),
        (Target("rate", KAFKA, 1, tie=(0.1, Target("rate", FLOOR, 1))), 200, MISSED),
        (faster, 125, BOUND_BY_CLIENT),
        (faster, 130, MISSED),
    ):
        found = target.verdict(cases | {FLOOR: [{"rate": floor_rate}]})
        checks.check(found == verdict, f"120 beside Kafka's 100 and the floor's {floor_rate}, {target.text()}", found)


def test_fairness():
    tail = results.load(results.PUBLISHED)["tail"]
    for what, rounds, is_shown in (
        ("is warm and keeps up", [{"p50": 7.77, "compiler_share": 0.05}] * 3, True),
        ("still compiles", [{"p50": 7.77, "compiler_share": 0.2}] * 3, False),
        ("queues requests", [{"p50": 777, "compiler_share": 0}] * 3, False),
        ("ran fewer rounds", [{"p50": 7.77, "compiler_share": 0}], False),
        ("may not be warm", [{"p50": 7.77}] * 3, False),
    ):
        ours, theirs = [{"p50": 1.11, "p99": 1.11}] * 3, [figures | {"p99": 7.77} for figures in rounds]
        run = {"compaction-latency": replace(tail, cases={FLUXMQ: ours, f"{FLUXMQ} alone": ours, KAFKA: theirs})}
        text = publish.block("compaction-latency", run)
        is_right = "1.11" in text and ("7.77" in text) == is_shown
        checks.check(is_right, f"the table {'shows' if is_shown else 'omits'} a Kafka that {what}", text)


def test_a_cold_kafka_keeps_only_its_counts_of_the_device():
    counts = {"device_per_byte": 5.55, "device_ios": 1}
    cases = {FLUXMQ: [{"p50": 1.11}], KAFKA: [counts | {"p50": 7.77, "compiler_share": 0.5}]}
    line = replace(results.load(results.PUBLISHED)["tail"], options={"partitions": 1}, cases=cases)
    text = publish.block("flush-xfs", {"flush-xfs": line})
    assert "5.55" in text and "7.77" not in text


def test_only_a_warm_mirror_maker_is_published():
    line = results.load(results.PUBLISHED)["tail"]
    for share, is_shown in ((0.05, True), (0.2, False)):
        cases = {FLUXMQ: [{"cpu_per_gb": 1.11}], MIRROR_MAKER: [{"cpu_per_gb": 7.77, "compiler_share": share}]}
        text = publish.block("links-cpu", {"links-cpu": replace(line, cases=cases)})
        assert "1.11" in text and ("7.77" in text) == is_shown


def test_docs():
    shown = " ".join(publish.BLOCK.findall(publish.PAGES[0].read_text())).split()
    wrong = [name for name in LINES if shown.count(name) != (name in DOCUMENTED)]
    checks.check(not wrong, "the docs have a row for each line of the set documented, and for no other", wrong)
    published = results.load(results.PUBLISHED)
    checks.check(published.keys() <= DOCUMENTED.keys(), "that set measures every published line again")
    chart = publish.CHART.read_text() if publish.CHART.exists() else ""
    checks.check(chart == headline.readme_chart(published), "the chart is current", "run ./dev bench publish")
    for page in publish.PAGES:
        text = page.read_text()
        is_current = publish.rendered(text, published) == text != publish.rendered(text, {"tail": published["tail"]})
        checks.check(is_current, f"{page.name} has the published results", "run ./dev bench publish")


def test_a_partial_run_replaces_only_its_valid_lines(tmp_path):
    before = results.merge_into(tmp_path / "results.json", results.load(results.PUBLISHED))
    newer = replace(before["tail"], version="fluxmq 9.9.9 (commit abc)", machine="another machine")
    run = {"tail": newer, "small": replace(before["small"], cases={}, error="records were lost")}
    after = results.merge_into(tmp_path / "results.json", publish.worth_keeping(run))
    assert after == before | {"tail": newer}
    assert "| abc |" in publish.block("tail", after)
    assert "another machine" in " ".join(publish.block("setup", after).split())


def test_a_name_selects_its_lines_and_takes_their_flags(parse):
    for name, flags in FLAGS_OF_SETS.items():
        given = parse(f"{name} {flags}")
        assert given.lines == NAMES[name]
        for line in given.lines:
            again = parse(command_line.command_of(given, line).removeprefix("./dev bench"))
            first, second = (vars(command_line.of_line(o, line)) for o in (given, again))
            assert again.lines == [line] and all(first[key] == second[key] for key in LINES[line].options)
    assert parse("scale --only idle").lines == ["scale-idle"]
    assert parse("--only idle 16k").lines == ["16k", "idle"]
    assert parse("failover --faults stop").lines == ["failover-stop"]
    for wrong in ("nothing", "quotas --keys 5", "--rounds 0", "commits --connections 5"):
        with pytest.raises(SystemExit, match="2"):
            parse(wrong)


def test_a_node_that_dies_during_the_load_fails_the_line(session):
    (server,) = session.single_nodes(FLUXMQ)
    with pytest.raises(Failed, match="node 1 of fluxmq ended with -9"), server.cost():
        server.first.process.kill()
        server.first.process.wait()


def test_a_deleted_topic_is_not_kept_for_an_undo(session):
    (server,) = session.single_nodes(FLUXMQ)
    with server.topic() as topic, server.first.connect() as conn:
        wire.produce(conn, topic.name, 0, wire.encode_batch([(None, b"value", [])]))
        topic.size = 10**9  # The suite waits only for the removal of a large topic.
    assert not server.files(topic)


@pytest.mark.build("release", "plan_load")
def test_the_peak_memory_of_a_plan_leaves_out_that_of_the_suite(session):
    held = b"x" * 200_000_000
    peak_mb = session.clients.run("plan_load", "heal", "partitions=100")["peak_mb"]
    assert 1 < peak_mb < len(held) / 1e6
