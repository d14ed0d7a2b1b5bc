"""The checker of the schema registry accepts a correct record, and finds each planted anomaly."""

import pytest

from jepsen.checker import edn, observations
from jepsen.checker.findings import Findings
from jepsen.checker.schemas import RANKS

# Version v of the subject "s" has the id v, and the schema RANKS * v.
ROWS = [[v, v, RANKS * v] for v in range(1, 11)]
NEXT = RANKS * 11


def write(kind, schema, schema_id=None, subject="s"):
    return "schema-write", {"type": edn.Keyword(kind), "subject": subject, "schema": schema, "id": schema_id, "time": 5}


def lookup(status, invoked=6, **found):
    return "schema-lookup", {"node": 1, "subject": "s", "schema": RANKS, "status": status, "invoked": invoked, **found}


def read(status, schema=None, miss=None):
    return "schema-read", {"node": 1, "id": 1, "status": status, "schema": schema, "miss": miss}


def versions(rows, node=1):
    return "schema-versions", {"node": node, "subjects": {"s": rows}}


def judge(*events, acknowledged=ROWS):
    findings = Findings()
    events = [*(write("ok", schema, schema_id) for _, schema_id, schema in acknowledged), *events]
    lines = [edn.dumps(edn.keyword_map(f=edn.Keyword(f), **fields)).encode() for f, fields in events]
    observed = observations.check(lines, findings)
    return " ".join(sorted(findings.counts)) or ("unknown" if observed.incomplete else "valid")


@pytest.mark.parametrize("expected, events", [
    ("valid", [lookup(200, id=1, version=1), read(200, RANKS), read(200, RANKS, miss=503), versions(ROWS)]),
    ("valid", [lookup(503), lookup(None), lookup(404, invoked=4), read(503), read(None), versions(ROWS)]),
    ("valid", [write("info", NEXT), versions(ROWS)]),
    ("valid", [write("fail", NEXT), write("info", NEXT), versions([*ROWS, [11, 11, NEXT]])]),
    ("unknown", []),
    ("schema-id-reused", [read(200, NEXT), versions(ROWS)]),
    ("schema-id-reused", [write("ok", NEXT, 1), versions([*ROWS, [11, 1, NEXT]])]),
    ("schema-changed", [write("ok", RANKS, 11), versions(ROWS)]),
    ("schema-changed", [lookup(200, id=1, version=2), versions(ROWS)]),
    ("lost-schema", [versions(ROWS), versions(ROWS[:-1], node=2)]),
    ("lost-schema", [write("ok", RANKS, 1, subject="t"), versions(ROWS)]),
    ("lost-schema", [write("info", NEXT), versions(ROWS), versions([*ROWS, [11, 11, NEXT]], node=2)]),
    ("refused-schema", [write("fail", NEXT), versions([*ROWS, [11, 11, NEXT]])]),
    ("stale-schema-read", [lookup(404), versions(ROWS)]),
    ("stale-schema-read", [read(404), versions(ROWS)]),
    ("schema-unavailable", [read(503, miss=503), versions(ROWS)]),
    ("schema-unavailable", [read(None, miss=503), versions(ROWS)]),
    ("incompatible-schema", [write("ok", 1, 11), write("ok", NEXT, 12),
                             versions([*ROWS, [11, 11, 1], [12, 12, NEXT]])]),
])
def test_verdict(expected, events):
    assert judge(*events) == expected


def test_too_few_registrations_prove_nothing():
    assert judge(versions(ROWS[:3]), acknowledged=ROWS[:3]) == "unknown"
