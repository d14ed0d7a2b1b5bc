"""The scenarios of the client matrix for share groups. tests/cluster/README.md has the rules CM23 to CM29."""

import time
from collections import namedtuple

from tests.cluster.clients.driver import ClientError
from tests.cluster.clients.scenarios import must
from tests.cluster.share import offsets
from tests.support.harness import keyed
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

# The clients that have a share consumer, each with the scenarios that it lacks a feature for.
CLIENTS = {"java-4.1.1": ("renewal", "record limit"), "java-4.4.0": (), "franz-go": (),
           "confluent-kafka": ("renewal", "record limit")}
LONG_LOCK_MS, SHORT_LOCK_MS = 600_000, 2000
DELIVERY_LIMIT = 3
PROPERTIES = {"group.share.min.record.lock.duration.ms": SHORT_LOCK_MS,
              "group.share.max.record.lock.duration.ms": LONG_LOCK_MS,
              "group.share.delivery.count.limit": DELIVERY_LIMIT, "auto.leader.rebalance.enable": "false",
              "group.share.min.heartbeat.interval.ms": 500, "group.share.heartbeat.interval.ms": 500,
              "group.share.retry.backoff.ms": 0, **keyed.EAGER_BROKER}

Delivery = namedtuple("Delivery", "partition offset value count")


class Queue:
    """A topic and a share group of the same name, with one member. The driver's deadline ends each wait."""

    def __init__(self, c, cluster, name, partitions=1, lock_ms=LONG_LOCK_MS):
        self.c, self.cluster, self.name, self.partitions = c, cluster, f"{c.name}-{name}", partitions
        self.batches = 0
        cluster.ask(lambda conn: share.set_group_configs(conn, self.name, {
            "share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": lock_ms}))
        cluster.create(self.name, partitions, len(cluster.nodes))

    def write(self, count):
        """Writes one batch to each partition, and returns the first deliveries that must follow."""
        expected = []
        for p in range(self.partitions):
            self.batches += 1
            values = [f"job {self.batches}.{i}" for i in range(count)]
            batch = wire.encode_batch([(None, value.encode(), ()) for value in values])
            base = self.cluster.ask(lambda conn, p=p, b=batch: wire.produce(conn, self.name, p, b)).base_offset
            expected += [Delivery(p, base + i, value, 1) for i, value in enumerate(values)]
        return expected

    def open(self, mode="explicit", **options):
        self.c.call("share_open", bootstrap=self.cluster.bootstrap, group=self.name, topic=self.name, mode=mode,
                    **options)

    def close(self):
        self.c.call("share_close")

    def poll(self):
        return [Delivery(*row) for row in self.c.call("share_poll")["records"]]

    def take(self):
        while not (held := self.poll()):
            pass
        return held

    def acknowledge(self, types):
        """Returns whether the broker has confirmed it."""
        try:
            self.c.call("share_acknowledge", types=types)
        except ClientError as error:
            if self.c.driver.process is None:
                raise
            print(f"{self.name}: an acknowledgement got {error}")
            return False
        return True

    def expect(self, rule, expected, decide=lambda _: "accept"):
        """Exactly these deliveries must come next. Returns the size of each poll."""
        got, sizes = [], []
        while len(got) < len(expected):
            held = self.take()
            got += held
            sizes.append(len(held))
            must(not decide or self.acknowledge([decide(d) for d in held]), f"{rule}: an acknowledgement failed")
        must(sorted(got) == sorted(expected), f"{rule}: got {sorted(got)}, expected {sorted(expected)}")
        return sizes

    def expect_nothing_left(self, rule):
        """Closing releases what is unfinished, and a new member would get that before a new record."""
        self.close()
        expected = self.write(1)
        self.open()
        self.expect(rule, expected)
        self.close()


def again(deliveries, count):
    return [d._replace(count=count) for d in deliveries]


def implicit(c, cluster):
    q = Queue(c, cluster, "implicit", partitions=3)
    q.open("implicit")
    for _ in range(3):
        q.expect("CM23", q.write(20), decide=None)
    must(not q.poll(), "CM23: a record came twice")
    q.expect_nothing_left("CM23")


