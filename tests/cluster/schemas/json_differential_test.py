"""Compares fluxmq's JSON Schema with Python's jsonschema, on seeded random schemas and documents."""

import json
import random

import pytest

from tests.cluster.schemas.driver import Driver, Refused, Source
from tests.cluster.schemas.json_random import DRAFTS, Schemas, document
from tests.runner.options import Option, sizes

OPTIONS = {"seed": Option(1, "of the random schemas"), "schemas": Option(0, "how many schemas or pairs")}

pytestmark = [pytest.mark.build("asan", "schema_driver"), pytest.mark.computation,
              pytest.mark.requirements("tests/cluster/schemas/json-requirements.txt")]


def source(schema):
    return Source("JSON", json.dumps(schema))


def python_validator(schema):
    from jsonschema.validators import validator_for  # The runner installs it after it has collected the tests.

    return validator_for(schema)(schema)


def python_verdict(validator, instance):
    """Returns None where jsonschema fails: it takes the length of `items` even if that is a boolean."""
    try:
        return validator.is_valid(instance)
    except TypeError as error:
        assert "object of type 'bool' has no len()" in str(error)
        return None


def is_valid(driver, schema, instance):
    try:
        driver.validate(schema, json.dumps(instance).encode())
    except Refused as refused:
        assert (refused.stage, refused.error) == ("validate", "MALFORMED"), f"{refused}\n{schema.text}"
        return False
    return True


@sizes(short={"schemas": 400}, long={"schemas": 20000})
def test_records_get_the_same_verdicts(options):
    rng, verdicts = random.Random(options.seed), {True: 0, False: 0}
    with Driver() as driver:
        for _ in range(options.schemas):
            schema = Schemas(rng, rng.choice(list(DRAFTS))).root()
            ours, python = source(schema), python_validator(schema)
            assert driver.print(ours) == json.dumps(schema, separators=(",", ":"), ensure_ascii=False)
            assert driver.print(ours, "normal") == json.dumps(schema, separators=(",", ":"), ensure_ascii=False,
                                                              sort_keys=True)
            for instance in (document(rng, schema) for _ in range(10)):
                if (expected := python_verdict(python, instance)) is not None:
                    assert is_valid(driver, ours, instance) == expected, f"{ours.text}\n{json.dumps(instance)}"
                    verdicts[expected] += 1
    print(f"{verdicts[True]} valid and {verdicts[False]} invalid documents agree")
    assert min(verdicts.values()) > 2 * options.schemas


@sizes(short={"schemas": 400}, long={"schemas": 20000})
def test_a_compatible_reader_accepts_the_writers_documents(options):
    """Where Confluent's verdict is too generous, fluxmq must at least warn."""
    rng, counts = random.Random(options.seed), {"incompatible": 0, "warned": 0, "compatible": 0, "documents": 0}
    with Driver() as driver:
        for _ in range(options.schemas):
            schemas = Schemas(rng, rng.choice(list(DRAFTS)), comparable=True)
            first = schemas.root()
            assert not driver.compare(source(first), source(first)).findings, json.dumps(first)
            writer, reader = rng.sample([first, schemas.edited(first)], 2)
            comparison = driver.compare(source(reader), source(writer))
            counts["incompatible" if not comparison.compatible else "warned" if comparison.findings else
                   "compatible"] += 1
            if comparison.findings:
                continue
            written, read = python_validator(writer), python_validator(reader)
            for instance in (document(rng, rng.choice([writer, reader])) for _ in range(25)):
                if python_verdict(written, instance):
                    assert python_verdict(read, instance) is not False, \
                        f"writer {json.dumps(writer)}\nreader {json.dumps(reader)}\n{json.dumps(instance)}"
                    counts["documents"] += 1
    print(counts)
    assert min(counts["incompatible"], counts["compatible"], counts["documents"]) > options.schemas / 10
