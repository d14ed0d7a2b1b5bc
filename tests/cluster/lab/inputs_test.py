"""Input in Avro, Protobuf and JSON Schema, and in several topics. The test plays the application."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.cluster.lab.verdict_test import AT_ONCE, TOPICS, lab_up, named
from tests.cluster.schemas import clients_test
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.light


def avro(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": type_} for key, type_ in fields.items()]}


# Both records fit {"order_id": 1}, and both numbers fit 1, so only Avro's wrappers tell the branches apart.
AVRO = json.dumps(avro("Event", note="string", order=["null", avro("Placed", order_id=["int", "long"]),
                                                      avro("Paid", order_id="long")]))
PROTO = 'syntax = "proto3"; message Event { string note = 1; Order order = 2; } message Order { int64 order_id = 1; }'
NESTED = ["--id", "field:order.order_id"]


def command(lab, *words, stdin=None):
    return subprocess.run([lab.fluxmq, *map(str, words), "-b", lab.info["bootstrap_servers"]], input=stdin, text=True,
                          stdout=subprocess.PIPE, check=True).stdout


def lines(values):
    return "".join(json.dumps(value) + "\n" for value in values)


def written(tmp_path, name, text):
    (tmp_path / name).write_text(text)
    return tmp_path / name


def read(lab, topic, *options):
    """Includes aborted records."""
    return [json.loads(line) for line in command(lab, "consume", topic, "--from-beginning", "-e", "--json",
                                                 "--isolation-level", "read_uncommitted", *options).splitlines()]


def await_input(lab, count, topics=("in",)):
    def is_complete():
        lab.ask(wire.fetch, [(topics[0], [(0, 0)])])  # The lab feeds once a consumer is there.
        return sum(len(read(lab, topic)) for topic in topics) == count
    patiently(is_complete, pause=0.2, what="the input")


def output(lab, values):
    lab.write_and_lose_the_response("out", [(None, json.dumps(value).encode(), []) for value in values])


def test_fields_of_avro_and_protobuf(fluxmq, tmp_path):
    """Protobuf leaves the 0 out, and a double cannot hold the last number."""
    ids = [0, -1, 2, 2**63 - 1]
    with lab_up(fluxmq, tmp_path) as lab:
        command(lab, "schema", "register", "in-value", written(tmp_path, "in.avsc", AVRO))
        command(lab, "schema", "register", "out-value", written(tmp_path, "out.proto", PROTO))
        command(lab, "produce", "in", "--subject", "in-value",
                stdin=lines({"note": "", "order": {"Placed": {"order_id": {"long": n}}}} for n in ids))
        command(lab, "produce", "out", "--subject", "out-value",
                stdin=lines({"order": {"order_id": str(n)}} for n in ids if n != 2))
        output(lab, [{"order": {"orderId": -1}}])
        for kind in "field", "avro", "protobuf", "json":
            result = lab.check("--id", f"{kind}:order.order_id", "--promise", "exactly-once")
            assert sorted(a[:2] for a in named(result)) == [("lost", "2"), ("repeated", "-1")]
        lab.write("out", [(None, b"\0\0\0\0\1cut off", []), (None, b"\0" * 8, []), (None, b"\1" * 20, [])])
        assert "the identity of 3 records in the output topic cannot be read" in lab.doubts(*NESTED, *AT_ONCE)


def test_the_bad_record_is_left_out(fluxmq, tmp_path):
    mark = b"fluxmq-lab-bad-input"
    with lab_up(fluxmq, tmp_path) as lab:
        lab.write("in", [(None, b'{"id": 1}', []), (mark, b"\xff\xff" + mark + b"\xff", [])])
        lab.write("out", [(mark, b"{}", []), (None, b'{"id": 0, "error": "\\ufffd\\ufffd%s\\ufffd"}' % mark, [])])
        output(lab, [{"id": 1}])
        result = lab.check("--id", "field:id", "--promise", "exactly-once")
        assert (result["verdict"], result["check"]["input_records"]) == ("valid", 1), result


@pytest.mark.parametrize("name, schema, values, first", [
    ("in.avsc", AVRO, [{"note": "a", "order": {"Paid": {"order_id": n}}} for n in (1, 2)], None),
    ("in.proto", PROTO, [{"order": {"orderId": n}} for n in ("-1", 5)], None),
    ("in.avsc", json.dumps(avro("E", order=avro("O", order_id=["null", "string"]), amount="double")), None,
     {"order": {"order_id": {"string": "1"}}, "amount": 38}),
    ("in.proto", PROTO, None, {"order": {"orderId": "1"}}),
    ("in.json", '{"required": ["amount"]}', None, {"order": {"order_id": 1}, "id": 1, "key": "key-1", "amount": 38}),
], ids=["avro-file", "protobuf-file", "avro-records", "protobuf-records", "json-records"])
def test_encoded_input_and_aborted_input(fluxmq, tmp_path, name, schema, values, first):
    source = ["--input-file", written(tmp_path, "input", lines(values))] if values else ["--records", "2"]
    with lab_up(fluxmq, tmp_path, *TOPICS, *NESTED, *source, "--input-schema", written(tmp_path, name, schema)) as lab:
        assert "in-value" in command(lab, "schema", "list")
        await_input(lab, 2)
        assert lab.call("fault", "aborted-input").returncode == 0
        records = read(lab, "in", "--decode")
        assert [record.get("value_schema_id") for record in records] == [1] * 4
        assert values or records[0]["value"] == first
        output(lab, [record["value"] for record in records])
        result = lab.check(*NESTED, "--promise", "exactly-once")
        assert named(result) == [("aborted", "2000000001", 1), ("aborted", "2000000002", 1)]
        assert result["check"]["doubts"] == []


def places(lab, topic):
    return sorted((r["partition"], r["offset"], r["key"], r["value"]) for r in read(lab, topic))


def test_several_topics_get_made_up_records_and_faults_in_turn(fluxmq, tmp_path):
    with lab_up(fluxmq, tmp_path, *TOPICS, "--input", "more", "--id", "field:id", "--records", "65") as lab:
        await_input(lab, 65, ["in", "more"])
        for first, topic in enumerate(["in", "more"], 1):
            records = read(lab, topic)
            assert sorted(json.loads(r["value"])["id"] for r in records) == list(range(first, 66, 2))
            assert len({r["key"] for r in records}) == 16
        for counts in (36, 32), (36, 35):
            assert lab.call("fault", "aborted-input").returncode == 0
            assert (len(read(lab, "in")), len(read(lab, "more"))) == counts


def test_a_line_has_the_same_place_in_every_run(fluxmq, tmp_path):
    files = [word for name, count in [("a", 2), ("b", 7)] for word in
             ["--input-file", written(tmp_path, name, "".join(f"{name}{n}\n" for n in range(count)))]]
    with lab_up(fluxmq, tmp_path, "--input", "in,more", "--output", "out", "--id", "header:id", *files) as lab:
        await_input(lab, 9, ["in", "more"])
        assert places(lab, "in") == [(0, n, None, f"a{n}") for n in range(2)]
        assert places(lab, "more") == sorted((n % 3, n // 3, None, f"b{n}") for n in range(7))
        assert len({json.dumps(r["headers"]) for topic in ("in", "more") for r in read(lab, topic)}) == 9


def test_a_topic_without_commits_is_a_backlog(fluxmq, tmp_path):
    with lab_up(fluxmq, tmp_path, "--topic", "more:1", "--topic", "empty:1") as lab:
        def check(deadline):
            return json.loads(lab.call("check", "--input", "in,more,empty", "--output", "out", "--id", "field:id",
                                       "--deadline", deadline, "--json").stdout)

        def commit(group, topic):
            patiently(lambda: not any(lab.ask(groups.commit, group, {(topic, 0): 1}).values()), what="a commit")
        lab.write("in", [(None, b'{"id": 1}', [])])
        lab.write("more", [(None, b'{"id": 2}', [])])
        output(lab, [{"id": 1}])
        commit("first", "in")
        assert check("8s")["verdict"] == "unknown"
        commit("second", "more")
        assert [a[:2] for a in named(check("60s"))] == [("lost", "2")]


def test_input_that_does_not_fit_is_refused(fluxmq, tmp_path):
    for name, text in [("a.avsc", AVRO), ("a.json", AVRO), ("a.proto", PROTO), ("bad.proto", "message {"),
                       ("empty", ""), ("lines", '{"note": "", "order": null}\n\n{"note": 7, "order": null}')]:
        written(tmp_path, name, text)
    for words, message in [
            ("--input-file lines --input-schema a.avsc", "line 3 of --input-file does not fit --input-schema"),
            ("--input-file lines --input-schema a.proto", "line 3 of --input-file does not fit --input-schema"),
            ("--records 5 --input-schema a.avsc", "do not fit the schema of in, so give --input-file"),
            ("--input-schema lines", "does not end in .avsc"), ("--input-schema a.json", "must end in .avsc"),
            ("--input-schema bad.proto", "no valid PROTOBUF schema"), ("--input-schema b.avsc", "No such file"),
            ("--input-schema a.avsc --input-schema a.proto", "given 2 times for 1 input topic;"),
            ("--input in,b,c --input-file lines --input-file lines", "given 2 times for 3 input topics"),
            ("--input in,b --input-file lines --input-file empty", "--input-file empty has no records")]:
        topics = TOPICS[2:] if "--input " in words else TOPICS
        done = subprocess.run([Path(fluxmq).resolve(), "lab", "run", *topics, *words.split(), "--", "touch", "ran"],
                              cwd=tmp_path, capture_output=True, text=True)
        assert done.returncode == 2 and message in done.stderr, (words, done.stderr)
    assert not (tmp_path / "ran").exists()


@pytest.mark.slow
@pytest.mark.parametrize("framing", ["prefix", "header"])
@pytest.mark.parametrize("source, sink", [("avro", "protobuf"), ("protobuf", "avro")])
def test_confluents_serializers(fluxmq, tmp_path, source, sink, framing):
    """The client writes the input, and its deserializer must accept the aborted records."""
    def client(*words):
        subprocess.run([clients_test.python(), Path(__file__).parent / "inputs_client.py",
                        lab.info["bootstrap_servers"], lab.info["schema_registry_url"], framing, *words], check=True)
    with lab_up(fluxmq, tmp_path, *TOPICS, *NESTED) as lab:
        client("write", source)
        assert lab.call("fault", "aborted-input").returncode == 0
        client("copy", source, sink)
        result = lab.check(*NESTED, "--promise", "exactly-once")
        assert named(result) == [("aborted", f"200000000{n}", 1) for n in (1, 2, 3)]
        assert result["check"]["doubts"] == []
