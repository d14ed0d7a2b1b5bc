"""Dead letters get around no ACL: they need the rights of the user who has configured them (SH9)."""

import pytest

from tests.cluster.share import scenario
from tests.cluster.share.dead_letters_test import (COPY, OPT_IN, TOPIC_NAME, assert_retried, configure_cluster, finish,
                                                   letters_in, reject)
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, schema, share
from tests.support.harness.wire import kafka as wire

USER_KEY = "errors.deadletterqueue.configured.by"
TARGET = {TOPIC_NAME: "dlq.t"}
DELETE, INVALID_CONFIG = 1, 40


@pytest.fixture(name="q")
def queue(fluxmq):
    """A super user works on the queue. `q.bob` is the connection of a user who may only alter the group's configs."""
    with acls.SecuredBroker(["bob"], scenario.PROPERTIES, fluxmq=fluxmq) as node, scenario.Queue(node.start()) as q:
        wire.create_topics(q.conn, [wire.Topic("dlq.t", 1, OPT_IN)])
        acls.create_acls(q.conn, [acls.Acl("bob", "AlterConfigs", "Group", q.name)])
        q.bob = q.enter_context(node.log_in("bob"))
        yield q


def alter(q, configs, api="IncrementalAlterConfigs", **fields):
    """As bob. The value None deletes a key. Returns the error code."""
    entries = [{"Name": key, "Value": value, **({"ConfigOperation": DELETE} if value is None else {})}
               for key, value in configs.items()]
    return schema.call(q.bob, api, 1, {**fields, "Resources": [
        {"ResourceType": share.GROUP_RESOURCE, "ResourceName": q.name, "Configs": entries}]}
    )["Responses"][0]["ErrorCode"]


def grant(q, operation, topic, **fields):
    acls.create_acls(q.conn, [acls.Acl("bob", operation, "Topic", topic, **fields)])


def assert_held(q, right):
    assert_retried(q)
    patiently(lambda: f"User:bob needs {right}" in q.broker.log_since_start(), what="the reason in the log")


@pytest.mark.parametrize("api", ["AlterConfigs", "IncrementalAlterConfigs"])
def test_a_change_needs_the_rights_for_the_target_and_for_what_is_copied(q, api):
    reject(q)
    assert alter(q, TARGET, api) == alter(q, TARGET, api, ValidateOnly=True) == acls.TOPIC_DENIED
    grant(q, "Write", "dlq.t")
    assert alter(q, TARGET, api) == acls.TOPIC_DENIED
    grant(q, "Describe", q.name)
    assert alter(q, {TOPIC_NAME: " dlq.t "}, api) == 0
    for spelling in ("true", " TRUE "):
        assert alter(q, {**TARGET, **dict.fromkeys(COPY, spelling)}, api) == acls.TOPIC_DENIED
    grant(q, "Read", q.name)
    assert alter(q, TARGET | COPY, api) == 0
    reject(q)
    finish(q)
    assert [r["value"] for r in letters_in(q.conn, "dlq.t")] == [b"v"]
    grant(q, "Write", "dlq.t", permission="Deny")
    reject(q)
    assert_held(q, "Write on topic dlq.t")


def test_the_settings_of_another_user_can_be_turned_off_but_not_extended(q):
    share.set_group_configs(q.conn, q.name, TARGET)
    grant(q, "Read", q.name)
    assert alter(q, COPY) == acls.TOPIC_DENIED
    assert alter(q, {"share.delivery.count.limit": "3", **dict.fromkeys(COPY, "false")}) == 0
    reject(q)
    finish(q)
    assert len(letters_in(q.conn, "dlq.t")) == 1
    assert alter(q, {TOPIC_NAME: None}) == 0


def test_a_topic_that_the_group_reads_only_later_is_not_copied_without_the_right(q):
    grant(q, "Write", "dlq.t", host=q.broker.host)
    assert alter(q, TARGET | COPY) == acls.TOPIC_DENIED
    wire.delete_topics(q.conn, [q.name])
    assert alter(q, TARGET | COPY) == 0
    q.topic_id = wire.create_topics(q.conn, [wire.Topic(q.name)])[q.name][2]
    q.place = q.places[0] = q.topic_id, 0
    assert alter(q, {USER_KEY: None}) == alter(q, {USER_KEY: "127.0.0.1 ANONYMOUS"}) == INVALID_CONFIG
    reject(q)
    assert_held(q, f"Read on topic {q.name}")
    assert q.broker.stop() == 0
    q.broker.start()
    q.conn = q.connect()
    assert_held(q, f"Read on topic {q.name}")
    assert letters_in(q.conn, "dlq.t") == []
    share.set_group_configs(q.conn, q.name, TARGET)
    finish(q)
    assert [r["value"] for r in letters_in(q.conn, "dlq.t")] == [b"v"]


def test_a_missing_topic_is_created_only_with_the_right(q):
    configure_cluster(q.conn, "errors.deadletterqueue.auto.create.topics.enable", "true")
    grant(q, "Write", "dlq.new")
    grant(q, "Describe", q.name)
    assert alter(q, {TOPIC_NAME: "dlq.new"}) == 0
    reject(q)
    assert_held(q, "Create on topic dlq.new")
    grant(q, "Create", "dlq.new")
    finish(q)


def test_settings_without_a_stored_user_keep_working(fluxmq):
    node = acls.SecuredBroker(["bob"], scenario.PROPERTIES, fluxmq=fluxmq)
    authorizer = node.properties.pop("authorizer.class.name")
    with node, scenario.Queue(node.start()) as q:
        wire.create_topics(q.conn, [wire.Topic("dlq.t", 1, OPT_IN)])
        share.set_group_configs(q.enter_context(node.log_in("bob")), q.name, TARGET | COPY)
        assert node.stop() == 0
        node.properties["authorizer.class.name"] = authorizer
        node.start()
        q.conn, q.bob = q.connect(), q.enter_context(node.log_in("bob"))
        assert alter(q, TARGET) == acls.GROUP_DENIED
        reject(q)
        finish(q)
        assert len(letters_in(q.conn, "dlq.t")) == 1
