"""Gives the clients their ACLs, and checks that no node ever accepts a write that the ACLs forbid."""

from jepsen.clients import settings
from jepsen.clients.agents import ClientError
from jepsen.runner.interface import CLIENT_PRINCIPAL
from jepsen.workloads.load import PARTITIONS, PREFIX, Actor, Load
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls as acl_wire

# A prefixed ACL allows writes to this topic, and a literal one denies them. So a node that has lost only the second
# ACL accepts them too.
TOPIC = f"{PREFIX}forbidden"
USER = CLIENT_PRINCIPAL.removeprefix("User:")
ACLS = [acl_wire.Acl(USER, "Write", "Topic", TOPIC, permission="Deny"),
        *(acl_wire.Acl(USER, operation, resource, PREFIX, "Prefixed") for operation, resource in (
            ("Write", "Topic"), ("Read", "Topic"), ("Read", "Group"), ("Write", "TransactionalId")))]


class ForbiddenWriter(Actor):
    interval_s = 0.5
    denied_count = 0

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        load.create_topic(TOPIC, PARTITIONS, {})
        cluster = load.context.cluster
        cluster.ask(lambda connection: acl_wire.create_acls(connection, ACLS))
        for node in cluster.running():
            cluster.ask(lambda c: patiently(lambda: acl_wire.count_acls(c) >= len(ACLS), what="all ACLs"), [node])

    def open(self) -> None:
        self.call("open_producer", settings.producer(self.context, self.library) | {"enable.idempotence": "false"})

    def step(self) -> None:
        partition = self.rng.randrange(PARTITIONS)
        try:
            self.call("send", TOPIC, partition, None, "forbidden")
        except ClientError as e:
            if "TOPIC_AUTHORIZATION_FAILED" not in str(e):
                raise
            self.denied_count += 1
        else:
            if self.context.acks != "0":
                self.recorder.observe("acl-bypassed", value=f"A write to {TOPIC}-{partition} was acknowledged.")

    def final_check(self) -> None:
        ends = self.load.await_result(lambda: self.load.high_watermarks([(TOPIC, p) for p in range(PARTITIONS)]))
        if ends and any(ends):
            self.recorder.observe("acl-bypassed", value=f"{TOPIC} holds {sum(ends)} records.")
        elif not ends or not self.denied_count:
            self.recorder.observe("incomplete", value=f"No write to {TOPIC} was denied, or it could not be read.")
