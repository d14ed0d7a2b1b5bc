"""Kernel TLS on three nodes in a QEMU guest, with a kernel that can update keys and with one that cannot."""

import os
import platform
import re
import secrets
import socket
import ssl
import time
import urllib.request
from pathlib import Path

import pytest

from tests.cluster.containers import guest
from tests.cluster.containers.guest import ADDRESS, ROOT_DISK
from tests.cluster.containers.guest_files import MODULES, BootFiles, debian_parts, newest_kernel, put
from tests.cluster.containers.network import HOST
from tests.cluster.security.key_updates import UpdatingClient
from tests.runner import namespaces
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check
from tests.support.harness.provision import run
from tests.support.harness.wait import check_soon, patiently
from tests.support.harness.wire import kafka as wire

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.packages(*guest.PACKAGES, "iproute2", "xz-utils"),
              pytest.mark.skipif(platform.machine() != "x86_64", reason="the guest runs this machine's x86 programs")]
TLS_1_2, TLS_1_3 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
PATIENCE = 300  # The guest is emulated.
NODES, WITHOUT_KERNEL = (1, 2, 3), 3
CLIENT_PORT, BROKER_PORT, CONTROLLER_PORT, METRICS_PORT = 9090, 9190, 9290, 9390  # plus the node's id
BATCHES, BATCH_BYTES = 10, 100000
# The kernel has no module for ChaCha20. Its sockets are small, so that they are often full.
TLS_MODULES = ("tls", "gcm", "ctr", "ghash-generic")
INIT = """#!/bin/busybox sh
/bin/busybox mount -t proc proc /proc
/bin/busybox --install -s /bin
mkdir -p /sys /dev
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
ip link set lo up
ip addr add "$ADDRESS/24" dev eth0
ip link set eth0 up
echo 4096 65536 65536 >/proc/sys/net/ipv4/tcp_wmem
for file in /etc/*.properties; do
    /usr/bin/fluxmq server --config "$file" >"$file.log" 2>&1 &
done
echo booted
exec sh
"""


def properties(node, replication_version):
    return {
        "node.id": node, "process.roles": "broker,controller", "log.dirs": f"/data/{node}", "workers": 1,
        "listeners": f"CLIENT://{ADDRESS}:{CLIENT_PORT + node},BROKER://{ADDRESS}:{BROKER_PORT + node},"
                     f"CONTROLLER://127.0.0.1:{CONTROLLER_PORT + node}",
        "listener.security.protocol.map": "CLIENT:SSL,BROKER:SSL,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "BROKER", "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{n}@127.0.0.1:{CONTROLLER_PORT + n}" for n in NODES),
        "cluster.secret": "a secret of the test's guest", "metrics.listener": f"{ADDRESS}:{METRICS_PORT + node}",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": "/etc/node.pem",
        "ssl.truststore.type": "PEM", "ssl.truststore.location": "/etc/ca.crt",
        "listener.name.broker.ssl.enabled.protocols": replication_version,
        "raft.heartbeat.interval.ms": 1000, "controller.quorum.election.timeout.ms": 10000,
        "broker.heartbeat.interval.ms": 3000, "broker.session.timeout.ms": 120000, "replica.lag.time.max.ms": 120000,
    } | ({"tls.kernel.enable": "false"} if node == WITHOUT_KERNEL else {})


