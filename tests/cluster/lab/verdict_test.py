"""The lab's verdict, input and reports. The test plays the application, so it knows each anomaly."""

import contextlib
import json
import re
import subprocess
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.cluster.console import browser_test
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import groups, txn

pytestmark = pytest.mark.light
OPTIONS = browser_test.OPTIONS
TOPICS = ["--input", "in", "--output", "out"]
AT_ONCE = ["--deadline", "1ms"]
MARKUP = "<img src=x onerror=alert(1)>'\"&amp;]]><script>alert(2)</script>"
ODD_ID, ODD_ID_SHOWN = MARKUP.encode() + b"\0\x1b\xff\xef\xbf\xbe", MARKUP + r"\x00\x1b\xff\xef\xbf\xbe"


class Lab:
    def __init__(self, fluxmq, info, report):
        self.fluxmq, self.info, self.report = fluxmq, info, report

    def call(self, *words):
        return subprocess.run([self.fluxmq, "lab", *words, "--dir", self.info["dir"]], capture_output=True, text=True)

    def ask(self, request, *arguments, **options):
        host, port = self.info["bootstrap_servers"].split(":")
        with wire.Connection(host, int(port), client_id=MARKUP) as conn:
            return request(conn, *arguments, **options)

    def write(self, topic, records, acks=-1, **options):
        batch = wire.encode_batch(records, **options)
        patiently(lambda: not self.ask(wire.produce, topic, 0, batch, acks, check=False).error, what="a write")

    def read(self, topic):
        """Includes aborted records."""
        done = subprocess.run([self.fluxmq, "consume", topic, "-b", self.info["bootstrap_servers"], "--from-beginning",
                               "-e", "--json", "--isolation-level", "read_uncommitted"],
                              stdout=subprocess.PIPE, check=True)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def write_and_lose_the_response(self, topic, records):
        assert self.call("fault", f"lost-response:api=Produce:topic={topic}").returncode == 0
        with pytest.raises((OSError, wire.WireError)):
            self.ask(wire.produce, topic, 0, wire.encode_batch(records))

    def begin(self, name, topic, value):
        def init():
            error, producer = self.ask(txn.init, name, timeout_ms=900000)
            return not error and producer
        producer = patiently(init)
        assert not any(self.ask(txn.add_partitions, producer, [(topic, 0)]).values())
        assert not self.ask(txn.produce, producer, (topic, 0), 0, value)
        return producer

    def check(self, *options):
        """Commits the whole input first, which tells the lab that the application has caught up."""
        end = self.ask(wire.list_offsets, [("in", [(0, -1)])])["in", 0][2]
        patiently(lambda: not any(self.ask(groups.commit, "app", {("in", 0): end}).values()), what="a commit")
        done = self.call("check", *TOPICS, *options, "--json", "--report", self.report)
        result = json.loads(done.stdout)
        assert done.returncode == {"valid": 0, "invalid": 1, "unknown": 3}[result["verdict"]], done.stderr
        problems = [e.tag for e in ElementTree.parse(self.report / "junit.xml").iterfind(".//testcase/*[@message]")]
        assert problems == {"valid": [], "invalid": ["failure"], "unknown": ["error"]}[result["verdict"]]
        return result

    def doubts(self, *options):
        result = self.check(*options)
        assert result["verdict"] == "unknown", result
        return "\n".join(result["reasons"])


