"""Hostile bytes on the controllers' port, beside a load that notices nothing.

What real nodes said to each other while the cluster formed is captured on the wire. For the given
minutes strangers then send the nodes random bytes, frames that are cut short, too long, changed or
of no known type, what was captured (whole, or from its middle on), introductions under another
cluster.secret or with the legacy handshake; and on the clients' port Fetch in the name of a broker, without its token (KINDS).

What must hold: each is refused, with the reason that belongs to it, and told to the log once per
peer and reason; no node ends; the quorum has the same leader, term and last entry as before; the
clients wait no longer than GAP_S. At last both followers stand still while strangers ask for what
comes next in their names, under every broker epoch that there may be: nothing is acknowledged.
"""

import os
import random
import re
import select
import socket
import struct
import subprocess
import threading
import time
from collections import Counter, defaultdict
from time import monotonic as now

import pytest

from tests.runner.options import Option
from tests.support.harness import netns, toolchains
from tests.support.harness.broker import NotReady
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import SECRET, Cluster
from tests.support.harness.load import noted
from tests.support.harness.provision import ROOT
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import peer as peer_wire
from tests.support.harness.wire.peer import HEADER, HELLO, PROOF, REFUSAL, STATE, frame, frames

OPTIONS = {"minutes": Option(5.0, "how long the strangers send"),
           "strangers": Option(16, "connections at a time"),
           "partitions": Option(12, "of each client's topic"),
           "interval": Option(40, "milliseconds between two records of a client in a partition"),
           "seed": Option(1),
           "debug": Option(None, "librdkafka's debug property"),
           "set": Option([], "lines of server.properties", nargs="+", metavar="KEY=VALUE"),
           "plant": Option(None, "falsify one thing; the test must fail",
                           choices=("error", "offset", "replica", "given", "secret"))}
CLIENTS = ("raw", "librdkafka")
TROUBLE = (OSError, NotReady, wire.WireError, wire.KafkaError)
HELLO_MAX = 4096
STRANGER = 7  # the node id that is claimed
QUIET_S, GAP_S = 20.0, 1.0
WAIT_S = 6.0  # for the end of a connection; who says nothing is dropped after 3 s
ETH_P_ALL, SO_RCVBUFFORCE = 3, 33
NOT_THE_LEADER = {6, 75}
REFUSED = "fluxmq_peer_refused_total"


# ---------------------------------------------------------------- what real nodes say


