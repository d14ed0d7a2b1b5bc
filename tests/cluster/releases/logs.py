"""Topics, their logs, and the producers that write them."""

from tests.cluster.releases.deployment import DAY_MS, checked, no_error, no_errors
from tests.cluster.releases.state import State, plain
from tests.support.harness import keyed
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, groups, schema, txn
from tests.support.harness.wire import kafka as wire

OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, PRODUCER_FENCED, UNSTABLE_OFFSET_COMMIT = 45, 47, 90, 88
MESSAGE_TOO_LARGE = 10
# A segment rolls when its timestamps span more than a second, and each batch gets an index entry.
SMALL_SEGMENTS = {"segment.ms": 1000, "index.interval.bytes": 1}


class Topics(State):
    """One topic has grown and moved, and has the name of a deleted one. Another is deleted for good."""

    def write(self):
        for topic in (self.name, self.name + "-deleted"):
            self.cluster.create(topic)
            self.d.produce(topic, b"of a deleted topic")
            self.d.ask(lambda conn, topic=topic: no_errors(wire.delete_topics(conn, [topic])))
        self.cluster.create(self.name, replicas=[[1, 2]], configs={"max.message.bytes": 5000, "flush.messages": 1})
        self.d.produce(self.name, b"before the move")
        self.d.ask(lambda conn: wire.alter_reassignments(conn, {(self.name, 0): [3, 2]}))
        patiently(lambda: self.cluster.partitions([self.name])[self.name, 0].replicas == [3, 2], what="the move")
        self.d.produce(self.name, b"after the move")
        self.d.ask(lambda conn: checked(schema.call(conn, "CreatePartitions", 3, {"TimeoutMs": 30000, "Topics": [
            {"Name": self.name, "Count": 2, "Assignments": None}]})["Results"][0]))
        self.set_configs(wire.TOPIC_RESOURCE, self.name, {"message.timestamp.type": "LogAppendTime"})

    def read(self):
        found = self.cluster.metadata()
        topics = [t for t in found.topics if t.name.startswith(self.name)]
        request = {"ReplicaId": -1, "Topics": [{"Topic": self.name, "Partitions": [{"Partition": 0}]}]}
        epoch = self.d.ask_leader(self.name, lambda conn: checked(
            schema.call(conn, "OffsetForLeaderEpoch", 4, request)["Topics"][0]["Partitions"][0]))
        return {"cluster id": found.cluster_id, "log": self.log(self.name), "end of epoch 0": epoch["EndOffset"],
                "configs": self.configs(wire.TOPIC_RESOURCE, self.name),
                "topics": [[t.name, t.topic_id.hex(), [p.replicas for p in t.partitions]] for t in topics]}

    def use(self):
        assert self.d.offer(self.name, self.d.batch([(None, bytes(6000), ())])).error == MESSAGE_TOO_LARGE
        before_ms = self.d.now_ms()
        assert self.d.produce(self.name, b"new", timestamp_ms=1) == 2
        assert before_ms - 1000 <= self.batches(self.name)[-1].max_timestamp <= self.d.now_ms() + 1000
        self.cluster.create(self.name + "-deleted")
        assert self.d.produce(self.name + "-deleted", b"new") == 0


class Records(State):
    """All codecs in several segments. DeleteRecords has moved the start of the log into a batch."""

    def write(self):
        self.cluster.create(self.name, configs=SMALL_SEGMENTS)
        self.notes["first_ms"] = first_ms = self.d.now_ms() - 60_000
        for n in range(20):
            records = [(b"key", b"value %d " % n * 20, [(b"header", b"1"), (b"header", None)]), (None, b"", ()),
                       (b"\xff\0", None, ())]
            self.d.append(self.name, self.d.batch(records, timestamp_ms=first_ms + 300 * n, compression=n % 5))
        deleted = self.d.ask_leader(self.name, lambda conn: wire.delete_records(conn, [(self.name, [(0, 16)])]))
        assert deleted == {(self.name, 0): (0, 16)}
        assert len(list(self.d.folder.glob(f"node-1/*/{self.name}-0/*.log"))) > 2

    def read(self):
        return {"log": self.log(self.name),
                "by time": [self.offset(self.name, self.notes["first_ms"] + ms) for ms in range(0, 6500, 700)]}

    def use(self):
        assert self.d.produce(self.name, b"new") == 60
        assert self.values(self.name)[-1] == b"new"