class Machine:
    def __init__(self, fluxmq, directory, parts, can_update):
        self.authority, self.console, self.can_update = Authority(directory), directory / "console.log", can_update
        self.renewed = self.authority.issue("/CN=node", [ADDRESS])
        files = BootFiles(directory, parts, INIT, MODULES + TLS_MODULES)
        files.add_program(Path(fluxmq))
        (files.root / "usr/bin" / Path(fluxmq).name).rename(files.root / "usr/bin/fluxmq")
        put(files.root / "etc/ca.crt", self.authority.certificate)
        put(files.root / "etc/node.pem", self.authority.issue("/CN=node", [ADDRESS]).store)
        put(files.root / "etc/renewed.pem", self.renewed.store)
        for node in NODES:
            lines = properties(node, "TLSv1.3" if can_update else "TLSv1.2").items()
            put(files.root / f"etc/{node}.properties", "".join(f"{key}={value}\n" for key, value in lines))
        run("mkfs.ext4", "-q", "-d", files.root, directory / ROOT_DISK, f"{guest.DISK_GIB}G")
        namespaces.enter(["net"])
        for line in ("tuntap add tap0 mode tap", f"addr add {HOST}/24 dev tap0", "link set tap0 up"):
            run("ip", *line.split())
        Path("/proc/sys/net/ipv4/tcp_rmem").write_text("4096 16384 16384")  # of the new namespace
        self.process = guest.boot(files, [ROOT_DISK], self.console)

    def output(self, text):
        def printed():
            assert self.process.poll() is None, self.console.read_text(errors="replace")
            return text in (whole := self.console.read_text(errors="replace")) and whole
        return patiently(printed, PATIENCE, 0.05, f"the console shows {text}")

    def shell(self, command):
        """The quotes keep the echo of the command from looking like its output."""
        mark = secrets.token_hex(4)
        self.process.stdin.write(f"echo {mark}''-begin; {command}; echo {mark}''-end\n".encode())
        return self.output(f"{mark}-end").partition(f"{mark}-begin")[2]

    def counter(self, name):
        return int(re.search(rf"{name}\s+(\d+)", self.shell("cat /proc/net/tls_stat"))[1])

    def gauge(self, node, listener):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{ADDRESS}:{METRICS_PORT + node}/metrics", timeout=PATIENCE) as response:
            return int(re.search(rf'\nfluxmq_tls_kernel_connections{{listener="{listener}"}} (\d+)',
                                 response.read().decode())[1])

    def client(self, version=None):
        """By default, it has the newest version that the kernel should encrypt."""
        tls = self.authority.client()
        tls.minimum_version = tls.maximum_version = version or (TLS_1_3 if self.can_update else TLS_1_2)
        return tls

    def connect(self, tls, node=1):
        return wire.Connection(ADDRESS, CLIENT_PORT + node, timeout=PATIENCE, tls=tls)


@pytest.fixture(params=["debian_12", "newest"])
def machine(request, fluxmq, tmp_path):
    """Only the release build has OpenSSL 3.5."""
    is_newest = request.param == "newest"
    made = Machine(fluxmq, tmp_path, newest_kernel() if is_newest else debian_parts(),
                   can_update=is_newest and b"OpenSSL 3.5." in Path(fluxmq).read_bytes())
    try:
        made.output("booted")
        yield made
        print(made.shell("uname -r; cat /proc/net/tls_stat; tail -n 20 /etc/*.log"))
    finally:
        made.process.kill()
        made.process.communicate()


def eventually_served(call):
    def served():
        try:
            return call()
        except (OSError, wire.WireError, wire.KafkaError) as error:
            print(repr(error))
            return None
    return patiently(served, PATIENCE, 1)


def values_of(partition):
    return [record[3] for batch in wire.split_batches(partition.records) for record in wire.decode_records(batch)]


def read(conn):
    return values_of(wire.fetch(conn, [("t", [(0, 0)])])[0])


def write(m):
    """Node 1 leads, and acknowledges a record only when both followers have fetched it."""
    def create():
        with m.connect(m.client()) as conn:
            if len(wire.metadata(conn).brokers) == len(NODES):
                wire.create_topics(conn, [wire.Topic("t", configs={"min.insync.replicas": 3}, replicas=[NODES])],
                                   check=False)
            return not wire.fetch(conn, [("t", [(0, 0)])])[0].error

    eventually_served(create)
    values = [os.urandom(BATCH_BYTES) for _ in range(BATCHES)] + [os.urandom(10000)]  # The last fits a TLS record.
    with m.connect(m.client()) as conn:
        for value in values:
            wire.produce(conn, "t", 0, wire.encode_batch([(None, value, ())]))
    return values


def replication(m, values):
    check(m.gauge(1, "BROKER") >= 2, "the kernel encrypts what the leader sends to its followers")
    for node in NODES[1:]:
        with m.connect(m.client(), node) as conn:
            check_soon(lambda: read(conn) == values, f"the follower {node} has the records", PATIENCE, 0.5)
    check_soon(lambda: m.counter("TlsCurrTxSw") == sum(m.gauge(node, "BROKER") for node in NODES),
               "the metric agrees with the kernel", PATIENCE, 0.5)


