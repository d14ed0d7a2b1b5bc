"""Groups of each protocol. Each has a member that has not left."""

import struct

from tests.cluster.releases.deployment import (DAY_MS, DROPS, EXPORT_TOPIC, SECURITY, SHARES, STREAMS, checked,
                                               no_error, no_errors)
from tests.cluster.releases.state import State, plain
from tests.support.harness import keyed
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share, streams
from tests.support.harness.wire import kafka as wire


class Group(State):
    """The group reads the topic of the same name."""

    def ask(self, question):
        return self.d.ask_coordinator(self.name, question)

    def describe(self, api, version, field="GroupIds"):
        return self.ask(lambda conn: checked(schema.call(conn, api, version, {field: [self.name]})["Groups"][0]))

    def commit(self, offset, **options):
        self.ask(lambda conn: no_errors(groups.commit(conn, self.name, {(self.name, 0): offset}, self.notes["epoch"],
                                                      self.notes["member"], metadata=f"at {offset}", **options)))

    def fill_and_commit(self):
        """The records must exist. A copy of killed nodes opens like a power failure, which takes a group back to the
        end of the log."""
        self.d.produce(self.name, *[b"record"] * 8)
        self.commit(7)

    def offsets(self):
        def question(conn):
            error, found = groups.fetch(conn, self.name, metadata=True)
            no_error(error)
            return plain(sorted(found.items()))
        return self.ask(question)

    def check_commit(self):
        """After a power failure, a classic member that names no leader epoch would have to rebalance first."""
        self.commit(8, leader_epoch=self.cluster.partitions([self.name])[self.name, 0].leader_epoch)
        assert self.offsets() == [[[self.name, 0], [0, 8, "at 8"]]]


class Classic(Group):
    def write(self):
        self.cluster.create(self.name)
        topics = struct.pack(">hih", 0, 1, len(self.name)) + self.name.encode()
        subscription, assignment = topics + struct.pack(">i", -1), topics + struct.pack(">iii", 1, 0, -1)
        joined = self.ask(lambda conn: checked(groups.join(conn, self.name, instance="static", session_ms=DAY_MS,
                                                           protocols=[("range", subscription)])))
        self.ask(lambda conn: no_error(groups.sync(conn, self.name, joined, {joined.member_id: assignment})[0]))
        self.notes |= {"member": joined.member_id, "epoch": joined.generation}
        self.fill_and_commit()

    def read(self):
        return {"group": plain(self.describe("DescribeGroups", 5, "Groups")), "offsets": self.offsets()}

    def use(self):
        self.ask(lambda conn: no_error(groups.heartbeat(conn, self.name, self.notes["epoch"], self.notes["member"])))
        self.check_commit()


class Consumer(Group):
    def heartbeat(self, **options):
        return self.ask(lambda conn: checked(groups.consumer_heartbeat(conn, self.name, self.notes["member"],
                                                                       self.notes["epoch"], **options)))

    def write(self):
        self.cluster.create(self.name, 2)
        self.set_configs(share.GROUP_RESOURCE, self.name, {"consumer.heartbeat.interval.ms": 7000})
        self.notes |= {"member": share.new_member_id(), "epoch": 0}
        beat = self.heartbeat(topics=[self.name], rebalance_ms=DAY_MS, owned={})
        self.notes["epoch"] = beat.epoch
        if not beat.assignment:
            beat = patiently(lambda: (b := self.heartbeat()).assignment and b, what="an assignment")
            self.notes["epoch"] = beat.epoch
        self.heartbeat(owned=beat.assignment)
        self.fill_and_commit()

    def read(self):
        group = plain(self.describe("ConsumerGroupDescribe", 1))
        for member in group["Members"]:  # Without an expression, Kafka sends the empty string, and 0.3.0 sends null.
            member["SubscribedTopicRegex"] = member["SubscribedTopicRegex"] or None
        return {"group": group, "offsets": self.offsets(), "configs": self.configs(share.GROUP_RESOURCE, self.name)}

    def use(self):
        beat = self.heartbeat()
        assert beat.interval_ms == 7000 and beat.epoch >= self.notes["epoch"]
        self.notes["epoch"] = beat.epoch
        self.check_commit()


