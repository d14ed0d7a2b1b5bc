"""A lab that a test controls by its commands, and reaches by single requests."""

import json
import re
import subprocess
from pathlib import Path

from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, txn
from tests.support.harness.wire import kafka as wire


def command(fluxmq, *words, **options):
    return subprocess.run([fluxmq, "lab", *map(str, words)], capture_output=True, text=True, timeout=240, check=False,
                          **options)


def state_of(pid):
    """The kernel's letter, or None if the process has ended."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return None
    return None if state in "ZX" else state


def batch(value=b"v", **options):
    return wire.encode_batch([(value, value, [])], **options)


class Lab:
    """It has the topics a and b, with one partition each."""

    def __init__(self, fluxmq, *words, **options):
        self.fluxmq = fluxmq
        self.process = subprocess.Popen(
            [fluxmq, "lab", "up", "--foreground", "--until-stdin-closes", "--json", "--topic", "a:1", "--topic", "b:1",
             *map(str, words)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options)
        self.facts = json.loads(self.process.stdout.readline())
        self.dir = Path(self.facts["dir"])
        self.nodes = {node["id"]: node for node in self.facts["nodes"]}
        for topic in "ab":
            patiently(lambda topic=topic: self.end(topic) >= 0)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=120)

    def ask(self, *words):
        return command(self.fluxmq, *words, "--dir", self.dir, "--json")

    def fault(self, text):
        done = self.ask("fault", text)
        assert done.returncode == 0, done.stderr

    def report(self):
        return json.loads(self.ask("check").stdout)

    def faults(self):
        return [fault["name"] for fault in self.report()["faults"]]

    def port(self, node):
        return int(self.nodes[node]["address"].split(":")[1])

    def connect(self, node=1, **options):
        return wire.Connection("127.0.0.1", self.port(node), **options)

    def past_relay(self, node):
        config = (self.dir / f"node-{node}/server.properties").read_text()
        return wire.Connection("127.0.0.1", int(re.search(r"LAB://127.0.0.1:(\d+)", config)[1]))

    def log(self, node):
        return Path(self.nodes[node]["log"]).read_text()

    def partition(self, topic="a", at=1):
        with self.past_relay(at) as conn:
            return wire.metadata(conn, [topic]).topics[0].partitions[0]

    def end(self, topic="a", at=1):
        with self.past_relay(self.partition(topic, at).leader) as conn:
            return wire.list_offsets(conn, [(topic, [(0, -1)])])[topic, 0][2]

    def coordinator(self, group, at=1):
        with self.connect(at) as conn:
            return groups.find_coordinator(conn, group)

    def transaction(self, conn):
        """Opens a transaction with one record in topic a. The lab has one node."""
        patiently(lambda: txn.init(conn, "t")[0] == 0)
        producer = txn.init(conn, "t")[1]
        assert txn.add_partitions(conn, producer, [("a", 0)]) == {("a", 0): 0}
        assert txn.produce(conn, producer, ("a", 0), 0, b"v") == 0
        return producer
