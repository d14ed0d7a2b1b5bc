"""What a party without cluster.secret learns on the controller port, and mixed releases.

    callers    a caller gets no incarnation and no proof, whichever handshake and name it uses
    guesses    an independent implementation of the handshake gets in with the right secret only
    listeners  a program at a stopped voter's address gets no incarnation and no proof
    short      a short secret gets a warning
    upgrade    three voters and an observer go to this binary and back, one at a time
"""

import os
import socket

import pytest

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import peer
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.cluster import SECRET, Cluster

TOPIC = "orders"


def identity(c, node):
    """-> (cluster id, node id, directory id), all of which a client can find out."""
    with open(os.path.join(c.nodes[node].log_dirs[0], "meta.properties")) as f:
        found = dict(line.strip().split("=", 1) for line in f if "=" in line)
    return found["cluster.id"], node, peer.parse_uuid(found["directory.id"])


def call(node, hello):
    """Sends a hello and a wrong proof. -> the frames that the node sent before it hung up"""
    with socket.create_connection((node.host, node.controller_port), timeout=30) as s:
        s.sendall(peer.frame(peer.HELLO, hello) + peer.frame(peer.PROOF, peer.proof(bytes(32))))
        return peer.read_frames(s)


def holds_incarnation(frames):
    return any(kind == peer.HELLO and peer.incarnation(body) != bytes(16) for kind, body in frames)


def check_nothing_learned(frames, what):
    kinds = [kind for kind, _ in frames]
    check(kinds[-1:] == [peer.REFUSAL] and peer.PROOF not in kinds and not holds_incarnation(frames),
          what + " is refused without an incarnation or a proof", frames)


def part_callers(c, node, names):
    for name, who in names.items():
        check_nothing_learned(call(c.nodes[node], peer.hello(*who)), "a legacy hello as " + name)
    frames = call(c.nodes[node], peer.hello("", 99, os.urandom(16), share=peer.GENERATOR))
    check(frames[0][0] == peer.HELLO, "a current hello is answered", frames)
    check_nothing_learned(frames, "a current hello with a wrong proof")


def part_guesses(node):
    for secret, expected in ((SECRET, peer.PROOF), (SECRET + "x", peer.REFUSAL)):
        dialer = peer.Dialer(secret, "", 99, os.urandom(16))
        with socket.create_connection((node.host, node.controller_port), timeout=30) as s:
            s.sendall(peer.frame(peer.HELLO, dialer.hello))
            s.sendall(peer.frame(peer.PROOF, dialer.proof(peer.read_frame(s)[1])))
            check(peer.read_frame(s)[0] == expected,
                  "the right secret is accepted" if secret == SECRET else "a wrong one is refused")


def part_listeners(c, who):
    """The running nodes keep dialing the stopped voter, and reach this test."""
    stopped = c.nodes[who[1]]
    with socket.create_server((stopped.host, stopped.controller_port)) as listener:
        listener.settimeout(30)
        for attempt in range(4):
            with listener.accept()[0] as s:
                s.settimeout(30)
                s.sendall(peer.frame(peer.HELLO, peer.hello(*who)) +
                          peer.frame(peer.PROOF, peer.proof(bytes(32))))
                check_nothing_learned(peer.read_frames(s), "legacy listener %d" % attempt)


@pytest.mark.light
def test_short_secret(fluxmq):
    for secret, warns in (("short", True), (os.urandom(24).hex(), False)):
        with Broker(fluxmq=fluxmq, properties={"cluster.secret": secret}) as b:
            b.start()
            check(("cluster.secret is too short" in b.log_since_start()) == warns,
                  "a secret of %d characters: %s" % (len(secret), "warning" if warns else "none"))


@pytest.mark.light
def test_handshake(fluxmq):
    with Cluster(fluxmq=fluxmq, workers=1) as c:
        c.add(4)
        c.start()
        names = {"an unknown node": ("", 99, os.urandom(16)), "a running voter": identity(c, 2),
                 "a running observer": identity(c, 4)}
        part_callers(c, 1, names)
        part_guesses(c.nodes[1])
        c.stop(3)
        c.stop(4)
        part_callers(c, 1, {"a stopped voter": identity(c, 3), "a stopped observer": identity(c, 4)})
        part_listeners(c, identity(c, 3))


def replace(c, node, binary, written):
    """Restarts one node on that binary. A write then needs every replica's follower token."""
    c.stop(node)
    c.nodes[node].binary = binary
    c.start([node])
    c.wait_in_sync()
    for p in range(4):
        offset = c.ask(lambda conn, p=p: wire.produce(conn, TOPIC, p, wire.encode_batch(
            [(b"", b"value", ())])).base_offset)
        written[p].append(offset)


@pytest.mark.slow
@pytest.mark.old_release(6)
def test_upgrade(fluxmq, old_fluxmq):
    with Cluster(fluxmq=old_fluxmq, workers=1) as c:
        c.add(4)
        c.start()
        c.create(TOPIC, replicas=[[1 + (p + k) % 4 for k in range(4)] for p in range(4)])
        written = [[] for _ in range(4)]
        for node in (1, 2, 3):
            replace(c, node, fluxmq, written)
        replace(c, 4, old_fluxmq, written)
        part_callers(c, 1, {"an unknown node": ("", 99, os.urandom(16)),
                            "an upgraded voter": identity(c, 2),
                            "a running old observer": identity(c, 4)})
        c.stop(4)
        frames = call(c.nodes[1], peer.hello(*identity(c, 4)))
        check(not holds_incarnation(frames), "a stopped old observer's name gets no incarnation")
        replace(c, 4, fluxmq, written)
        for node in (4, 2, 1, 3):
            replace(c, node, old_fluxmq, written)
        check(all(offsets == list(range(9)) for offsets in written),
              "every write of the upgrade and the way back is there once", written)
