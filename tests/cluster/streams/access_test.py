"""The coordinator creates internal topics as the member's principal: with its rights, its quota and the topic policy.

security/acl_matrix_test.py has the rights to join and to describe a group.
"""

from argparse import Namespace
from functools import partial

import pytest

from tests.cluster.streams import scenario
from tests.cluster.streams.scenario import UNSUPPORTED_VERSION, Application, stateful
from tests.support.harness import broker as brokers
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, groups, quotas, schema, streams
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import Acl
from tests.support.harness.wire.streams import MISSING_INTERNAL_TOPICS, Member, internal, settle, subtopology, topology

OPTIONS = scenario.OPTIONS
USERS = ["alice", "bob", "carol"]
BROKER_RESOURCE, SET, DELETE = 4, 0, 1
QUOTA_EXCEEDED = 89
scenarios = scenario.Scenarios()


def member_of(app: Application, user: str, plan: streams.Fields) -> Member:
    """The user gets the rights to join."""
    acls.create_acls(app.conn, [Acl(user, "Read", "Group", app.name),
                                Acl(user, "Describe", "Topic", app.name, "Prefixed")])
    return app.member(plan, connect=lambda node: node.log_in(user))


def await_refusal(app: Application, member: Member, *words: str) -> None:
    """The refusal must not throttle the member's heartbeats, or its session would end."""
    response = member.until(lambda: all(word in member.statuses.get(MISSING_INTERNAL_TOPICS, "") for word in words))
    assert response["ThrottleTimeMs"] == 0
    assert (app.state(), member.active) == ("NotReady", set())


def alter_cluster(app: Application, key: str, value: str | None) -> None:
    (result,) = schema.call(app.conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": BROKER_RESOURCE, "ResourceName": "",
         "Configs": [{"Name": key, "Value": value, "ConfigOperation": SET if value else DELETE}]}]})["Responses"]
    assert result["ErrorCode"] == 0, result


@scenarios.add()
def a_member_needs_the_right_to_create_all_missing_topics(app: Application) -> None:
    one, two = f"{app.name}-one", f"{app.name}-two"
    member = member_of(app, "alice", topology(subtopology("0", [app.name], changelogs=[internal(one), internal(two)])))
    acls.create_acls(app.conn, [Acl("alice", "Create", "Topic", one)])
    for _ in range(3):
        await_refusal(app, member, "CREATE", two)
    app.expect_problem("CREATE", two)
    assert app.partitions(one) == app.partitions(two) == 0
    acls.create_acls(app.conn, [Acl("alice", "Create", "Topic", two)])
    settle([member])
    assert app.partitions(one) == app.partitions(two) == 4
    app.expect_no_problem()


@scenarios.add()
def each_heartbeat_has_the_rights_of_its_own_principal(app: Application) -> None:
    weak, strong = (member_of(app, user, stateful(app.name)) for user in ("alice", "bob"))
    acls.create_acls(app.conn, [Acl("bob", "Create", "Cluster")])
    await_refusal(app, weak, "CREATE")
    settle([weak, strong])
    strong.leave()
    wire.delete_topics(app.conn, [f"{app.name}-changelog"])
    weak.until(lambda: not weak.active)
    await_refusal(app, weak, "CREATE")
    assert app.partitions(f"{app.name}-changelog") == 0


@scenarios.add(like_kafka=False)
def problems_name_no_topic_that_the_client_may_not_describe(app: Application) -> None:
    app.join(topology(subtopology("0", [app.name, "secret"])))
    app.expect_problem("secret")
    acls.create_acls(app.conn, [Acl("alice", "Describe", kind, app.name) for kind in ("Group", "Topic")])
    for user, error in (("alice", acls.TOPIC_DENIED), ("bob", acls.GROUP_DENIED)):
        with app.broker.log_in(user) as conn:
            group = streams.describe(conn, app.name, with_problems=True)
        assert group["ErrorCode"] == error and "secret" not in str(group) and group["Members"] == []


@scenarios.add()
def internal_topics_count_against_the_mutation_quota(app: Application) -> None:
    def is_throttled() -> bool:
        """a topic that the quota refuses"""
        names.append(f"{app.name}-{len(names)}")
        return wire.create_topics(conn, [wire.Topic(names[-1])], check=False)[names[-1]][0] == QUOTA_EXCEEDED

    names: list[str] = []
    member = member_of(app, "carol", stateful(app.name))
    acls.create_acls(app.conn, [Acl("carol", "Create", "Cluster")])
    assert quotas.alter(app.conn, [({"user": "carol"}, {"controller_mutation_rate": 0.001})])[0][0] == 0
    with app.broker.log_in("carol") as conn:
        patiently(is_throttled)
    await_refusal(app, member, "quota")
    app.expect_problem(f"{app.name}-changelog", "quota")
    assert app.partitions(f"{app.name}-changelog") == 0
    if app.broker.binary:  # Apache Kafka does not create the topic soon after the quota is removed.
        assert quotas.alter(app.conn, [({"user": "carol"}, {"controller_mutation_rate": None})])[0][0] == 0
        settle([member])


@scenarios.add(like_kafka=False)
def internal_topics_obey_the_topic_policy(app: Application) -> None:
    member = app.member(stateful(app.name))
    rules = {"topic.policy.name.pattern": "orders.*", "topic.policy.max.partitions": "3"}  # in the order of the checks
    for key, value in rules.items():
        alter_cluster(app, key, value)
    for key in rules:
        await_refusal(app, member, key)
        app.expect_problem(f"{app.name}-changelog", key)
        assert app.partitions(f"{app.name}-changelog") == 0
        alter_cluster(app, key, None)
    settle([member])


def test_internal_topics(options: Namespace) -> None:
    scenarios.run(options, node=partial(acls.SecuredBroker, USERS))


@pytest.mark.light
def test_the_protocol_can_be_turned_off(options: Namespace) -> None:
    properties = scenario.PROPERTIES | {"group.coordinator.rebalance.protocols": "classic,consumer"}
    with brokers.Broker(**brokers.broker_choice(options), properties=properties) as node:
        with node.start(timeout=300).connect() as conn:
            assert streams.join(conn, "g", "m", stateful("orders"))["ErrorCode"] == UNSUPPORTED_VERSION
            assert streams.describe(conn, "g")["ErrorCode"] == UNSUPPORTED_VERSION
            patiently(lambda: not groups.find_coordinators(conn, ["g"])["g"][0] and
                      not groups.consumer_join(conn, "g", "m", ["orders"]).error, what="a consumer group")
