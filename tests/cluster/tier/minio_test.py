"""Nodes use MinIO with its own lifecycle rules, encryption and access policies."""

import pytest

from tests.cluster.tier.commands import await_finding, await_uploads, inherit, out, status
from tests.cluster.tier.findings_test import await_well, create, line_of_status, restart, runs, upload_objects
from tests.cluster.tier.tiered_cluster import S3
from tests.runner import namespaces
from tests.support.harness.minio import KMS_KEY, Minio
from tests.support.harness.object_store import BUCKET
from tests.support.harness.wait import patiently

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)  # so that no other fixture opens a socket outside the namespace
def minio(tmp_path):
    store = Minio(tmp_path / "minio")  # This may install it, which needs the machine's network.
    namespaces.enter(["net"])
    with store:
        yield store


def data_keys(minio):
    return [key for key in minio.keys() if key.endswith(".data")]


def test_a_lifecycle_rule(start_tiered, minio):
    c = start_tiered(3, {"remote.log.delete.delay.ms": 2000}, minio)
    create(c)
    ends = upload_objects(c, 3)
    await_well(c)
    minio.expire("fluxmq/", Days=30)
    await_finding(c, "expiring", "about 30d")
    minio.expire("fluxmq/", Days=400)
    await_well(c)

    first = data_keys(minio)[0]
    minio.expire(first, Date="2020-01-01T00:00:00Z")
    patiently(lambda: first not in minio.keys(), 300, 1, "the rule's deletion")
    await_finding(c, "missing")
    minio.remove_rules()
    restart(c)
    patiently(lambda: runs(c, "missing") == [(0, ends[0])], c.patience, 0.2, "the finding after a restart")
    assert f"--before-offset {ends[0]}" in line_of_status(c, "tier_missing")
    out(c, "topic", "delete-records", "t", "--partition", "0", "--before-offset", str(ends[0]), "--yes")
    await_well(c)
    c.check_readable("t", start=ends[0])


def test_a_rehearsal_with_a_read_only_key(start_tiered, minio):
    production = start_tiered(store=minio)
    production.create_tiered("t")
    production.fill("t", 2.5)
    (end,) = await_uploads(production, "t", above=0)
    minio.add_reader("READER", "only-to-read")
    keys = minio.keys()
    spare = start_tiered(1, {f"{S3}access.key.id": "READER", f"{S3}secret.access.key": "only-to-read"}, minio)
    out(spare, "tier", "restore", "t", "--yes")
    inherit(spare, "t", production.written["t", 0], end)
    await_well(spare)
    assert status(spare, "--verify")["well"]
    out(spare, "topic", "delete", "t", "--yes")
    claim = spare.cli("tier", "claim", "--yes")
    assert claim.returncode == 1 and "AccessDenied" in claim.stderr and minio.keys() == keys

    production.fill("t", 1.5)
    await_uploads(production, "t", above=end)
    production.wait_offloaded("t")
    production.check_readable("t")


@pytest.mark.parametrize("kind", ["AES256", "aws:kms"])
def test_encryption(kind, start_tiered, minio):
    c = start_tiered(1, {f"{S3}sse": kind, f"{S3}sse.kms.key.id": KMS_KEY if kind == "aws:kms" else None}, minio)
    c.create_tiered("t")
    c.fill("t", 2.5)
    await_uploads(c, "t", above=0)
    c.wait_offloaded("t")
    restart(c)
    c.check_readable("t")
    await_well(c)
    assert status(c, "--verify")["well"]
    (stored,) = minio.mc("stat", f"store/{BUCKET}/{data_keys(minio)[0]}")
    assert stored["metadata"]["X-Amz-Server-Side-Encryption"] == kind
