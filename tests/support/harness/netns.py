"""A machine for each node, as far as the network can tell: namespaces on a bridge of their own.

    netns.unshare()                     # the script itself moves into a new namespace (root)
    net = netns.Network(3)
    c = Cluster(fluxmq=..., place=net.place)
    net.cut(1, 2); net.cut(1, netns.CLIENTS, both=False); ...; net.heal()

The bridge lies in the script's own namespace, whose clients are node 0. Nothing touches the
machine's own network, and all of it is gone with the last process in it.

A cut is silent: frames go to a hardware address that nobody has, so neither side is told anything.
"""

import concurrent.futures
import ctypes
import os
import socket
import subprocess
import threading

CLIENTS = 0
CLONE_NEWNET = 0x40000000
NOWHERE = "02:00:00:00:00:fe"


def unshare():
    """Moves the calling thread, and whatever it starts from now on, into a new network namespace."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "unshare")


def _run(*words):
    subprocess.run(words, check=True)


class Network:
    def __init__(self, nodes):
        self.holders, self.cuts = {}, set()
        _run("ip", "link", "set", "lo", "up")
        _run("ip", "link", "add", "br0", "type", "bridge")
        _run("ip", "addr", "add", self.address(CLIENTS) + "/24", "dev", "br0")
        _run("ip", "link", "set", "br0", "up")
        for i in range(1, nodes + 1):
            self.add(i)

    def add(self, i):
        """A namespace, which lives as long as the process that holds it."""
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"],
                                  stdout=subprocess.PIPE)
        holder.stdout.readline()
        self.holders[i] = holder
        port = "port%d" % i
        _run("ip", "link", "add", port, "type", "veth", "peer", "name", "br0", "netns",
             str(holder.pid))
        _run("ip", "link", "set", port, "master", "br0", "up")
        inside = self.wrapper(i)
        _run(*inside, "ip", "link", "set", "lo", "up")
        _run(*inside, "ip", "addr", "add", self.address(i) + "/24", "dev", "br0")
        _run(*inside, "ip", "link", "set", "br0", "up")

    def remove(self):
        for holder in self.holders.values():
            holder.kill()
            holder.wait()

    @staticmethod
    def address(i):
        return "10.77.0.%d" % (10 + i)

    def wrapper(self, i):
        """Command words that run what follows on node i."""
        if i == CLIENTS:
            return []
        return ["nsenter", "--net=/proc/%d/ns/net" % self.holders[i].pid]

    def place(self, i):
        """For Cluster(place=)."""
        return {"host": self.address(i), "wrapper": self.wrapper(i)}

    # ---------------------------------------------------------------- faults

    def drop(self, a, b):
        """What a sends to b is lost."""
        _run(*self.wrapper(a), "ip", "neigh", "replace", self.address(b), "lladdr", NOWHERE, "dev",
             "br0", "nud", "permanent")
        self.cuts.add((a, b))

    def cut(self, a, b):
        self.drop(a, b)
        self.drop(b, a)

    def isolate(self, i, but=()):
        """From everybody, clients included, but those named."""
        for k in [CLIENTS, *self.holders]:
            if k != i and k not in but:
                self.cut(i, k)

    def heal(self):
        for a, b in self.cuts:
            _run(*self.wrapper(a), "ip", "neigh", "del", self.address(b), "dev", "br0")
        self.cuts.clear()

    # ---------------------------------------------------------------- probes

    def socket_at(self, i, kind=socket.SOCK_DGRAM):
        """A socket of node i."""
        return self.made_at(i, lambda: socket.socket(socket.AF_INET, kind))

    def made_at(self, i, what):
        """Returns what(), which a thread of its own calls in the namespace of node i."""
        made = []

        def make():
            if i != CLIENTS:
                with open("/proc/%d/ns/net" % self.holders[i].pid) as f:
                    if ctypes.CDLL(None, use_errno=True).setns(f.fileno(), CLONE_NEWNET):
                        raise OSError(ctypes.get_errno(), "setns")
            made.append(what())

        thread = threading.Thread(target=make)
        thread.start()
        thread.join()
        return made[0]

    def reaches(self, a, b, timeout=0.3):
        """Does a datagram of a's arrive at b?"""
        with self.socket_at(b) as there, self.socket_at(a) as here:
            there.bind((self.address(b), 0))
            there.settimeout(timeout)
            here.sendto(b"?", there.getsockname())
            try:
                return there.recv(1) == b"?"
            except socket.timeout:
                return False

    def prove(self):
        """Each cut is one, and nothing else is; all asked at once. -> [what is not as it should be]"""
        ids = [CLIENTS, *self.holders]
        pairs = [(a, b) for a in ids for b in ids if a != b]

        def arrives(pair):
            """What is lost though nothing is cut may be so by a full machine: once more."""
            return self.reaches(*pair) or (pair not in self.cuts and self.reaches(*pair, timeout=2))

        with concurrent.futures.ThreadPoolExecutor(len(pairs)) as pool:
            return ["%d -> %d %s" % (*pair, "gets through" if pair in self.cuts else "is lost")
                    for pair, got in zip(pairs, pool.map(arrives, pairs))
                    if got == (pair in self.cuts)]

    def get(self, i, port, path):
        """What node i's own HTTP server says on its loopback."""
        with self.socket_at(i, socket.SOCK_STREAM) as s:
            s.settimeout(10)
            s.connect(("127.0.0.1", port))
            s.sendall(b"GET %s HTTP/1.0\r\n\r\n" % path.encode())
            return b"".join(iter(lambda: s.recv(65536), b"")).partition(b"\r\n\r\n")[2].decode()
