"""Clients that work through the power cuts of a cluster, and remember what it has acknowledged to them.

work() runs until `stop` is set or a request fails. `steps` counts its successes.
losses() asks the cluster while nothing else runs, and describes what is missing.
"""

from tests.cluster.disks.durable_default_test import coordinator_of
from tests.cluster.transactions.asking import CONCURRENT, errors_of
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, share, txn
from tests.support.harness.wire import kafka as wire


def succeed(request, *arguments):
    """Waits for the markers of the previous transaction, and raises any other error."""
    def attempt():
        answer = request(*arguments)
        return CONCURRENT not in errors_of(answer) and [answer]
    (answer,) = patiently(attempt)
    if error := max(errors_of(answer)):
        raise wire.KafkaError(error, request.__name__)
    return answer


def connect_to_leader(cluster, conn, topic):
    (found,) = wire.metadata(conn, [topic]).topics
    if found.error or found.partitions[0].leader < 0:
        raise wire.KafkaError(found.error or 5, topic)
    return cluster.nodes[found.partitions[0].leader].connect()


class Pipeline:
    """Transaction n writes n to each output topic, and commits the offset n + 1 of its input."""

    NAME, INPUT, OUTPUTS = "billing", ("t", 0), (("invoices", 0), ("receipts", 0))

    def __init__(self, cluster):
        self.cluster, self.steps, self.committed, self.problems = cluster, 0, 0, []
        for topic, _ in self.OUTPUTS:
            cluster.create(topic)
        coordinator_of(cluster, self.NAME)

    def _connect_to_coordinator(self, conn):
        return self.cluster.nodes[succeed(txn.find_coordinator, conn, self.NAME)[1]].connect()

    def _connect_to_group(self, conn):
        return self.cluster.nodes[groups.find_coordinator(conn, self.NAME)].connect()

    def _resume(self, coordinator, group):
        """Ends the open transaction. Returns the new producer, and the offset that it begins with."""
        _, producer = succeed(txn.init, coordinator, self.NAME)
        error, offsets = groups.fetch(group, self.NAME, [self.INPUT], stable=True)
        if error := error or offsets[self.INPUT][0]:
            raise wire.KafkaError(error, "OffsetFetch")
        offset = max(offsets[self.INPUT][1], 0)
        if offset < self.committed:
            self.problems.append(f"the committed offset went back from {self.committed} to {offset}")
        self.committed = offset
        return producer, offset

    def work(self, conn, stop):
        with (self._connect_to_coordinator(conn) as coordinator, self._connect_to_group(conn) as group,
              connect_to_leader(self.cluster, conn, self.OUTPUTS[0][0]) as first,
              connect_to_leader(self.cluster, conn, self.OUTPUTS[1][0]) as second):
            producer, began_at = self._resume(coordinator, group)
            while not stop.is_set():
                n = self.committed
                succeed(txn.add_partitions, coordinator, producer, self.OUTPUTS)
                for leader, place in zip((first, second), self.OUTPUTS, strict=True):
                    succeed(txn.produce, leader, producer, place, n - began_at, b"%d" % n)
                succeed(txn.add_offsets, coordinator, producer, self.NAME)
                succeed(txn.commit_offsets, group, producer, self.NAME, {self.INPUT: n + 1})
                succeed(txn.end, coordinator, producer, True)
                self.committed += 1
                self.steps += 1

    def losses(self):
        def resume(conn):
            with self._connect_to_coordinator(conn) as coordinator, self._connect_to_group(conn) as group:
                return self._resume(coordinator, group)[1]

        def read(conn, place):
            with connect_to_leader(self.cluster, conn, place[0]) as leader:
                values, is_settled = txn.read_committed(leader, place)
            if not is_settled:
                raise wire.KafkaError(CONCURRENT, f"an open transaction in {place}")
            return values

        offset = self.cluster.ask(resume)
        for place in self.OUTPUTS:
            values = self.cluster.ask(lambda conn, place=place: read(conn, place))
            if values != [b"%d" % n for n in range(offset)]:
                self.problems.append(f"{place[0]} has {len(values)} outputs for {offset} inputs")
        return self.problems


class Queue:
    """It writes a job, and then accepts what its share group delivers. An accepted job must never come again."""

    GROUP, TOPIC = "workers", "jobs"

    def __init__(self, cluster):
        self.cluster, self.steps, self.problems = cluster, 0, []
        self.count, self.undelivered, self.accepted = 0, set(), set()
        cluster.create(self.TOPIC)
        cluster.ask(lambda conn: share.set_group_configs(conn, self.GROUP, {"share.retry.backoff.ms": 0}))
        self.consumer = share.Consumer(cluster, self.GROUP, self.TOPIC)

    def _write(self, conn):
        self.count += 1
        job = b"job %d" % self.count
        wire.produce(conn, self.TOPIC, 0, wire.encode_batch([(None, job, ())]))
        self.undelivered.add(job)
        return job

    def _accept(self):
        records = self.consumer.poll()
        jobs = {record.value for record in records}
        self.problems += [f"{job.decode()} came again after it was accepted" for job in sorted(jobs & self.accepted)]
        self.undelivered -= jobs
        if self.consumer.acknowledge(records) == {0}:
            self.accepted |= jobs
            self.steps += 1

    def work(self, conn, stop):
        with connect_to_leader(self.cluster, conn, self.TOPIC) as leader:
            while not stop.is_set():
                self._write(leader)
                self._accept()

    def losses(self):
        """Without a backoff, jobs are delivered in order, so a new one comes after all unfinished ones."""
        def has_last():
            """the delivery of the last job"""
            self._accept()
            return last not in self.undelivered

        last = self.cluster.ask(self._write)
        patiently(has_last)
        self.problems += [f"{job.decode()} was never delivered" for job in sorted(self.undelivered)]
        self.undelivered.clear()
        return self.problems
