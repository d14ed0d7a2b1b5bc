"""The clients: producers, consumers, and an application that reads one topic and writes another.

They run in the operator's thread, between its steps and while it waits for a command. So the model knows of every
write and commit before a check looks at the sites.
"""

import itertools
import random
import time
from collections.abc import Callable
from typing import Any

from tests.cluster.links.random_operator.model import APPLICATION, INPUT, OUTPUT, Model, Write
from tests.cluster.links.random_operator.sites import GROUPS, QUEUE, Place, Site, raise_error
from tests.support.harness.wait import eventually
from tests.support.harness.wire import groups, share, txn
from tests.support.harness.wire import kafka as wire

POLICY_VIOLATION = 44
ASK_AGAIN = {3, 5, 6, 7, 14, 15, 16, 19, 20, 51}  # another node is in charge, or this one is not ready
TRANSACTION_TIMEOUT_MS = 900_000
JOB_WAIT_S = 2


def outcome(site: Site, request: Callable[[Any], int]) -> int:
    """Repeats the request as a client would, and returns its final error code."""
    def attempt(conn: Any) -> int:
        if (code := request(conn)) in ASK_AGAIN:
            raise_error(code, "a client's request")
        return code
    return site.ask(attempt)


class Load:
    def __init__(self, model: Model, uses_transactions: bool) -> None:
        self.model, self.uses_transactions = model, uses_transactions
        self.serials = itertools.count(1)
        self.hanging: dict[Site, txn.Producer] = {}

    def write(self, site: Site, place: Place, suffixes: list[str], producer: txn.Producer | None = None) -> bool:
        """Writes one batch. It returns False if a link refuses it."""
        def send(conn: Any) -> int:
            values = [f"{site.name}{next(self.serials)}{suffix}" for suffix in suffixes]
            records = [(None, value.encode(), ()) for value in values]
            if producer:
                code = txn.produce_batch(conn, producer, place, wire.encode_batch(
                    records, producer_id=producer.id, epoch=producer.epoch, sequence=0, attributes=txn.TRANSACTIONAL))
            else:
                code = wire.produce(conn, *place, wire.encode_batch(records), check=False).error
            if not code:
                self.model.writes |= dict.fromkeys(values, Write(site, time.time()))
            return int(code)

        code = outcome(site, lambda conn: txn.add_partitions(conn, producer, [place])[place]) if producer else 0
        if (code := code or outcome(site, send)) != POLICY_VIOLATION:
            raise_error(code, f"a write to {place} in {site.name}")
        return not code

    def produce(self, site: Site, topic: str, rng: random.Random) -> bool:
        return self.write(site, (topic, rng.randrange(len(site.view.topics[topic].logs))), [""] * rng.randint(1, 3))

    def commit(self, site: Site, group: str, place: Place, offset: int) -> None:
        raise_error(outcome(site, lambda conn: groups.commit(conn, group, {place: offset})[place]), "OffsetCommit")
        self.model.facts[site].own_offsets.add((group, place))

    def poll(self, site: Site, group: str, place: Place, count: int) -> tuple[list[str], int]:
        """Returns the group's next records in the last view, and the offset after them."""
        log = site.view.topics[place[0]].logs[place[1]]
        position = site.view.offsets[group].get(place, 0)
        offsets = [at for at in log.committed if position <= at < log.stable_end][:count]
        values = [log.committed[at] for at in offsets]
        self.model.read[group].update(values)
        return values, offsets[-1] + 1 if offsets else position

    def take_jobs(self, site: Site, topic: str, count: int) -> bool:
        """A member joins the share group, accepts the records of one poll, and leaves."""
        starts, logs = site.view.offsets[QUEUE], site.view.topics[topic].logs
        if not site.has_queues or all(max(log.committed, default=-1) < starts.get((topic, p), 0)
                                      for p, log in enumerate(logs)):
            return False
        with share.Consumer(site.cluster, QUEUE, topic) as member:
            jobs = eventually(lambda: member.poll(MaxRecords=count, ShareAcquireMode=1), JOB_WAIT_S) or []
            self.model.read[QUEUE].update(job.value.decode() for job in jobs)
            member.acknowledge(jobs)
        self.model.facts[site].own_offsets.update((QUEUE, (topic, job.partition)) for job in jobs)
        return bool(jobs)

    def consume(self, site: Site, group: str, place: Place, count: int) -> bool:
        if group == QUEUE:
            return self.take_jobs(site, place[0], count)
        values, offset = self.poll(site, group, place, count)
        if values:
            self.commit(site, group, place, offset)
        return bool(values)

    def process(self, site: Site, rng: random.Random) -> None:
        source, sink = ((name, rng.randrange(len(site.view.topics[name].logs))) for name in (INPUT, OUTPUT))
        values, offset = self.poll(site, APPLICATION, source, rng.randint(1, 4))
        if not values:
            return
        producer = self.begin(site, APPLICATION) if self.uses_transactions else None
        is_written = self.write(site, sink, [f"<{value}" for value in values], producer)
        if is_written and producer:
            code = outcome(site, lambda conn: txn.add_offsets(conn, producer, APPLICATION)) or outcome(
                site, lambda conn: txn.commit_offsets(conn, producer, APPLICATION, {source: offset})[source])
            self.end(site, producer, commit=not code and rng.random() < 0.9)
        elif is_written:
            self.commit(site, APPLICATION, source, offset)

    @staticmethod
    def begin(site: Site, name: str) -> txn.Producer:
        def init(conn: Any) -> txn.Producer:
            code, producer = txn.init(conn, name, TRANSACTION_TIMEOUT_MS)
            raise_error(code, "InitProducerId")
            return txn.Producer(*producer)
        return site.ask(init)

    def end(self, site: Site, producer: txn.Producer, commit: bool) -> None:
        """Returns when the markers are written, because the next epoch begins only then."""
        outcome(site, lambda conn: txn.end(conn, producer, commit)[0])
        self.begin(site, producer.name)

    def run(self, site: Site, rng: random.Random) -> None:
        """Lets each client make one move on the site's writable topics."""
        writable = site.view.writable
        if {INPUT, OUTPUT} <= set(writable):
            self.process(site, rng)
        for name in writable:
            if name == INPUT or (name != OUTPUT and rng.random() < 0.5):
                self.produce(site, name, rng)
            if rng.random() < 0.55:
                place = name, rng.randrange(len(site.view.topics[name].logs))
                self.consume(site, rng.choice([*GROUPS[1:], QUEUE]), place, rng.randint(1, 8))
