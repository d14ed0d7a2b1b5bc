"""What a link's coordinator does: topics, configs, group offsets, ACLs and promotions.

The source has an authorizer, and the link logs in with the rights that the manual asks for. The target has three nodes
and an authorizer without ACLs for its brokers.
"""

import contextlib
import subprocess

import pytest

from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import PATIENCE, QUICK_ROUNDS, Link, produce, two_clusters
from tests.support.harness.wait import check_soon, patiently
from tests.support.harness.wire import acls, groups, txn
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import Acl, SecuredBroker
from tests.support.harness.wire.schema import call

RIGHTS = [Acl("link", "Read", "Topic", "*"), Acl("link", "DescribeConfigs", "Topic", "*"),
          Acl("link", "Describe", "Group", "*"), Acl("link", "Describe", "Cluster")]


class Target(Cluster):
    """Its brokers log in to each other as a user without ACLs."""

    def _add(self, i):
        jaas = ("org.apache.kafka.common.security.plain.PlainLoginModule required "
                f'username="broker" password="{acls.PASSWORD}" user_broker="{acls.PASSWORD}";')
        self.nodes[i] = SecuredBroker([], {"node.id": i, "inter.broker.listener.name": "USERS",
                                           "sasl.mechanism.inter.broker.protocol": "PLAIN",
                                           "listener.name.users.plain.sasl.jaas.config": jaas}, **self._options)


class Source(Cluster):
    """A SecuredBroker as a cluster of one node."""

    def __init__(self, properties, **choice):
        super().__init__(0, **choice)
        self.nodes[1] = self.broker = SecuredBroker(["link"], properties, **choice)

    def __enter__(self):
        self.broker.start(timeout=self.patience)
        self.ask(lambda conn: acls.create_acls(conn, RIGHTS))
        return self

    def add_topic(self, name, partitions=1, **configs):
        self.create(name, partitions, 1, {key.replace("_", "."): value for key, value in configs.items()})

    def write_client_file(self, path):
        path.write_text(f"bootstrap.servers={self.broker.host}:{self.broker.users_port}\n"
                        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
                        "org.apache.kafka.common.security.plain.PlainLoginModule required "
                        f'username="link" password="{acls.PASSWORD}";\n')


def at_coordinator(cluster, group, question):
    def attempt():
        error, node = cluster.ask(lambda conn: groups.find_coordinators(conn, [group]))[group]
        return not error and node in cluster.running() and cluster.ask(question, ids=[node])
    return patiently(attempt, PATIENCE, 0.1, f"the coordinator of {group} answers")


def commit(cluster, group, offsets, **options):
    at_coordinator(cluster, group, lambda conn: not any(groups.commit(conn, group, offsets, **options).values()))


def committed(cluster, group):
    def fetch(conn):
        error, found = groups.fetch(conn, group)
        return not error and [{place: offset for place, (_, offset) in found.items()}]
    return at_coordinator(cluster, group, fetch)[0]


def config_of(cluster, topic, key):
    request = {"Resources": [{"ResourceType": 2, "ResourceName": topic, "ConfigurationKeys": [key]}]}
    return cluster.ask(lambda conn: call(conn, "DescribeConfigs", 4, request))["Results"][0]["Configs"][0]["Value"]


def noted(kind, name, words):
    """A condition for Link.wait()."""
    return lambda link: any(name in str(note) and words in str(note) for note in link[kind])


def has_acl(cluster, acl):
    return cluster.ask(lambda conn: [acls.count_acls(conn, acl)])[0] == 1


def topics_follow(link, source, target):
    link.wait(noted("not_mirrored", "local", "exists in this cluster"), "a name that exists here is reported")
    link.wait(noted("not_mirrored", "secret", "DescribeConfigs"), "a topic without its configs is not mirrored")
    link.wait_caught_up(["input", "output", "doomed"])
    check(set(link.topics()) == {"input", "output", "doomed"}, "internal topics are not mirrored", link.topics())
    check(config_of(target, "input", "retention.ms") == "123456789", "a default of the source's broker is copied (Y10)")
    check(len(target.partitions(["input"])["input", 0].replicas) == 3, "the replication factor is this cluster's")

    source.ask(lambda conn: wire.set_topic_configs(conn, "input", {"retention.ms": -1}))
    source.ask(lambda conn: call(conn, "CreatePartitions", 3, {
        "Topics": [{"Name": "input", "Count": 2, "Assignments": None}], "TimeoutMs": 30000}))
    check_soon(lambda: config_of(target, "input", "retention.ms") == "-1" and len(target.partitions(["input"])) == 2,
               "a changed config and a new partition follow", PATIENCE)

    target.ask(lambda conn: wire.metadata(conn, ["later", "x-other"], auto_create=True))
    check_soon(lambda: target.partitions(["x-other"]), "another name is auto-created", PATIENCE)
    source.add_topic("later")
    link.wait_state("later", "mirroring")