@contextlib.contextmanager
def lab_up(fluxmq, tmp_path, *options):
    command = [fluxmq, "lab", "up", "--nodes", "1", "--topic", "in:1", "--topic", "out:1", "--json", "--foreground",
               "--until-stdin-closes", *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield Lab(fluxmq, json.loads(process.stdout.readline()), tmp_path / "new/report")


@pytest.fixture
def lab(fluxmq, tmp_path):
    with lab_up(fluxmq, tmp_path) as running:
        yield running


def numbered(*numbers, framing=b""):
    return [(b"\xff\0%d" % n, framing + b'{"id": %d}' % n, [(b"id", b"old"), (b"id", b"%d" % n)]) for n in numbers]


def named(result):
    return [(a["kind"], a["id"], a["fault"]) for a in result["check"]["anomalies"]]


def misbehave(lab):
    def records(*ids):
        return [(b"key", b"value", [(b"id", i)]) for i in ids]
    lab.write("in", records(b"1", b"2", ODD_ID, b"4", b"5", b"6"))
    lab.read("in")
    lab.write("out", records(b"1"), acks=1)
    lab.write_and_lose_the_response("out", records(b"2"))
    lab.write("out", records(b"4"), timestamp_ms=1)
    lab.write_and_lose_the_response("out", records(b"6"))
    lab.write("out", records(b"5", b"6"), timestamp_ms=1)
    return lab.check("--id", "header:id", "--promise", "exactly-once,ordered")


def test_each_anomaly_is_named_with_its_fault(lab):
    result = misbehave(lab)
    assert named(result) == [("lost", MARKUP + "\\x00\\x1b\\xff\ufffe", 1), ("reordered", "5", 2), ("repeated", "6", 2)]
    repeated = result["check"]["anomalies"][2]
    assert [repeated[place]["offset"] for place in ("input", "earlier_output", "output")] == [5, 3, 5]
    lines = (lab.report / "anomalies.jsonl").read_text().splitlines()
    assert [json.loads(line) for line in sorted(lines)] == result["check"]["anomalies"]
    line = f'lost "{ODD_ID_SHOWN}" from in-0 offset 2'
    assert line in ElementTree.parse(lab.report / "junit.xml").findtext(".//failure")
    text = lab.call("check", *TOPICS, "--id", "header:id").stdout
    assert line in text and "Allowed by the promise: 1 repeated" in text


def test_a_dead_letter_is_not_lost(fluxmq, tmp_path):
    with lab_up(fluxmq, tmp_path, *TOPICS, "--id", "json:id", "--dead-letter", "dead", "--settle", "100ms") as lab:
        lab.write("in", numbered(1, 2, 3, 4))
        lab.read("in")
        lab.write("out", numbered(1))
        assert lab.call("fault", "error:api=Produce:error=MESSAGE_TOO_LARGE").returncode == 0
        assert lab.ask(wire.produce, "out", 0, wire.encode_batch(numbered(2, 3)), check=False).error
        lab.write("out", numbered(4))
        lab.write("dead", numbered(2, 2, 4, 9))
        aborted = lab.begin("aborted", "dead", b'{"id": 3}')
        assert not lab.ask(txn.end, aborted, False)[0]
        result = lab.check("--id", "json:id")
        assert (named(result), result["check"]["dead_letters"]) == ([("lost", "3", 1)], 1)
        assert result["reasons"] == ["1 record was lost"]
        lab.write("dead", [(b"key", b"an envelope", [])])
        assert "1 record in the dead-letter topic cannot be read" in lab.doubts("--id", "json:id")
        lab.write("dead", numbered(3))
        result = lab.check("--id", "json:id", "--promise", "exactly-once")
        assert (result["verdict"], result["check"]["missing"], result["check"]["dead_letters"]) == ("valid", 0, 2)
        assert "Dead letters in dead, which are not lost: 2." in (lab.report / "junit.xml").read_text()
        assert "<dt>dead letters<dd>2<" in (lab.report / "timeline.html").read_text()
        assert "topic absent" in lab.doubts("--dead-letter", "absent", *AT_ONCE)


def test_a_loss_after_an_error_names_the_option_for_dead_letters(lab):
    lab.write("in", numbered(1, 2))
    lab.read("in")
    assert lab.call("fault", "error:api=Produce:error=MESSAGE_TOO_LARGE").returncode == 0
    assert lab.ask(wire.produce, "out", 0, wire.encode_batch(numbered(1)), check=False).error
    lab.write("out", numbered(2))
    result = lab.check("--settle", "100ms")
    assert result["verdict"] == "invalid" and "--dead-letter" in result["reasons"][-1]


def test_codecs_framing_and_tombstones(lab):
    assert "no record flowed" in lab.doubts(*AT_ONCE)
    for codec in wire.COMPRESSORS:
        lab.write("in", numbered(codec), compression=codec)
        lab.write("out", numbered(codec, framing=b"\0\0\0\0\7"), compression=codec)
    assert lab.doubts() == "no fault took effect"
    tombstone = [(b"gone", None, [(b"id", b"gone")])]
    lab.write("in", tombstone)
    lab.write_and_lose_the_response("out", tombstone)
    for identity, skipped in ("key", 0), ("header:id", 0), ("json:id", 2):
        result = lab.check("--id", identity, "--promise", "exactly-once")
        assert result["verdict"] == "valid", result
        assert (result["check"]["output_records"], result["check"]["skipped_tombstones"]) == (6, skipped)
    assert "cannot be read" in lab.doubts("--id", "json:other", *AT_ONCE)
    lab.ask(wire.delete_records, [("out", [(0, 2)])])
    assert "removed records from the output" in lab.doubts()
    lab.ask(wire.delete_topics, ["out"])
    assert "topic out" in lab.doubts(*AT_ONCE)


def test_compaction_cannot_hide_a_repeat(fluxmq, tmp_path):
    with lab_up(fluxmq, tmp_path, "--override", "log.cleaner.backoff.ms=50") as lab:
        lab.write("in", numbered(1, 2, 3))
        lab.write("out", numbered(1))
        lab.write_and_lose_the_response("out", numbered(2, 2, 3))
        assert lab.check("--promise", "exactly-once")["verdict"] == "invalid"
        lab.ask(wire.set_topic_configs, "out", {"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
        patiently(lambda: len(lab.read("out")) == 3, pause=0.2, what="compaction")
        assert "removed records from the output" in lab.doubts("--promise", "exactly-once")


def test_transactions(lab):
    options = ["--id", "json:id", "--promise", "exactly-once"]
    lab.write("out", numbered(1))
    lab.write("in", numbered(1))
    lab.write_and_lose_the_response("in", numbered(2))
    lab.ask(txn.end, lab.begin("a", "in", b'{"id": 3}'), False)
    lab.ask(txn.end, lab.begin("b", "out", b'{"id": 2}'), False)
    assert [a[:2] for a in named(lab.check(*options))] == [("lost", "2")]
    producer = lab.begin("c", "out", b'{"id": 2}')
    assert "still open in the output" in lab.doubts(*options, *AT_ONCE)
    lab.ask(txn.end, producer, True)
    assert lab.check(*options)["verdict"] == "valid"
    lab.write("out", numbered(3))
    assert named(lab.check(*options)) == [("aborted", "3", None)]


@pytest.mark.parametrize("identity", ["key", "header:id", "json:order.id"])
@pytest.mark.parametrize("source", ["--records", "--input-file"])
def test_input_and_aborted_input(fluxmq, tmp_path, identity, source):
    path = tmp_path / "input"
    path.write_bytes(b'\xef\xbb\xbfk\t{"order": {"id": "a"}}\r\n\n{"order": {"id": 7}}')
    with lab_up(fluxmq, tmp_path, *TOPICS, "--id", identity, source, "2" if source == "--records" else path) as lab:
        lab.ask(wire.fetch, [("in", [(0, 0)])])  # The lab feeds once a consumer is there.
        patiently(lambda: len(lab.read("in")) == 2, pause=0.1, what="the input")
        assert lab.call("fault", "aborted-input").returncode == 0
        records = lab.read("in")
        assert all(json.loads(r["value"]) for r in records)
        if source == "--input-file":
            assert (records[0]["key"], records[0]["value"]) == ("k", '{"order": {"id": "a"}}')
        subprocess.run([fluxmq, "produce", "out", "-b", lab.info["bootstrap_servers"], "--input", "json"],
                       input="\n".join(map(json.dumps, records)), text=True, check=True)
        result = lab.check("--id", identity, "--promise", "exactly-once")
        [reason] = result["reasons"]
        assert reason.startswith("the application has read 2 records from an aborted transaction; ")
        assert "isolation.level=read_committed" in reason and "--skip-faults aborted-input" in reason
        assert result["check"]["by_fault"] == [0, 2]


@pytest.mark.parametrize("encoding, line_end", [("utf-16", "\r\n"), ("utf-8", "\r")])
def test_input_as_editors_save_it(fluxmq, tmp_path, encoding, line_end):
    path, wanted = tmp_path / "input", [("k1", "Zürich"), ("k2", "x" * 20000), ("k3", "last")]
    path.write_text("".join(f"{key}\t{value}\n" for key, value in wanted), encoding, newline=line_end)
    with lab_up(fluxmq, tmp_path, *TOPICS, "--input-file", path) as lab:
        lab.ask(wire.fetch, [("in", [(0, 0)])])
        patiently(lambda: len(lab.read("in")) >= 3, pause=0.1, what="the input")
        assert sorted((r["key"], r["value"]) for r in lab.read("in")) == wanted


def test_bad_options_and_files(fluxmq, tmp_path):
    (tmp_path / "damaged").write_bytes("a\nb".encode("utf-16")[:-1])
    for name, text in ("empty", "\n"), ("long", "x" * 1000001), ("other", '{"id": 1}\n{"name": 2}'):
        (tmp_path / name).write_text(text)
    for words, message in [("--id json:", "--id must be"), ("--promise once", "--promise must be"),
                           ("--promise ordered", "same key"), ("--records 25000001", "25000000"),
                           ("--dead-letter in", "different topics"), ("--dead-letter out", "other than the output"),
                           ("--dead-letter dead --records 1 --reference --compare last", "cannot be traced"),
                           ("--input-file absent", "No such file"), ("--input-file .", "cannot read"),
                           ("--input-file empty", "no records"), ("--input-file long", "more than 1000000 bytes"),
                           ("--input-file damaged", "line 2 of --input-file is not valid UTF-16"),
                           ("--input-file other --id json:id", "line 2"), ("--input-file /dev/stdin", "pipe")]:
        done = subprocess.run([Path(fluxmq).resolve(), "lab", "run", *TOPICS, *words.split(), "--", "true"],
                              cwd=tmp_path, input="", capture_output=True, text=True)
        assert done.returncode == 2 and message in done.stderr, (words, done.stderr)


@pytest.mark.slow
@pytest.mark.namespaces("net")
@pytest.mark.packages("chromium")
@pytest.mark.requirements("tests/cluster/console/requirements.txt")
def test_the_page_in_chromium(lab, options):
    misbehave(lab)
    url, surprises = (lab.report / "timeline.html").as_uri(), []
    with browser_test.sync_api().sync_playwright() as playwright:
        page = browser_test.launch(playwright, options).new_page(viewport=browser_test.DESKTOP)
        page.set_default_timeout(browser_test.PATIENCE_MS)
        page.on("console", lambda message: surprises.append(message.text))
        page.on("request", lambda request: request.url == url or surprises.append(request.url))
        page.goto(url)
        if options.screenshots:
            page.screenshot(path=options.screenshots / "lab.png", full_page=True)
        assert page.locator("h1").inner_text() == "Verdict: invalid"
        assert page.locator("#anomalies code").all_inner_texts() == [ODD_ID_SHOWN, "5", "6"]
        assert MARKUP in page.locator("#risks code").all_inner_texts()
        assert page.locator("img, script").count() == 0
        assert page.locator("#timeline .produced i").count() > 0
        first, second = page.locator("#timeline a.invalid").all()
        assert first.bounding_box()["x"] < second.bounding_box()["x"]
        second.click()
        assert "2: lost-response" in page.locator("tr:target").inner_text()
        page.set_viewport_size(browser_test.PHONE)
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    assert not surprises


@pytest.mark.slow
def test_ten_million_anomalies_in_bounded_memory(fluxmq, tmp_path, record_property):
    """The worst case: each record has a key of its own, and is either lost or repeated."""
    count = 10_000_000
    with lab_up(fluxmq, tmp_path, "--deadline", "2h") as lab:
        for topic, step in ("in", 1), ("out", 2), ("out", 2):
            command = [fluxmq, "produce", topic, "-b", lab.info["bootstrap_servers"], "-K", " ", "-z", "lz4"]
            with subprocess.Popen(command, stdin=subprocess.PIPE) as producer:
                producer.stdin.writelines(b'%d {"id":%d}\n' % (n, n) for n in range(0, count, step))
            assert producer.returncode == 0
        result = lab.check("--id", "json:id", "--promise", "exactly-once,ordered", "--deadline", "30m")
        peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{lab.info['pid']}/status").read_text())[1]) * 1024
    with (lab.report / "anomalies.jsonl").open("rb") as lines:
        kinds = Counter(line.split(b'"', 4)[3] for line in lines)
    (lab.report / "anomalies.jsonl").unlink()
    record_property("note", f"the lab took {peak / 1e6:.0f} MB")
    assert kinds == {b"lost": count // 2, b"repeated": count // 2}
    assert result["check"]["anomalies_omitted"] == count - 500
    assert 8 * count < peak < 70 * count + 50e6  # The lower bound shows that this process ran the check.
