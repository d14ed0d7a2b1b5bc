"""The warning that a group's unread records will soon expire covers tiered topics."""

import time

import pytest

from tests.cluster.monitoring.odd_offsets_test import EXPIRING
from tests.cluster.monitoring.offsets import commit
from tests.cluster.monitoring.unknown_values_test import by_group, expect
from tests.cluster.tier.commands import await_uploads
from tests.support.harness.cluster import BY_TIMESTAMPS
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.light

HOUR_MS = 3600 * 1000


def hours_ago(hours):
    return int(time.time() * 1000) - hours * HOUR_MS


def retain(c, ms):
    c.ask(lambda conn: wire.set_topic_configs(conn, "t", {"retention.ms": str(ms)}))


def expect_expiring(c, groups, what):
    expect(lambda: by_group(c, EXPIRING), groups, what)


def upload(c, hours):
    """Returns the end offset of records of that age, which share no object with others."""
    end = c.fill("t", 1.5, timestamp_ms=hours_ago(hours))
    await_uploads(c, "t", above=end - 1)
    return end


def test_records_in_the_bucket(tiered, bucket):
    c = tiered
    c.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": 108 * HOUR_MS, "local.retention.ms": 100})
    oldest, older, _ = (upload(c, hours) for hours in (99, 95, 0))
    commit(c, "behind", {("t", 0): 1})
    commit(c, "halfway", {("t", 0): oldest})
    expect_expiring(c, {"behind": oldest - 1}, "only the oldest records are in their last tenth")
    retain(c, 100 * HOUR_MS)
    both = {"behind": older - 1, "halfway": older - oldest}
    expect_expiring(c, both, "a shorter retention reaches further")
    c.kill(1)
    c.start()
    expect_expiring(c, both, "a new leader finds the same")

    def reads_nothing():
        before = bucket.count("GET", "^(?!.*owner$)")
        time.sleep(1)
        return bucket.count("GET", "^(?!.*owner$)") == before

    patiently(reads_nothing, what="ten rounds that read no manifest")
    c.ask(lambda conn: wire.delete_records(conn, [("t", [(0, 8)])]))
    retain(c, 108 * HOUR_MS)
    expect_expiring(c, {"behind": oldest - 8}, "a longer retention spares records, and deleted ones do not count")
    retain(c, -1)
    expect_expiring(c, {}, "nothing expires without a retention")


def test_records_that_wait_for_their_upload(tiered):
    c = tiered
    c.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": 100 * HOUR_MS})
    end = c.fill("t", 0.25, timestamp_ms=hours_ago(95))
    commit(c, "behind", {("t", 0): 1})
    expect_expiring(c, {"behind": end - 1}, "the active segment counts")
    c.fill("t", 0.1)
    expect_expiring(c, {}, "a new record keeps its whole segment")