def acls_follow(link, source, target):
    own, app = Acl("own", "Read", "Topic", "later"), Acl("app", "Write", "Topic", "later")
    fence = Acl("*", "Write", "Topic", "later", permission="Deny")
    target.ask(lambda conn: acls.create_acls(conn, [own]))
    source.ask(lambda conn: acls.create_acls(conn, [own, fence, app]))
    link.wait(noted("acls_not_copied", "Deny User:* Write", "producers"), "the denial of all producers is reported")
    link.wait(noted("missing_principals", "User:app", "SCRAM"), "a user that is missing here is named")
    check_soon(lambda: has_acl(target, app) and not has_acl(target, fence), "the other ACLs are copied", PATIENCE)
    check(has_acl(target, Acl("link", "Read", "Topic", "input")) and not has_acl(target, RIGHTS[0]),
          "a wildcard does not cover this cluster's own topics")

    source.add_topic("spare")
    link.wait_state("spare", "mirroring")
    source.ask(lambda conn: acls.delete_acls(conn, [RIGHTS[-1]]))
    link.wait(lambda d: "Describe on the cluster" in (d["reason"] or ""), "a missing right is reported")
    source.ask(lambda conn: acls.delete_acls(conn, [own, app]))
    commit(source, "unlisted", {("input", 0): 1})
    check_soon(lambda: committed(target, "unlisted") == {("input", 0): 1}, "the rest of a round goes on", PATIENCE)
    check(has_acl(target, app), "without a listing, no ACL is removed (Y11)")
    with subprocess.Popen(link.command("promote", "spare", "--yes"), stdin=subprocess.DEVNULL,
                          stdout=subprocess.DEVNULL) as promote:
        link.wait(noted("promotion_waits", "spare", "ACLs"), "a promotion waits for the ACLs")
        source.ask(lambda conn: acls.create_acls(conn, [RIGHTS[-1]]))
    check(promote.returncode == 0 and not has_acl(target, app), "the link removes an ACL that it has added")
    check(has_acl(target, own), "it leaves an ACL that was here before")


@contextlib.contextmanager
def open_transaction(link, source, topic):
    """It holds up the copy of offsets, and commits at the end."""
    with source.broker.connect(timeout=PATIENCE) as conn:
        patiently(lambda: txn.find_coordinator(conn, topic)[0] == 0, PATIENCE, 0.1)
        producer = patiently(lambda: (found := txn.init(conn, topic, 900000))[0] == 0 and found[1], PATIENCE, 0.1)
        assert txn.add_partitions(conn, producer, [(topic, 0)]) == {(topic, 0): 0}
        assert txn.produce(conn, producer, (topic, 0), 0, b"open") == 0
        link.wait(noted("offsets_waits", topic, "open transaction"), "the copy of offsets waits")
        yield
        assert txn.end(conn, producer, True)[0] == 0


def offsets_wait_for_output(link, source, target):
    with open_transaction(link, source, "output"):
        commit(source, "app", {("input", 0): 2})
        commit(source, "moved", {("input", 0): 1})
        done = link.run("promote", "output", "--yes", "--timeout", "5s")
        check(done.returncode == 1 and "waited for 'output'" in done.stdout + done.stderr,
              "a promotion is refused, and says what it has waited for", done)
        link.wait_state("output", "mirroring")
        check(committed(target, "app") == {("input", 0): 0}, "an offset does not run ahead of the output (Y7)")
    check_soon(lambda: committed(target, "app") == {("input", 0): 2}, "the offset follows the output", PATIENCE)
    check_soon(lambda: "app" in at_coordinator(target, "app", lambda conn: [groups.list_groups(conn)])[0],
               "the group is listed", PATIENCE)

    commit(target, "moved", {("input", 0): 3})
    commit(source, "moved", {("input", 0): 2})
    source.ask(lambda conn: groups.delete(conn, "unlisted"))
    link.wait(lambda d: {g["name"]: g["state"] for g in d["groups"]} == {"app": "copied", "moved": "moved"},
              "a group has moved, and another is gone")
    check(committed(target, "moved") == {("input", 0): 3}, "a local commit wins (Y8)")
    check_soon(lambda: committed(target, "unlisted") == {}, "the offsets of a deleted group are removed", PATIENCE)