def explicit(c, cluster):
    def decide(d):
        return ("accept", "reject", "release" if d.count == 1 else "accept", "release")[d.offset % 4]

    q = Queue(c, cluster, "explicit", partitions=3)
    first = q.write(12)
    q.open()
    q.expect("CM24", first + again([d for d in first if d.offset % 4 >= 2], 2)
             + again([d for d in first if d.offset % 4 == 3], DELIVERY_LIMIT), decide)
    q.expect_nothing_left("CM24")


def abandoned(c, cluster):
    q = Queue(c, cluster, "abandoned")
    first = q.write(5)
    q.open()
    q.expect("CM25", first, decide=None)
    q.close()
    q.open()
    q.expect("CM25", again(first, 2))
    q.close()


def record_limit(c, cluster):
    q = Queue(c, cluster, "limit")
    first = q.write(20)
    q.open(limit=3)
    held = q.take()
    must(held == first[:3], f"CM26: got {held}")
    with share.Consumer(cluster, q.name, q.name) as other:
        taken = other.take(5)  # Without the limit, the first member would hold the whole batch.
        must(other.acknowledge(taken) == {0}, "CM26: the second member's acknowledgement failed")
    must(q.acknowledge(["accept"] * 3), "CM26: an acknowledgement failed")
    sizes = q.expect("CM26", [d for d in first[3:] if d.offset not in {r.offset for r in taken}])
    must(max(sizes) <= 3, f"CM26: the polls had {sizes} records")
    q.close()


def renewal(c, cluster, lock_ms=SHORT_LOCK_MS):
    """If the machine is so slow that a lock may have expired, the scenario starts again with longer locks."""
    q = Queue(c, cluster, f"renewal-{lock_ms}", lock_ms=lock_ms)
    q.open(limit=1)
    q.write(1)
    q.acknowledge(["accept" for _ in q.take()])  # The member has now joined.
    locked = time.monotonic()
    q.write(1)
    q.take()
    for kind in ["renew"] * 6 + ["accept"]:
        time.sleep(lock_ms / 4000)
        began = time.monotonic()
        is_confirmed = q.acknowledge([kind])
        if time.monotonic() - locked >= lock_ms / 1000:
            q.close()
            renewal(c, cluster, 4 * lock_ms)
            return
        must(is_confirmed, f"CM27: {kind} failed before the lock's end")
        locked = began
    q.close()


def compacted(c, cluster):
    """Only offset 1 is unfinished, and the cleaner removes its record from the batch."""
    q = Queue(c, cluster, "compacted")
    batch = wire.encode_batch([(key, b"job", ()) for key in (b"a", b"b", b"b")])
    cluster.ask(lambda conn: wire.produce(conn, q.name, 0, batch))
    with share.Consumer(cluster, q.name, q.name) as other:
        must(other.acknowledge(other.take(3)[::2]) == {0}, "CM29: an acknowledgement failed")
    cluster.ask(lambda conn: wire.set_topic_configs(conn, q.name, keyed.EAGER_TOPIC))
    patiently(lambda: len(cluster.ask(lambda conn: keyed.read_log(conn, q.name), [cluster.leader(q.name)])) == 2,
              pause=0.1, what="compaction on the leader")
    q.open()
    while offsets.describe(cluster, q.name) != {(q.name, 0): (3, 0)}:
        must(not q.poll(), "CM29: a finished record came again")
    q.close()


def failover(c, cluster):
    """The leader dies while the member holds a record, and after it has finished records on both sides of that one."""
    q = Queue(c, cluster, "failover")
    first = q.write(9)
    q.open()
    q.expect("CM28", first, lambda d: "release" if d.offset == 4 else ("accept", "reject")[d.offset % 2])
    q.expect("CM28", again(first[4:5], 2), decide=None)
    cluster.wait_in_sync()
    leader = cluster.leader(q.name)
    cluster.kill(leader)
    try:
        must(not q.acknowledge(["accept"]), "CM28: an acknowledgement was confirmed although its lock was lost")
        unfinished = {d.value for d in first[4:5] + q.write(5)}
        while unfinished:
            held = q.take()
            must({d.value for d in held} <= unfinished, f"CM28: got {held}, but only {unfinished} are unfinished")
            if q.acknowledge(["accept"] * len(held)):
                unfinished -= {d.value for d in held}
    finally:
        cluster.start([leader])
    q.expect_nothing_left("CM28")


SCENARIOS = {"implicit": implicit, "explicit": explicit, "abandoned": abandoned, "record limit": record_limit,
             "renewal": renewal, "compacted": compacted}
