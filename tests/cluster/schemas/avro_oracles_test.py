"""Compares our Avro with Java Avro on random schemas, and with fastavro on random records.

Java and we must accept the same schemas, print them alike, and give the same verdict on each pair.
"""

import collections
import io
import json
import random
import struct
import subprocess

import pytest

from tests.cluster.schemas.avro_random import Records, Schemas
from tests.cluster.schemas.driver import Driver, Refused, Source
from tests.runner.options import Option
from tests.support.harness import provision

pytestmark = [pytest.mark.computation, pytest.mark.build("asan", "schema_driver")]

OPTIONS = {"seed": Option(1, "of the random schemas and records")}
FINDINGS_MAX = 20
REFERENCE_AS_OBJECT = '"type" MUST be a primitive type or one of'
FAULTS = {"NAME_MISMATCH", "FIXED_SIZE_MISMATCH", "MISSING_ENUM_SYMBOLS", "READER_FIELD_MISSING_DEFAULT_VALUE",
          "TYPE_MISMATCH", "MISSING_UNION_BRANCH", "AMBIGUOUS_FIELD_ALIAS"}


@pytest.fixture
def driver():
    with Driver() as running:
        yield running


@pytest.fixture
def java():
    """A function that asks Java Avro about a pair."""
    jars = provision.run("tests/support/kafka-control/setup", "--pom", "tests/support/avro", capture=True)
    command = ["java", "-XX:TieredStopAtLevel=1", "-Dslf4j.internal.verbosity=ERROR", "-cp", f"{jars}/*",
               "tests/support/avro/AvroOracle.java"]
    with subprocess.Popen(command, cwd=provision.ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        def ask(request):
            process.stdin.write(json.dumps(request).encode() + b"\n")
            process.stdin.flush()
            return json.loads(process.stdout.readline())
        yield ask


def random_pair(rng):
    schemas = Schemas(rng)
    imports = [schemas.named(rng.choice(["record", "enum"]), 2, "") for _ in range(rng.choice([0, 0, 1, 3]))]
    first = second = schemas.named("record", 0, "") if rng.random() < 0.7 else schemas.type()
    for _ in range(rng.choice([1, 1, 1, 2, 3])):
        second = schemas.changed(second)
    if isinstance(first, dict) and first.get("fields") and rng.random() < 0.01:
        field, *others = first["fields"]
        second = first | {"fields": [field | {"aliases": [field["name"]]}, *others]}  # It matches twice.
    elif rng.random() < 0.2:
        second = schemas.damaged(second)
    reader, writer = rng.sample([first, second], 2)
    return {"imports": [schemas.text(schema) for schema in imports], "reader": schemas.text(reader),
            "writer": schemas.text(writer)}


def printed(driver, source):
    """Returns what AvroOracle.java says about one schema."""
    try:
        return {"stored": driver.print(source), "resolved": driver.print(source, "resolved"),
                "flawed": driver.flaw(source) is not None}
    except Refused:
        return None


def judged(java, pair, ours):
    """Since 1.12.2, Java refuses the reference {"type": NAME}. We accept it, as earlier releases of both do, and store
    it as NAME. For such a schema, Java judges the stored text, which is what clients get."""
    expected = java(pair)
    stored = {side: found["stored"] for side, found in ours.items()
              if found and REFERENCE_AS_OBJECT in expected.get(f"{side}_error", "")}
    return java(pair | stored) if stored else expected


@pytest.mark.slow
@pytest.mark.packages("default-jdk-headless", "maven")
def test_schemas_and_verdicts_agree_with_java(driver, java, own_options):
    rng, seen, pairs = random.Random(own_options.seed), collections.Counter(), 10_000
    while seen["compatible"] + seen["incompatible"] < pairs:
        pair = random_pair(rng)
        imports = tuple((f"import{i}", text) for i, text in enumerate(pair["imports"]))
        sources = {side: Source("AVRO", pair[side], imports) for side in ("writer", "reader")}
        ours = {side: printed(driver, source) for side, source in sources.items()}
        expected = judged(java, pair, ours)
        for side, source in sources.items():
            assert ours[side] == expected[side], source
            seen["refused" if not expected[side] else "flawed" if expected[side]["flawed"] else "valid"] += 1
        if expected["reader"] and expected["writer"]:
            found, faults = driver.compare(sources["reader"], sources["writer"]), set(expected["faults"])
            assert found.compatible == (not faults), (pair, found, faults)
            # We also say why the closest branch of a union failed, so we may have more findings than Java.
            assert faults <= set(found.error_types) or len(found.findings) == FINDINGS_MAX, (pair, found, faults)
            seen.update([*faults, "incompatible" if faults else "compatible"])
    print(dict(seen))
    assert min(seen["compatible"], seen["incompatible"]) > pairs / 3
    assert all(seen[kind] >= 10 for kind in [*FAULTS, "refused", "flawed"])


def same_value(ours, theirs):
    """A float is printed with only the digits that tell it from other floats, and an infinity is a string."""
    if isinstance(theirs, dict):
        return list(ours) == list(theirs) and all(same_value(ours[key], theirs[key]) for key in theirs)
    if isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(same_value, ours, theirs, strict=True))
    if isinstance(theirs, float):
        return float(ours) == theirs or struct.unpack("<f", struct.pack("<f", float(ours)))[0] == theirs
    return type(ours) is type(theirs) and ours == theirs


def parse_with_fastavro(schema, named):
    """fastavro can write a fixed of size 0, which Java accepts, but its parser refuses one."""
    import fastavro

    def enlarged(part):
        return part | {"size": part["size"] + 1} if part.get("type") == "fixed" else part

    parsed = fastavro.parse_schema(json.loads(json.dumps(schema), object_hook=enlarged), named)
    for part in named.values():
        if part["type"] == "fixed":
            part["size"] -= 1
    return parsed


@pytest.mark.requirements("tests/support/avro/requirements.txt")
@pytest.mark.parametrize("count", [200, pytest.param(5_000, marks=pytest.mark.slow)])
def test_records_agree_with_fastavro(driver, own_options, count):
    import fastavro

    rng = random.Random(own_options.seed)
    for _ in range(count):
        schema, named = Schemas(rng, plain=True).named("record", 0, ""), {}
        source, parsed = Source("AVRO", json.dumps(schema)), parse_with_fastavro(schema, named)
        for _ in range(4):
            value, native = Records(rng, named).value(parsed)
            written = io.BytesIO()
            fastavro.schemaless_writer(written, parsed, native)
            payload = written.getvalue()
            driver.validate(source, payload)
            text = driver.decode(source, payload)
            assert same_value(json.loads(text), value), (schema, text, value)
            assert driver.encode(source, json.dumps(value)) == payload, (schema, value)
            assert driver.encode(source, text) == payload, (schema, text)
            for broken in [payload + b"\0"] + ([payload[:rng.randrange(len(payload))]] if payload else []):
                with pytest.raises(Refused):
                    driver.validate(source, broken)