def a_recreated_topic_stops(link, source, target):
    source.ask(lambda conn: wire.delete_topics(conn, ["doomed"]))
    patiently(lambda: not source.partitions(["doomed"]), PATIENCE)
    source.add_topic("doomed", cleanup_policy="compact")
    link.wait_state("doomed", "stopped")
    check(config_of(target, "doomed", "cleanup.policy") == "delete", "the new topic's configs are not copied (Y3)")
    link.wait(noted("offsets_left_out", "local", "not mirrored"), "the copy of offsets leaves a local topic out")


def a_new_coordinator_promotes(link, source, target):
    first = link.describe()["coordinator"]
    check(target.nodes[first].metric('fluxmq_link_source_reachable{link="old"}') == 1 and
          target.nodes[first].metric('fluxmq_link_offsets_age_seconds{link="old"}') >= 0, "the coordinator has metrics")
    produce(source, "input", [b"last"])
    with contextlib.ExitStack() as stack:
        with open_transaction(link, source, "later"):
            commit(source, "app", {("input", 0): 4})
            promote = stack.enter_context(subprocess.Popen(
                link.command("promote", "input", "output", "--yes"), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT, text=True))
            link.wait(noted("promotion_waits", "input", "later"), "the promotion waits for the last offsets")
            target.kill(first)
        printed = promote.communicate(timeout=3 * PATIENCE)[0]
    check(promote.returncode == 0, "the next coordinator completes the promotion", printed)
    check(not link.differences("input") + link.differences("output"), "no record is lost")
    check(committed(target, "app") == {("input", 0): 4}, "the last round has copied the offsets")
    produce(source, "input", [b"forgotten", b"producer"])
    link.wait(lambda d: d["records_beyond_cut"] == 2, "records beyond the cut are reported")


def run_rounds(fluxmq, tmp_path, choice):
    defaults = {"log.retention.ms": 123456789, "offsets.topic.num.partitions": 1,
                "transaction.state.log.num.partitions": 1}
    properties = {**QUICK_ROUNDS, "link.config.dir": tmp_path, "auto.create.topics.enable": "true"}
    with (Source(defaults, **choice) as source,
          Target(3, properties, fluxmq=fluxmq) as target):
        target.start()
        for name in ("input", "output", "doomed", "local", "secret", "_schemas"):
            source.add_topic(name)
        source.ask(lambda conn: acls.create_acls(conn, [Acl("link", "DescribeConfigs", "Topic", "secret",
                                                            permission="Deny")]))
        produce(source, "input", [b"a", b"b", b"c"])
        target.create("local")
        source.write_client_file(tmp_path / "old")
        link = Link(target, source).create("--source-config", "old", "--topics", "[^x].*", "--groups", ".*", "--acls")
        topics_follow(link, source, target)
        acls_follow(link, source, target)
        offsets_wait_for_output(link, source, target)
        a_recreated_topic_stops(link, source, target)
        a_new_coordinator_promotes(link, source, target)


def test_rounds(fluxmq, tmp_path):
    run_rounds(fluxmq, tmp_path, {"fluxmq": fluxmq})


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_rounds_with_kafka_as_the_source(fluxmq, kafka, tmp_path):
    run_rounds(fluxmq, tmp_path, {"kafka": kafka})


def test_sources_that_must_not_be_copied(fluxmq):
    with two_clusters(fluxmq) as (first, second):
        Link(first, first, "self").create().wait(lambda d: "this cluster" in (d["reason"] or ""), "a loop is refused")
        first.create("orders", replication_factor=1)
        forth = Link(second, first).create()
        forth.wait_state("orders", "mirroring")
        first.ask(lambda conn: wire.delete_topics(conn, ["orders"]))
        forth.wait_state("orders", "stopped")

        second.create("own", replication_factor=1)
        back = Link(first, second, "back").create()
        back.wait_state("own", "mirroring")
        check(set(back.topics()) == {"own"} and not back.describe()["not_mirrored"],
              "a deleted topic does not come back from its mirror", back.describe())

        back.json("alter", "--source", first.bootstrap)
        check("cluster id" in back.wait_state("own", "stopped")["reason"], "another cluster id stops a mirror (Y3)")