class Deleted(State):
    """The brokers keep a deleted topic, and the records that DeleteRecords took from another one."""

    level = 20

    def kept(self):
        rows = [row for row in self.d.json("topic", "restore") if row["topic"].startswith(self.name)]
        return sorted([row["topic"], row["topic_id"], row["kind"], row["offsets"]] for row in rows)

    def write(self):
        for topic in (self.name, self.name + "-trimmed"):
            self.cluster.create(topic, configs={"max.message.bytes": 5000})
            for value in (b"first", b"second"):
                self.d.produce(topic, value)
        self.d.ask(lambda conn: no_errors(wire.delete_topics(conn, [self.name])))
        self.d.cli("topic", "delete-records", self.name + "-trimmed", "-p", "0", "--before-offset", "1", "--yes")
        patiently(lambda: [row[3] for row in self.kept()] == [2, 1], pause=0.1, what="the brokers keep both")

    def read(self):
        return {"kept": self.kept()}

    def use(self):
        self.d.cli("topic", "restore", self.name, "--yes")
        assert self.values(self.name) == [b"first", b"second"]
        assert ["max.message.bytes", "5000", 1] in self.configs(wire.TOPIC_RESOURCE, self.name)
        self.d.cli("topic", "restore", self.name + "-trimmed", "--as", self.name + "-back", "--yes")
        assert self.values(self.name + "-back") == [b"first"]


class Backfilled(State):
    """The log directories know that a record with an old timestamp is new."""

    level = 22

    def read(self):
        return self.log(self.name)

    def write(self):
        self.cluster.create(self.name, configs={"retention.ms": DAY_MS})
        self.d.produce(self.name, b"old", timestamp_ms=1)

    def use(self):
        plan = self.d.json("config", "set", "--topic", self.name, f"retention.ms={DAY_MS // 2}", "--dry-run")
        assert plan["loss"]["records"] == 0


class Measured(State):
    """The metadata has the offsets that the leaders of a deleted topic have reported."""

    level = 21

    def read(self):
        return [row["deleted_offsets"] for row in self.d.json("topic", "restore") if row["topic"] == self.name]

    def write(self):
        self.cluster.create(self.name, 2)
        self.d.produce(self.name, b"first")
        self.d.ask(lambda conn: no_errors(wire.delete_topics(conn, [self.name])))
        patiently(lambda: self.read() == [1], pause=0.1, what="the leaders' reports")

    def use(self):
        assert self.d.json("topic", "restore", self.name, "--yes")["complete"]
        assert self.values(self.name) == [b"first"]


class Copied(State):
    """A reader has restored a deleted topic as a copy, and the brokers still keep the topic."""

    level = 21

    def write(self):
        copy = self.name + "-copy"
        self.cluster.create(self.name)
        self.d.produce(self.name, b"first")
        self.d.cli("user", "create", self.name, "--password", acls.PASSWORD)
        for operation, topic in (("Read", self.name), ("All", copy)):
            self.d.cli("acl", "create", "--allow-principal", self.name, "--operation", operation, "--topic", topic)
        self.d.cli("topic", "delete", self.name, "--yes")
        login = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", f"sasl.username={self.name}",
                 f"sasl.password={acls.PASSWORD}", "ssl.ca.location=static.pem",
                 "ssl.endpoint.identification.algorithm="]
        (self.d.folder / "reader.properties").write_text("\n".join(login))
        self.d.run("topic", "restore", self.name, "--as", copy, "--yes", "--command-config", "reader.properties",
                   "--bootstrap", f"{self.d.host}:{self.d.users_ports[2]}")  # KeyStore replaces the others' keys.

    def read(self):
        return self.d.json("topic", "purge", self.name, "--dry-run")["copies"]

    def use(self):
        assert self.values(self.name + "-copy") == [b"first"]
        self.d.cli("topic", "delete", self.name + "-copy", "--purge", "--yes")
        assert self.d.json("topic", "restore", self.name, "--yes")["complete"]
        assert self.values(self.name) == [b"first"]


