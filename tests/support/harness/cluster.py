"""Several nodes as one cluster, fluxmq or Apache Kafka (the control), by one interface.

    with Cluster(fluxmq="build/release/fluxmq") as c:       # or Cluster(kafka="path/of/the/jars")
        c.start()                                           # returns when all see all
        c.create("t", replicas=[[2, 1, 3]] * 100)           # 100 partitions led by node 2
        c.kill(c.leader("t", 0)); ...; c.start([2])
        c.wait_in_sync()

Every node is broker and controller, from a stock KRaft server.properties, on addresses and in
directories of its own (`c.nodes[i]` is its Broker: log_dirs, log_tail(), connect(), process). What
a test adds goes to `properties`, or to `c.nodes[i].properties` for one node, before the start.
"""

import time

from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, NotReady
from tests.support.harness.wait import patiently

SECRET = "not-so-secret-but-long"
PATIENCE = 60.0
UNSYNCED = {"flush.messages": str(2**63 - 1)}  # the configs of a topic that opts out of synced writes
LEADER_ACKS = {"acks.one.waits.for.isr": "false"}  # the leader alone acknowledges acks=1, as in Kafka
BY_TIMESTAMPS = {"retention.counts.from.arrival": "false"}  # old timestamps expire at once, as in Kafka
UNSYNCED_NODE = {"log.flush.interval.messages": str(2**63 - 1)}
TOPIC_ALREADY_EXISTS = 36
CREATE_AGAIN = {7, 14, 41}  # REQUEST_TIMED_OUT, COORDINATOR_LOAD_IN_PROGRESS, NOT_CONTROLLER