class Capture(threading.Thread):
    """What is dialed to the controllers' ports, from the first byte of each connection on."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.ports = {b.controller_port for b in cluster.nodes.values()}
        self.sockets = []
        for i in cluster.nodes:
            s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
            s.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 16 << 20)
            s.bind(("port%d" % i, 0))
            s.setblocking(False)
            self.sockets.append(s)
        self.parts, self.first, self.over = defaultdict(dict), {}, False
        self.start()

    def run(self):
        while not self.over:
            for s in select.select(self.sockets, [], [], 0.1)[0]:
                self._packet(s.recv(1 << 17))

    def _packet(self, p):
        if len(p) < 54 or p[12:14] != b"\x08\0" or p[23] != 6:
            return
        size, = struct.unpack_from(">H", p, 16)
        tcp = 14 + (p[14] & 15) * 4
        source, target, sequence = struct.unpack_from(">HHI", p, tcp)
        if target not in self.ports:
            return
        way = (p[26:30], source, p[30:34], target)
        if p[tcp + 13] & 2:
            self.first[way] = sequence + 1
        data = p[tcp + (p[tcp + 12] >> 4) * 4:14 + size]
        if data:
            self.parts[way][sequence] = data

    def end(self):
        """-> {the dialed node's address: [what one connection said to it]}, those that got through"""
        self.over = True
        self.join()
        said = defaultdict(list)
        for way, parts in self.parts.items():
            data, at = b"", self.first.get(way)
            while at in parts:
                data += parts[at]
                at = at + len(parts[at]) & 0xFFFFFFFF
            kinds = {k for k, _ in frames(data)}
            if {HELLO, PROOF, STATE} <= kinds:
                said[socket.inet_ntoa(way[2])].append(data)
        for s in self.sockets:
            s.close()
        return said


# ---------------------------------------------------------------- what strangers send


class Strangers:
    def __init__(self, t, captured):
        self.t, self.captured = t, captured
        self.secret = SECRET if t.options.plant == "secret" else "guessed"
        with t.nodes[1].connect() as conn:
            m = wire.metadata(conn)
            self.cluster_id = m.cluster_id
            self.topic_id = next(x.topic_id for x in m.topics if x.name == CLIENTS[0])
        self.sent, self.wrong, self.over = Counter(), [], False

    def random_bytes(self, rng, _):
        data = rng.randbytes(rng.randrange(1, 3000))
        return bytes([data[0] & 0x7F or 1]) + data[1:], "closed"  # neither our magic nor a Kafka client's zero

    def cut_short(self, rng, said):
        return said[:rng.randrange(1, HEADER + 20)], "did not finish the handshake in time"

    def too_long(self, rng, _):
        length = rng.choice([HELLO_MAX + 1, 1 << 20, 0x7FFFFFFF, 0xFFFFFFFF])
        return frame(HELLO, b"x" * 100, length), "frame that is too long"

    def no_type(self, rng, _):
        return frame(rng.choice([0, 4, 6, 17, 99, 65535]), b"x" * 50), "unknown or not yet allowed"

    def changed(self, rng, said):
        at = rng.randrange(HEADER, HEADER + 80)  # in the hello
        return said[:at] + bytes([said[at] ^ 1 << rng.randrange(8)]) + said[at + 1:], "checksum"

    def legacy(self, *_):
        hello = peer_wire.hello(self.cluster_id, STRANGER, os.urandom(16))
        return frame(HELLO, hello), "handshake of an older release"

    def replayed(self, _, said):
        return said, "has another cluster.secret"

    def replayed_elsewhere(self, _, said):
        """To the node that said it."""
        return said, "in use"

    def replayed_middle(self, rng, said):
        after = [f for _, f in frames(said)][1:]
        return b"".join(after[rng.randrange(len(after)):]), "unknown or not yet allowed"

    KINDS = (random_bytes, cut_short, too_long, no_type, changed, replayed, replayed_elsewhere,
             replayed_middle, legacy)

    def answer(self, s):
        """What comes until the end: the reason of a refusal, "closed", or what else there was."""
        data = b""
        try:
            while True:
                more = s.recv(65536)
                if not more:
                    break
                data += more
                if any(k == STATE for k, _ in frames(data)):
                    return "is heard"
        except socket.timeout:
            return "stays open"
        except ConnectionResetError:
            pass  # it had not read all
        reasons = [wire.Reader(f, True, HEADER).string() for k, f in frames(data) if k == REFUSAL]
        return reasons[-1] if reasons else "closed"

    def connect(self, node):
        return socket.create_connection((node.host, node.controller_port), timeout=WAIT_S)

    def send(self, rng):
        kind = rng.choice(self.KINDS)
        node = rng.choice(list(self.t.nodes.values()))
        said = rng.choice(self.captured[node.host])
        data, expected = kind(self, rng, said)
        if kind is Strangers.replayed_elsewhere:
            by = wire.Reader(said, True, HEADER)
            by.i16(), by.string()
            node = self.t.nodes[by.i32()]
        with self.connect(node) as s:
            try:
                s.sendall(data)
            except ConnectionError:
                pass
            self.note(kind.__name__, expected, self.answer(s))

    def other_secret(self, _):
        node = self.t.nodes[1]
        handshake = peer_wire.Dialer(self.secret, self.cluster_id, STRANGER, os.urandom(16))
        with self.connect(node) as s:
            s.sendall(frame(HELLO, handshake.hello))
            data = b""
            while not frames(data):
                more = s.recv(65536)
                if not more:
                    self.note("other_secret", "its hello", "closed")
                    return
                data += more
            s.sendall(frame(PROOF, handshake.proof(frames(data)[0][1][HEADER:])))
            self.note("other_secret", "has another cluster.secret", self.answer(s))

    def posing(self, rng):
        """A Fetch that would acknowledge everything, if it were a follower's."""
        node = rng.choice(list(self.t.nodes.values()))
        with node.connect("replica", timeout=WAIT_S) as conn:
            for f in wire.fetch(conn, [(self.topic_id, [(0, 1 << 40)])], version=15,
                                replica=(rng.choice(list(self.t.nodes)), rng.randrange(200))):
                self.note("posing", "refused", "refused" if f.error in NOT_THE_LEADER else
                          wire.error_name(f.error))

    def note(self, kind, expected, found):
        self.sent[kind] += 1
        if expected not in found:
            self.wrong.append("%s: %s, not %s" % (kind, found, expected))

    def run(self, seed):
        rng = random.Random(seed)
        while not self.over:
            try:
                rng.choice([self.send] * len(self.KINDS) + [self.other_secret, self.posing])(rng)
            except TROUBLE as e:
                self.wrong.append("a stranger: %r" % e)
            time.sleep(0.05)

    def besiege(self, seconds, count):
        threads = [threading.Thread(target=self.run, args=(self.t.options.seed + k,), daemon=True)
                   for k in range(count)]
        for x in threads:
            x.start()
        time.sleep(seconds)
        self.over = True
        for x in threads:
            x.join()


# ---------------------------------------------------------------- what must hold


def quorum(t):
    q = t.ask(wire.describe_quorum)
    return q.leader, q.term, q.high_watermark


def refusals(t):
    """-> {node: how many, by its own count}"""
    return {i: sum(float(x.split()[-1]) for x in t.net.get(i, b.metrics_port, "/metrics").split("\n")
                   if x.startswith(REFUSED)) for i, b in t.nodes.items()}


def told_once(t, since):
    """The log names each peer and reason once."""
    told = Counter()
    for i, text in since.items():
        for host, reason in re.findall(r" (\S+?):\d+: (.*\(\w+ once [^)]*peer\))", text()):
            told[i, host, reason] += 1
    twice = [k for k, n in told.items() if n > 1]
    check(told and not twice, "%d lines of log, none of them twice" % len(told), twice or "none")


def followers_stand_still(t, strangers):
    """Nobody but they may acknowledge for them."""
    topic = CLIENTS[0]
    leader = t.leader(topic)
    followers = [i for i in t.nodes if i != leader]
    end = t.ask(lambda c: wire.list_offsets(c, [(topic, [(0, wire.LATEST)])]), [leader])[topic, 0][2]
    body = wire.produce_body([(topic, [(0, wire.encode_batch([(b"", b"0/unseen/", [])]))])],
                             timeout_ms=1000)
    asked = 0
    with t.nodes[leader].connect() as conn, t.nodes[leader].connect() as other:
        for i in followers:
            t.pause(i)
        conn.send(wire.PRODUCE, 9, body)
        until = now() + 1.2
        for epoch in range(200):
            for i in followers:
                for offset in (end + 1, end + 2):
                    if now() < until:
                        wire.fetch(other, [(strangers.topic_id, [(0, offset)])], version=15,
                                   replica=(i, epoch))
                        asked += 1
        (answer,) = wire.read_produce(conn.receive()[3], 9)
        for i in followers:
            t.resume(i)
    check(answer.error == 7, "followers stand still, %d times somebody asks in their names: nothing "
            "is acknowledged" % asked, wire.error_name(answer.error))


def begin(t, tools):
    """Starts the nodes, and returns a load of each client and a reader of the first."""
    o, loads = t.options, []
    t.start()
    for client in CLIENTS:
        t.create(client, o.partitions, configs={"min.insync.replicas": "2"})
        debug = ["debug=" + o.debug] if o.debug and client != "raw" else []
        loads.append(noted.NotedLoad(tools, client, t, client, o.partitions, o.interval, debug))
        loads[-1].wait_ready()
    return loads, noted.NotedReader(t, CLIENTS[0], o.partitions)


def judge_log(t, load, reader):
    if reader:
        noted.plant(t.options.plant, t, load, reader)
    elif t.options.debug:
        with open(load.log) as log:
            print(log.read())
    check(not load.errors, "%s: the application is told of no error" % load.client, load.errors[:3])
    wrong = noted.check_logs(t, load, reader)
    check(not wrong, "%s: all %d acknowledged records are on every replica, at their offsets, once" % (
        load.client, load.records()), wrong[:5])


def compare_replicas(t):
    codes = [t.stop(i) for i in t.nodes]
    check(codes == [0] * len(codes), "every node stops with exit code 0", codes)
    directories = [b.log_dirs[0] for b in t.nodes.values()]
    done = subprocess.run([t.options.fluxmq, "verify", "--compare", *directories], check=False)
    check(done.returncode == 0, "the replicas' logs are equal below the high watermark")


@pytest.fixture
def tools(tmp_path):
    return noted.Tools(tmp_path, ROOT / "build/release", clients=CLIENTS,
                       librdkafka=toolchains.newest_librdkafka(toolchains.Cache()))


@pytest.fixture
def t(options, tools):
    """Three nodes in networks of their own. `tools` comes first, because it may have to download librdkafka."""
    netns.unshare()
    net = netns.Network(3)
    with Cluster(place=net.place, fluxmq=options.fluxmq, properties=dict(x.split("=", 1) for x in options.set)) as t:
        t.net, t.options = net, options
        yield t
        for i, b in t.nodes.items():
            print("--- node %d\n%s" % (i, b.log_tail(25)))
    net.remove()


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.alone
@pytest.mark.build("release", "raw_producer")
def test_strangers_are_refused_and_disturb_nobody(t, tools, options):
    capture = Capture(t)
    loads, reader = begin(t, tools)
    time.sleep(1)
    captured = capture.end()
    check(len(captured) == 3, "captured: %d connections between nodes" % sum(
        map(len, captured.values())), captured.keys())
    strangers = Strangers(t, captured)
    time.sleep(QUIET_S)
    logs = {i: b.log_mark_here() for i, b in t.nodes.items()}
    before, counted, began = quorum(t), refusals(t), now()
    strangers.besiege(60 * options.minutes, options.strangers)
    ended, after = now(), quorum(t)
    counted = {i: n - counted[i] for i, n in refusals(t).items()}
    say(", ".join("%d %s" % (n, k) for k, n in sorted(strangers.sent.items())))
    check(not strangers.wrong, "%d strangers, each refused as it should be" %
            sum(strangers.sent.values()), Counter(strangers.wrong).most_common(5))
    hostile = sum(strangers.sent.values()) - strangers.sent["posing"]
    check(sum(counted.values()) == hostile, "the nodes count %d refusals" % hostile, counted)
    told_once(t, logs)
    check(before == after, "quorum: the same leader, term and last entry (%d, %d, %d)" % before,
            after)
    check(all(b.ended() is None for b in t.nodes.values()), "no node has ended")
    for client in (*loads, reader):
        client.end()
    for load in loads:
        gaps = load.gap(began - QUIET_S, began)[0], load.gap(began, ended)[0]
        check(gaps[1] < GAP_S, "%s: no partition waits for more than %.0f ms (before: %.0f ms)" % (
            load.client, 1000 * gaps[1], 1000 * gaps[0]))
    t.wait_in_sync(timeout=30)
    judge_log(t, loads[0], reader)
    judge_log(t, loads[1], None)
    followers_stand_still(t, strangers)
    compare_replicas(t)