class Compacted(State):
    """Below level 8, the log is not cleaned until the level is raised. So only the last values are compared."""

    def put(self, **values):
        self.d.append(self.name, self.d.batch([(key.encode(), value, ()) for key, value in values.items()],
                                              compression=wire.LZ4))

    def records(self, node=None):
        return [(at, key, value) for batch in self.batches(self.name, replica=node)
                for at, _, key, value, _ in wire.decode_records(batch) if not batch.attributes & txn.CONTROL]

    def wait_cleaned(self):
        patiently(lambda: all(keyed.is_compacted(self.records(node)) for node in self.cluster.nodes), pause=0.1,
                  what=f"the cleaning of {self.name}")

    def write(self):
        self.cluster.create(self.name, configs=keyed.EAGER_TOPIC)
        self.put(kept=b"1", replaced=b"1", deleted=b"1", later=b"1")
        self.put(replaced=b"2", deleted=None)
        self.put(last=b"1")
        if self.d.level >= 8:
            self.wait_cleaned()
        self.set_configs(wire.TOPIC_RESOURCE, self.name, {"max.compaction.lag.ms": DAY_MS, "segment.ms": DAY_MS})
        self.put(replaced=b"3", later=None)

    def read(self):
        def last_values(node):
            last = {key: [at, key.decode(), value and value.decode()] for at, key, value in self.records(node)}
            return sorted(record for record in last.values() if record[2])
        return {"last values": [last_values(node) for node in self.cluster.nodes]}

    def use(self):
        self.set_configs(wire.TOPIC_RESOURCE, self.name, keyed.EAGER_TOPIC)
        self.put(last=b"2")
        self.wait_cleaned()
        assert [r[1:] for r in self.records()] == [(b"kept", b"1"), (b"replaced", b"3"), (b"last", b"2")]


class Producers(State):
    """An idempotent producer, whose batches are in two segments."""

    def send(self, sequence):
        batch = self.d.batch([(None, b"%d" % sequence, ())], producer_id=self.notes["id"], epoch=0, sequence=sequence,
                             timestamp_ms=self.notes["first_ms"] + 400 * sequence)
        return self.d.offer(self.name, batch)

    def write(self):
        self.cluster.create(self.name, configs=SMALL_SEGMENTS)
        self.notes |= {"id": self.d.ask(wire.init_producer_id)[0], "first_ms": self.d.now_ms() - 60_000}
        assert [self.send(sequence).base_offset for sequence in range(5)] == list(range(5))

    def read(self):
        return {"log": self.log(self.name), "producers": producers(self.d, self.name)}

    def use(self):
        assert self.send(4).base_offset == 4, "a duplicate is recognised"
        assert self.send(7).error == OUT_OF_ORDER_SEQUENCE_NUMBER
        assert self.send(5).base_offset == 5
        for node in self.cluster.nodes:
            assert self.d.ask(wire.init_producer_id, node)[0] > self.notes["id"], "no producer id is given twice"


def producers(deployment, topic):
    request = {"Topics": [{"Name": topic, "PartitionIndexes": [0]}]}
    found = deployment.ask_leader(topic, lambda conn: checked(
        schema.call(conn, "DescribeProducers", 0, request)["Topics"][0]["Partitions"][0]))
    return sorted(found["ActiveProducers"], key=lambda producer: producer["ProducerId"])