class Cluster:
    """nodes:   how many; their ids are 1, 2, ...
    options: what each Broker gets (fluxmq=, kafka=, workers=, heap=, registry=, ...).
    place:   node id -> further options of its Broker (host=, wrapper=): network namespaces."""

    def __init__(self, nodes=3, properties=None, place=None, **options):
        self.properties = dict(properties or {})
        self.nodes, self.paused = {}, set()
        # Seconds that anything may take; three JVMs on a busy machine need more.
        self.patience = 4 * PATIENCE if options.get("kafka") else PATIENCE
        self._options, self._place = options, place or (lambda i: {})
        for i in range(1, nodes + 1):
            self._add(i)
        voters = ",".join("%d@%s:%d" % (i, b.host, b.controller_port)
                          for i, b in self.nodes.items())
        self.properties["controller.quorum.voters"] = voters

    def _add(self, i):
        b = self.nodes[i] = Broker(**self._options, **self._place(i))
        b.properties = {"node.id": i}
        return b

    def add(self, i):
        """A further node, which does not vote; start([i]) starts it. -> its Broker"""
        b = self._add(i)
        if b.jars:
            b.properties.update({"process.roles": "broker",
                                 "listeners": "PLAINTEXT://" + b.bootstrap})
        return b

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.remove()

    @property
    def name(self):
        return self.nodes[1].name

    @property
    def bootstrap(self):
        return ",".join(b.bootstrap for b in self.nodes.values())

    def running(self):
        """The ids of those that run and are not paused."""
        return [i for i, b in self.nodes.items() if b.process and i not in self.paused]

    # ---------------------------------------------------------------- start, stop, faults

    def launch(self, ids=None):
        """Starts them all at once and waits for nothing."""
        for i in ids or self.nodes:
            b = self.nodes[i]
            common = dict(self.properties)
            if b.binary:
                common["cluster.secret"] = SECRET
            b.properties = {**common, **b.properties}
            b.start(wait=False)

    def start(self, ids=None, timeout=None):
        """Starts them all at once, and waits until every running node lists every running node.
        -> seconds"""
        began = time.monotonic()
        self.launch(ids)
        for i in ids or self.nodes:
            self.nodes[i].wait_ready(timeout or self.patience)
        self.wait_members(timeout=timeout)
        return time.monotonic() - began

    def stop(self, i, timeout=None):
        """SIGTERM. -> the exit code, None when it had to be killed"""
        return self.nodes[i].stop(timeout or self.patience)

    def kill(self, i):
        """kill -9."""
        self.nodes[i].kill()
        self.paused.discard(i)

    def pause(self, i):
        """SIGSTOP, until resume(i)."""
        self.nodes[i].pause()
        self.paused.add(i)

    def resume(self, i):
        self.nodes[i].resume()
        self.paused.discard(i)

    def remove(self):
        for b in self.nodes.values():
            b.remove()

    # ---------------------------------------------------------------- what the cluster says

    def ask(self, question, ids=None, timeout=None):
        """question(connection) of the first running node that answers it; tried until one does."""
        deadline = time.monotonic() + (timeout or self.patience)
        while True:
            for i in ids or self.running():
                try:
                    with self.nodes[i].connect(timeout=10) as conn:
                        return question(conn)
                except (OSError, wire.WireError, wire.KafkaError) as e:
                    trouble = "node %d: %s" % (i, e)
            if time.monotonic() > deadline:
                raise NotReady("no node answers; " + trouble)
            time.sleep(0.01)

    def metadata(self, names=None, by=None):
        """Of all topics or of those named, as node `by` says, or any."""
        return self.ask(lambda conn: wire.metadata(conn, names), ids=by and [by])

    def partitions(self, names=None, by=None):
        """-> {(topic, partition): wire.PartitionInfo}"""
        return {(t.name, p.index): p for t in self.metadata(names, by).topics
                for p in t.partitions}

    def leader(self, topic, partition=0, by=None):
        """The node that leads it, -1 for none."""
        return self.partitions([topic], by)[topic, partition].leader

    def raft_leader(self):
        """The node that leads the metadata quorum, once there is one."""
        def leads():
            """a leader of the quorum"""
            node = self.ask(wire.raft_leader)
            return node if node > 0 else None
        return patiently(leads, self.patience)

    def wait_members(self, timeout=None):
        """Until every running node lists every running node."""
        ids = self.running()

        def all_seen():
            """every node lists every node"""
            return all({b.node_id for b in self.metadata([], by=i).brokers} >= set(ids)
                       for i in ids)
        patiently(all_seen, timeout or self.patience)

    def wait_in_sync(self, names=None, timeout=None):
        """Until every running node says that every replica of these topics, or of all, is in its
        ISR, and who leads. (One that was cut off or paused knows an old state at first.)
        -> seconds"""
        began = time.monotonic()

        def in_sync():
            """every replica in its ISR, as every node says"""
            views = [self.partitions(names, by=i) for i in self.running()]
            return all(v == views[0] for v in views) and all(
                p.leader > 0 and len(p.isr) == len(p.replicas) for p in views[0].values())
        patiently(in_sync, timeout or self.patience)
        return time.monotonic() - began

    # ---------------------------------------------------------------- topics

    def create(self, name, partitions=1, replication_factor=3, configs=None, replicas=()):
        """One topic, known to every running node when this returns. replicas: who holds each
        partition, the preferred leader first."""
        topic = wire.Topic(name, partitions, configs, replication_factor, replicas)

        def create(conn):
            """-> (error, message); what another attempt may change is raised"""
            error, message, _ = wire.create_topics(conn, [topic], check=False)[name]
            if error in CREATE_AGAIN:
                raise wire.KafkaError(error, name)
            return error, message

        error, message = self.ask(create)
        if error and error != TOPIC_ALREADY_EXISTS:  # by an attempt whose answer was lost
            raise wire.KafkaError(error, "%s: %s" % (name, message))
        for i in self.running():
            def known():
                """the new topic on every node, with its leaders"""
                (t,) = self.metadata([name], by=i).topics
                return not t.error and all(p.leader > 0 for p in t.partitions)
            patiently(known, self.patience)

    def wait_serving(self, names=None):
        """Waits until the leaders serve all partitions of these topics, or of all. Metadata can
        name a leader that has not yet created its log, and that leader refuses requests."""
        def has_logs(i, topics):
            answers = self.ask(lambda conn: wire.list_offsets(conn, topics.items()), [i])
            return not any(error for error, _, _ in answers.values())

        def serving():
            """a log on the leader of each partition"""
            led = {}
            for (name, index), p in self.partitions(names).items():
                led.setdefault(p.leader, {}).setdefault(name, []).append((index, wire.LATEST))
            return led and all(i in self.running() and has_logs(i, led[i]) for i in led)
        patiently(serving, self.patience)
