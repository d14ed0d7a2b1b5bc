"""Random requests in open share sessions, which the random requests of faults/hostile hardly ever reach.

Several threads use the same few member ids, so sessions are reopened, closed and lost while other workers use them.
Each response must be well formed, and have only the codes that the Java client survives. Afterwards no session and no
lock may be left.
"""

import random
from concurrent.futures import ThreadPoolExecutor

from tests.cluster.share.scenario import PROPERTIES, Queue, batch_of
from tests.runner.options import Option, sizes
from tests.support.harness.broker import Broker
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

OPTIONS = {"seed": Option(1), "requests": Option(200, "of each thread")}
THREADS = 4
SURVIVABLE = {-1, 0, 3, 6, 56, 74, 75, 78, 100}
NUMBERS = [-2**31, -1, 0, 1, 2, 7, 100, 2**31 - 1]
OFFSETS = [-2**63, -1, 0, 1, 50, 2**31, 2**63 - 1]


def check_partition(p):
    assert p.error in SURVIVABLE
    assert not (p.error and p.acquired)
    sent = [offset for b in p.batches for offset in range(b.base_offset, b.last_offset + 1)]
    acquired = [offset for first, last, _ in p.acquired for offset in range(first, last + 1)]
    assert sent == sorted(set(sent))
    assert acquired == sorted(set(acquired) & set(sent))
    assert all(any(first <= b.last_offset and b.base_offset <= last for first, last, _ in p.acquired)
               for b in p.batches)


class Client:
    def __init__(self, q, seed):
        self.q, self.rng, self.held, self.delivered = q, random.Random(seed), {}, 0
        self.places = [*q.places, *q.places, (q.topic_id, 99), (bytes(16), 0)]
        self.session = self.connect()

    def connect(self):
        return share.Session(self.q.broker.connect(), self.q.name, f"member-{self.rng.randrange(2 * THREADS)}",
                             self.rng.choice([1, 2, 2]))

    def acknowledgements(self):
        rng, held, self.held = self.rng, self.held, {}
        out = {place: [(first, last, rng.choices(range(4), k=rng.choice([1, last - first + 1])))
                       for first, last, _ in ranges] for place, ranges in held.items()}
        if rng.random() < 0.2:
            out.setdefault(rng.choice(self.places), []).append(
                (*rng.choices(OFFSETS, k=2), rng.choices(range(-1, 6), k=rng.randrange(3))))
        return out if self.session.epoch else {}

    def send_fetch(self, **fields):
        rng = self.rng
        limits = {name: rng.choice(NUMBERS) for name in ("MinBytes", "MaxBytes", "MaxRecords", "BatchSize")
                  if rng.random() < 0.3}
        self.session.send_fetch(rng.sample(self.places, rng.randrange(4)), self.acknowledgements(),
                                rng.sample(self.places, rng.randrange(2)), ShareAcquireMode=rng.randrange(2),
                                **{"MaxWaitMs": rng.choice([-1, 0, 3])} | limits | fields)

    def step(self):
        rng, choice = self.rng, self.rng.random()
        fields = {"ShareSessionEpoch": rng.choice(NUMBERS)} if rng.random() < 0.1 else {}
        if choice < 0.2:
            wire.produce(self.session.conn, self.q.name, rng.choice(self.q.places)[1], batch_of(rng.randrange(1, 9)))
        elif choice < 0.25:
            self.send_fetch(MaxWaitMs=2**31 - 1)
            self.session.conn.close()
            self.session = self.connect()
        elif choice < 0.4:
            self.session.acknowledge(self.acknowledgements(), IsRenewAck=rng.random() < 0.5, **fields)
        else:
            self.send_fetch(**fields)
            response = self.session.receive()
            if response.error:
                self.session.epoch = 0
            for p in response.partitions.values():
                check_partition(p)
            self.held = {place: p.acquired for place, p in response.partitions.items()}
            self.delivered += len(response.acquired)

    def run(self, requests):
        for _ in range(requests):
            self.step()
        self.session.conn.close()
        return self.delivered


@sizes(short={}, long={"requests": 10000})
def test_random_requests(options):
    with Broker(fluxmq=options.fluxmq, workers=THREADS, properties=PROPERTIES) as node:
        with Queue(node.start(), partitions=3) as q, ThreadPoolExecutor(THREADS) as threads:
            q.produce(1)
            last = q.member()
            last.drain(1)
            assert sum(threads.map(lambda i: Client(q, f"{options.seed} {i}").run(options.requests), range(THREADS)))
            patiently(lambda: node.metric("kafka_server_sharesessioncache_sharesessionscount") == 1, what="one session")

            def is_drained():
                acquired = last.fetch(forget=q.places[1:]).acquired
                assert last.settle(*((first, end, share.ACCEPT) for first, end, _ in acquired)) == 0
                return q.progress()[1] == 0
            patiently(is_drained, what="no lag, although locks last an hour")
        assert node.stop() == 0, node.log_tail()