class Transactions(State):
    """Each writes a record and commits an offset for a group. Two have ended, and two are open."""

    level = 9
    ROLES = ("committed", "aborted", "to-commit", "to-abort")

    def ask(self, role, question):
        def attempt(conn):
            error, node = txn.find_coordinator(conn, f"{self.name}-{role}")
            no_error(error)
            with self.cluster.nodes[node].connect() as there:
                return question(there)
        return self.d.ask(attempt)

    def producer(self, role):
        return txn.Producer(*self.notes[role])

    def init(self, role):
        def question(conn):
            error, producer = txn.init(conn, f"{self.name}-{role}", DAY_MS)
            no_error(error)
            return producer
        return self.ask(role, question)

    def send(self, role, sequence):
        producer = self.producer(role)
        batch = self.d.batch([(None, f"{role} {sequence}".encode(), ())], producer_id=producer.id,
                             epoch=producer.epoch, sequence=sequence, attributes=txn.TRANSACTIONAL)
        self.d.ask_leader(self.name, lambda conn: no_error(txn.produce_batch(conn, producer, (self.name, 0), batch)))

    def begin(self, role):
        self.notes[role] = producer = self.init(role)
        self.ask(role, lambda conn: no_errors(txn.add_partitions(conn, producer, [(self.name, 0)])))
        self.send(role, 0)
        self.ask(role, lambda conn: no_error(txn.add_offsets(conn, producer, producer.name)))
        self.d.ask_coordinator(producer.name, lambda conn: no_errors(
            txn.commit_offsets(conn, producer, producer.name, {(self.name, 0): 1})))

    def end(self, role, commit):
        version = 5 if role == "committed" else 4  # Version 5 also raises the producer's epoch (KIP-890).
        self.ask(role, lambda conn: no_error(txn.end(conn, self.producer(role), commit, version)[0]))
        patiently(lambda: self.describe(role).state.startswith("Complete"), what="the markers")

    def describe(self, role):
        return self.ask(role, lambda conn: checked(txn.describe(conn, f"{self.name}-{role}")))

    def group_offset(self, role):
        """Returns the partition's error and its offset."""
        def question(conn):
            error, offsets = groups.fetch(conn, f"{self.name}-{role}", [(self.name, 0)], stable=True)
            no_error(error)
            return offsets[self.name, 0]
        return self.d.ask_coordinator(f"{self.name}-{role}", question)

    def write(self):
        self.cluster.create(self.name)
        for role in self.ROLES[:2]:
            self.begin(role)
            self.end(role, role == "committed")
        for role in self.ROLES[2:]:
            self.begin(role)
        patiently(lambda: self.group_offset("to-commit")[0] == UNSTABLE_OFFSET_COMMIT, what="a pending offset")

    def read(self):
        stable = self.d.ask_leader(self.name, lambda conn: self.fetch(conn, self.name, 0, 0, IsolationLevel=1))
        described = [t._asdict() | {"partitions": sorted(t.partitions)} for t in map(self.describe, self.ROLES)]
        return {"log": self.log(self.name), "producers": producers(self.d, self.name),
                "last stable offset": stable["LastStableOffset"], "aborted": stable["AbortedTransactions"],
                "transactions": plain(described, without=["start_ms"]),  # It moves by the time of an outage.
                "offsets": plain([self.group_offset(role) for role in self.ROLES])}

    def use(self):
        self.send("to-commit", 1)
        self.end("to-commit", True)
        old = self.producer("to-abort")
        successor = self.init("to-abort")
        assert successor.id == old.id and successor.epoch > old.epoch
        assert self.ask("to-abort", lambda conn: txn.end(conn, old, True))[0] in (PRODUCER_FENCED,
                                                                                  INVALID_PRODUCER_EPOCH)
        wanted = [b"committed 0", b"to-commit 0", b"to-commit 1"], True
        patiently(lambda: self.d.ask_leader(self.name, lambda conn: txn.read_committed(conn, (self.name, 0))) == wanted,
                  what="the committed records and no others")
        patiently(lambda: [self.group_offset(role) for role in self.ROLES] == [(0, 1), (0, -1), (0, 1), (0, -1)],
                  what="the committed offsets and no others")
