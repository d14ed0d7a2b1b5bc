"""Jumps of a node's wall clock, by libfaketime. The timestamp that the node gives to a record proves them."""

import time
from typing import Any

from jepsen.faults.fault import Aim, Fault, Probe, eventually
from jepsen.runner.nodes import replace_text
from tests.support.harness.wire import kafka as wire

# All are far below the default retention, which follows only the wall clock in earlier releases.
JUMPS_S = (20, 90, 1800, 3 * 3600)


def clock_offset_s(connection: Any, topic: str, partition: int) -> float:
    offset = wire.produce(connection, topic, partition, wire.encode_batch([(None, b"?", ())])).base_offset
    (fetched,) = wire.fetch(connection, [(topic, [(partition, offset)])])
    batches = wire.split_batches(fetched.records or b"")
    return float(batches[0].max_timestamp / 1000 - time.time()) if batches else 0


def jump(aim: Aim) -> Fault:
    nodes = aim.nodes
    topic = nodes.create_probe_topic(aim.victims, {"message.timestamp.type": "LogAppendTime",
                                                   "min.insync.replicas": "1"})
    jumps = {i: aim.rng.choice(JUMPS_S) * aim.rng.choice([-1, 1]) for i in aim.victims}
    for i, seconds in jumps.items():
        replace_text(nodes.machines[i].clock_file, f"{seconds:+}\n")
    seen: dict[int, float] = {}

    def shows_jump(i: int) -> bool:
        seen[i] = nodes.ask_once(i, lambda c: clock_offset_s(c, topic, aim.victims.index(i))) or 0
        return abs(seen[i] - jumps[i]) < 10

    in_force = eventually(lambda: all([shows_jump(i) for i in aim.victims]))
    yield Probe(in_force, "records got timestamps that are off by " + ", ".join(f"{s:+.0f} s" for s in seen.values()))
    for i in aim.victims:
        replace_text(nodes.machines[i].clock_file, "+0\n")