class Exported(Group):
    """A group without members, and the copy of its offsets in the export topic."""

    level = SECURITY

    def exported(self):
        records = [(at, key, value) for batch in self.batches(EXPORT_TOPIC)
                   for at, _, key, value, _ in wire.decode_records(batch) if key and self.name.encode() in key]
        return sorted(keyed.last_values(records).items())

    def wait_exported(self, offset):
        patiently(lambda: any(b"at %d" % offset in value for _, value in self.exported()), pause=0.1, what="the export")

    def write(self):
        self.cluster.create(self.name)
        self.notes |= {"member": "", "epoch": -1}
        self.fill_and_commit()
        patiently(lambda: self.cluster.partitions([EXPORT_TOPIC]), what="the export topic")
        self.wait_exported(7)

    def read(self):
        return {"offsets": self.offsets(), "exported": plain(self.exported())}

    def use(self):
        self.check_commit()
        self.wait_exported(8)


class Share(Group):
    """Of six records, 0 and 3 are accepted, 1 is released, 2 is a dead letter, and the others were never delivered."""

    level = SHARES

    def write(self):
        dead_letters = "dlq." + self.name
        self.cluster.create(self.name)
        self.cluster.create(dead_letters, configs={"errors.deadletterqueue.group.enable": "true"})
        self.set_configs(share.GROUP_RESOURCE, self.name, {
            "share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": dead_letters,
            "errors.deadletterqueue.copy.record.enable": "true"})
        self.d.produce(self.name, b"0", b"1", b"2", b"3")
        consumer = share.Consumer(self.cluster, self.name, self.name)
        for record, kind in zip(consumer.take(4), (share.ACCEPT, share.RELEASE, share.REJECT, share.ACCEPT),
                                strict=True):
            assert consumer.acknowledge([record], kind) == {0}
        self.d.produce(self.name, b"4", b"5")
        self.notes |= {"member": consumer.member_id, "epoch": consumer.member_epoch}
        patiently(lambda: self.progress() == [1, 3], what="the dead letter")

    def progress(self):
        """Returns the start offset and the lag."""
        def question(conn):
            request = {"Groups": [{"GroupId": self.name, "Topics": None}]}
            group = checked(schema.call(conn, "DescribeShareGroupOffsets", 1, request)["Groups"][0])
            return checked(group["Topics"][0]["Partitions"][0])
        found = self.ask(question)
        return [found["StartOffset"], found["Lag"]]

    def read(self):
        return {"group": plain(self.describe("ShareGroupDescribe", 1)), "progress": self.progress(),
                "configs": self.configs(share.GROUP_RESOURCE, self.name), "dead letters": self.log("dlq." + self.name)}

    def use(self):
        self.ask(lambda conn: checked(share.heartbeat(conn, self.name, self.notes["member"], self.notes["epoch"])))
        self.ask(lambda conn: checked(share.heartbeat(conn, self.name, self.notes["member"], share.CLOSE)))
        with share.Consumer(self.cluster, self.name, self.name) as consumer:
            records = consumer.take(3)
            assert sorted((r.offset, r.count) for r in records) == [(1, 2), (4, 1), (5, 1)]
            assert consumer.acknowledge(records) == {0}
        patiently(lambda: self.progress() == [6, 0], what="the end of the queue")


class Drops(Group):
    """The group has dropped its only record at the delivery limit."""

    level = DROPS

    def write(self):
        self.cluster.create(self.name)
        self.set_configs(share.GROUP_RESOURCE, self.name,
                         {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": 2})
        self.d.produce(self.name, b"0")
        consumer = share.Consumer(self.cluster, self.name, self.name)
        for _ in range(2):
            assert consumer.acknowledge(consumer.take(1), share.RELEASE) == {0}
        patiently(lambda: (found := self.read())["dropped"] and found["lag"] == 0, what="the drop")

    def read(self):
        (partition,) = self.d.json("group", "describe", self.name)[0]["offsets"]
        return {key: partition[key] for key in ("dropped", "lag")}

    def use(self):
        assert self.d.json("group", "clear-dropped", self.name, "--yes")["applied"]
        assert self.read()["dropped"] is None


class Streams(Group):
    level = STREAMS

    def write(self):
        self.cluster.create(self.name, 2)
        changelog = streams.internal(self.name + "-totals-changelog", configs={"cleanup.policy": "compact"})
        plan = streams.topology(streams.subtopology("0", [self.name], changelogs=[changelog]))
        member = streams.Member(self.cluster, self.name, plan)
        member.until(lambda: member.active)
        streams.settle([member])
        member.disconnect()
        self.notes |= {"member": member.member_id, "epoch": member.epoch}
        self.fill_and_commit()

    def read(self):
        return {"group": plain(self.describe("StreamsGroupDescribe", 0)), "offsets": self.offsets()}

    def use(self):
        beat = self.ask(lambda conn: checked(streams.heartbeat(conn, self.name, self.notes["member"],
                                                               self.notes["epoch"])))
        assert not streams.statuses_of(beat)
        self.notes["epoch"] = beat["MemberEpoch"]
        self.check_commit()