def clients(m, values):
    chacha = m.client(TLS_1_2)
    chacha.set_ciphers("ECDHE+CHACHA20")
    for what, tls, node, by_kernel in (("TLS 1.2", m.client(TLS_1_2), 1, True),
                                       ("TLS 1.3", m.client(TLS_1_3), 1, m.can_update),
                                       ("a cipher that the kernel lacks", chacha, 1, False),
                                       ("tls.kernel.enable=false", m.client(), WITHOUT_KERNEL, False)):
        patiently(lambda: not any(m.gauge(n, "CLIENT") for n in NODES), PATIENCE, 0.1, "earlier clients have gone")
        before = m.counter("TlsTxSw")
        with m.connect(tls, node) as conn:
            check(read(conn) == values, f"records are read with {what}")
            counts = m.counter("TlsTxSw") - before, m.gauge(node, "CLIENT")
            check(counts == (by_kernel, by_kernel), f"{'the kernel' if by_kernel else 'libssl'} encrypts them", counts)


def cold_read(m, values):
    """Field 3 of a disk's statistics counts the sectors that were read."""
    sectors = "awk '{print \"sectors\", $3}' /sys/block/vda/stat"
    with m.connect(m.client()) as conn:
        before = m.shell(f"sync; echo 1 >/proc/sys/vm/drop_caches; {sectors}")
        check(read(conn) == values, "records are read after the page cache was dropped")
    first, last = (int(re.search(r"sectors (\d+)", text)[1]) for text in (before, m.shell(sectors)))
    check((last - first) * 512 >= BATCHES * BATCH_BYTES // 2, "they came from the disk", last - first)


def key_updates(m, values):
    with m.connect(UpdatingClient()) as conn:
        for asks_node in (False, True, True):
            before = conn.sock.updates_received
            conn.sock.update_key(asks_node)
            check(read(conn) == values and conn.sock.updates_received - before == asks_node,
                  f"records are read after a key update of {'both sides' if asks_node else 'the client'}")
        # The pauses let each response go out alone, until the socket has no room for the next KeyUpdate.
        for _ in range(40):
            conn.sock.update_key(True)
            conn.send(wire.FETCH, 12, wire.fetch_body([("t", [(0, BATCHES)])], version=12))
            time.sleep(0.1)
        while conn.pending:
            conn.receive()
        check(read(conn) == values, "and after key updates that met a full socket")
        if m.can_update:
            counts = m.counter("TlsTxRekeyOk"), m.counter("TlsTxRekeyError")
            check(counts == (conn.sock.updates_received, 0), "the kernel got each new key", counts)


def half_close(m, values):
    """Each client asks for more, so that the last response of some ends where the socket is full."""
    received = {}
    for count in range(2, 16):
        with m.connect(m.client()) as conn:
            for _ in range(count):
                conn.send(wire.FETCH, 12, wire.fetch_body([("t", [(0, BATCHES)])], version=12))
            socket.socket.shutdown(conn.sock, socket.SHUT_WR)  # That of SSLSocket would also stop decrypting.
            time.sleep(0.5)
            answers = []
            while data := conn.sock.recv(16384):
                answers += conn.feed(data)
        received[count] = [values_of(wire.read_fetch(a[3], 12)[2][0]) for a in answers].count(values[BATCHES:])
    check(all(count == whole for count, whole in received.items()),
          "a client that closes its side and reads late gets every response", received)


def reload(m, values):
    def is_renewed():
        with m.connect(m.client()) as conn:
            return int(conn.sock.getpeercert()["serialNumber"], 16) == m.renewed.serial

    with m.connect(m.client()) as old:
        m.shell("mv /etc/renewed.pem /etc/node.pem")
        patiently(is_renewed, PATIENCE, 0.5)
        before = m.counter("TlsTxSw")
        with m.connect(m.client()) as new:
            wire.produce(new, "t", 0, wire.encode_batch([(None, b"renewed", ())]))
            check(read(old) == read(new) == [*values, b"renewed"], "old and new connections work after a reload")
        check(m.counter("TlsTxSw") == before + 1, "the kernel encrypts the new one")


def test_three_nodes(machine):
    values = write(machine)
    for step in (replication, clients, cold_read, key_updates, half_close, reload):
        step(machine, values)
    check(machine.counter("TlsRxSw") == 0, "the kernel has decrypted nothing")
