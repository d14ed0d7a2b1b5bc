"""Input in Avro, Protobuf and JSON Schema, and in several topics. The test plays the application."""

import json
import subprocess

import pytest

from tests.cluster.lab.verdict_test import AT_ONCE, lab_up, named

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
