"""Three nodes in networks of their own, under load, and the verdict when the faults are over.

    sandbox.enter()
    with Trial(options) as t:                   # started, with a topic for each client
        t.begin()
        ...faults: t.net, t.kill(), ...; check(ok, "what must hold", detail)...
        t.judge()
    return checks.finish()

The clients (tests/cluster/producers) write idempotently with acks=all to topics of replication
factor 3 and min.insync.replicas 2; one topic is read from every node meanwhile. judge() holds the
logs against what was acknowledged and read (L1 to L5 of tests/support/harness/load/noted.py), and then the
directories of the stopped nodes against each other.

After a failure the directories stay, with what was acknowledged, and are named.
"""

import argparse
import json
import os
import random
import shutil
import subprocess
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
from jepsen.runner import replicas
from tests.support.harness import checks
from tests.support.harness.wire import kafka as wire
from tests.support.harness import netns
from tests.support.harness.broker import BootId, NotReady, help_formatter
from tests.support.harness.checks import check, say  # noqa: F401
from tests.support.harness.cluster import SECRET, Cluster, patiently  # noqa: F401
from tests.support.harness.load.noted import NotedLoad, NotedReader, Tools, check_logs, plant
from tests.support.harness.toolchains import Cache, newest_librdkafka

CLIENTS = ("raw", "librdkafka")
PLANTS = ("error", "offset", "replica", "given")
IN_SYNC_S = 30.0  # after the end of a fault
TROUBLE = (OSError, NotReady, wire.WireError, wire.KafkaError)


def parser(description, plants=()):
    """What every part takes."""
    p = argparse.ArgumentParser(description=description, formatter_class=help_formatter)
    p.add_argument("--fluxmq", default=os.path.join(ROOT, "build", "release", "fluxmq"))
    p.add_argument("--partitions", type=int, default=12, help="of each client's topic")
    p.add_argument("--interval", type=int, default=40, metavar="MS",
                   help="between two records of a client in a partition")
    p.add_argument("--seed", type=int, default=1)
    p.add_argument("--debug", metavar="WHAT", help="librdkafka's debug property; its log is kept after a failure")
    p.add_argument("--set", nargs="+", default=[], metavar="KEY=VALUE", help="in server.properties")
    p.add_argument("--plant", choices=PLANTS + tuple(plants), help="falsify one thing: must fail")
    return p


class Trial(Cluster):
    def __init__(self, options, properties=None):
        self.options = options
        self.net = netns.Network(3)
        self.work = tempfile.TemporaryDirectory(prefix="jepsen-")
        properties = {**(properties or {}), **dict(x.split("=", 1) for x in options.set)}
        super().__init__(place=self.net.place, fluxmq=options.fluxmq, properties=properties)
        build = os.path.dirname(os.path.abspath(options.fluxmq))
        if not os.path.exists(os.path.join(build, "raw_producer")):
            build = os.path.join(ROOT, "build", "release")
        # Before 2.3.0 it counts a batch that timed out as stored, and gives up when the next leader
        # rightly refuses the one behind it (librdkafka's pull request 4438).
        self.tools = Tools(self.work.name, build, clients=CLIENTS, librdkafka=newest_librdkafka(Cache()))
        self.loads, self.reader = [], None

    def own_boot_ids(self):
        """-> {node: BootId}; before the first start"""
        boots = {i: BootId(os.path.join(self.work.name, "boot-%d" % i), random.Random(i))
                 for i in self.nodes}
        for i, b in self.nodes.items():
            b.wrapper = b.wrapper + boots[i].wrapper
        return boots

    def begin(self):
        """The nodes, the topics and the load."""
        self.start()
        for client in CLIENTS:
            self.create(client, self.options.partitions, configs={"min.insync.replicas": "2"})
            said = ["debug=" + self.options.debug] if self.options.debug and client != "raw" else []
            self.loads.append(NotedLoad(self.tools, client, self, client, self.options.partitions,
                                        self.options.interval, said))
        self.reader = NotedReader(self, CLIENTS[0], self.options.partitions)
        for load in self.loads:
            load.wait_ready()

    def in_sync(self, when):
        """And new records in each partition. -> the seconds that it took"""
        began = now()

        def goes_on():
            """new records in every partition"""
            return self.reader.over or self.reader.goes_on(began)
        try:
            self.wait_in_sync(timeout=IN_SYNC_S)
            patiently(goes_on, IN_SYNC_S)
            return now() - began
        except TROUBLE as e:
            out = ["%s-%d: %s" % (*k, v) for k, v in self.partitions().items()
                   if len(v.isr) < len(v.replicas) or v.leader < 0]
            check(False, "%s: every replica is in sync, and every partition served" % when,
                       (e, out[:5]))
            print(subprocess.run([self.options.fluxmq, "status", "--bootstrap", self.bootstrap],
                                 capture_output=True, text=True).stdout)
            return IN_SYNC_S

    def end_load(self):
        """What is unanswered is waited for; then all acknowledgements are known."""
        for load in self.loads:
            load.end()
        self.reader.end()

    def judge(self):
        """After end_load()."""
        self.judge_logs()
        self.compare()

    def judge_logs(self):
        """What the running nodes serve and hold."""
        self.in_sync("at the end")
        for load in self.loads:
            reader = self.reader if load.topic == self.reader.topic else None
            if self.options.plant in PLANTS and (reader or self.options.plant != "given"):
                plant(self.options.plant, self, load, reader)
            check(not load.errors, "%s: the application is told of no error" % load.client,
                       (len(load.errors), load.errors[:3]))
            wrong = check_logs(self, load, reader)
            check(not wrong, "%s: all %d acknowledged records are on every replica, at their "
                       "offsets, once%s" % (load.client, load.records(), reader and (
                           "; %d batches that were read are still there" % len(reader.given)) or ""),
                       (len(wrong), wrong[:5]))

    def compare(self):
        """The directories of the stopped nodes."""
        codes = [self.stop(i) for i in self.nodes]
        check(codes == [0] * len(codes), "every node stops with exit code 0", codes)
        equal, lines = replicas.compare(self.options.fluxmq, self)
        for line in lines[-2:]:
            say(line)
        check(equal, "the replicas' logs are equal below the high watermark",
                   "\n".join(lines[:10]))

    def __exit__(self, kind, error, _):
        if isinstance(error, TROUBLE):
            check(False, "the run", error)
        for load in self.loads:
            load.kill()
        for b in self.nodes.values():
            b.kill()
        if checks.failed:
            self.keep()
        else:
            self.remove()
        self.net.remove()
        self.work.cleanup()
        return isinstance(error, TROUBLE)

    def keep(self):
        for i, b in self.nodes.items():
            print("--- node %d: %s\n%s" % (i, b.dir, b.log_tail(25)))
        path = os.path.join(self.nodes[1].dir, "acknowledged.json")
        for load in self.loads:
            for name in (load.log, load.notes):  # the latter until it has been read
                if os.path.exists(name):
                    shutil.copy(name, self.nodes[1].dir)
        with open(path, "w") as f:
            json.dump({x.topic: {"acks": x.acks, "errors": x.errors} for x in self.loads}, f)
        print("the directories stay; what was acknowledged: %s" % path, flush=True)


def now():
    return time.monotonic()
