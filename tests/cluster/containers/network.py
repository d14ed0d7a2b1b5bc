"""What a container engine's network gives: an address for each container, a DNS server and published ports.

It lives in the test's own network namespace. The test is a client in it, and uses the same DNS server.
"""

import contextlib
import selectors
import socket
import subprocess
import threading
import time
from types import SimpleNamespace

from tests.support.harness import netns
from tests.support.harness.name_server import NameServer

HOST = netns.Network.address(netns.CLIENTS)
SERVICE_RANGE = "10.77.0.224/27"  # above the containers' addresses
CONTAINERS_MAX = 213
CACHE_SECONDS = 30  # as CoreDNS with `ttl 30` and `cache 30`


def in_background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


class Network(NameServer):
    """The DNS keeps each answer for `cache_seconds`, also "no such name"."""

    def __init__(self, directory):
        self.cache_seconds, self.answers = CACHE_SECONDS, {}
        self.bridge, self.made = netns.Network(0), 0
        # Otherwise the bridge would take the address of one of its ports, which come and go.
        subprocess.run(["ip", "link", "set", "br0", "address", "02:00:00:00:00:01"], check=True)
        super().__init__(directory, HOST)
        self.resolv_conf.write_text(self.resolver("default"))

    @property
    def names(self):
        return SimpleNamespace(get=self.answer)

    @names.setter
    def names(self, published):
        vars(self)["names"] = published

    def answer(self, name, default):
        now = time.monotonic()
        if name not in self.answers or now >= self.answers[name][0] + self.cache_seconds:
            self.answers[name] = now, vars(self)["names"].get(name, default)
        return self.answers[name][1]

    @staticmethod
    def resolver(namespace):
        """Returns the resolv.conf of a pod."""
        return f"nameserver {HOST}\nsearch {namespace}.svc.cluster.local svc.cluster.local cluster.local\n"

    def close(self):
        subprocess.run(["umount", "--lazy", "/etc/resolv.conf"], check=True)

    def attach(self):
        """Makes a namespace with an address that was never used. Returns its number."""
        assert self.made < CONTAINERS_MAX, "the test has used all addresses for containers"
        self.made += 1
        self.bridge.add(self.made)
        return self.made

    def detach(self, number):
        holder = self.bridge.holders.pop(number)
        holder.kill()
        holder.communicate()


def publish(address, target):
    """Forwards each connection at `address` to target(), or closes it if that returns None."""
    def relay(client):
        with contextlib.suppress(OSError), client:
            if (to := target()) is None:
                return
            with socket.create_connection(to, timeout=10) as server:
                other = {client: server, server: client}
                readable = selectors.PollSelector()  # select() refuses descriptors above 1023.
                for end in other:
                    readable.register(end, selectors.EVENT_READ)
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while data := (end := readable.select()[0][0].fileobj).recv(1 << 16):
                    other[end].sendall(data)

    def accept(listener):
        while True:
            in_background(relay, listener.accept()[0])

    in_background(accept, socket.create_server(address))
