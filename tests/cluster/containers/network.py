"""What a container engine's network gives: an address for each container, a DNS server and published ports.

It lives in the test's own network namespace. The test is a client in it, and uses the same DNS server.
"""

import contextlib
import select
import socket
import struct
import subprocess
import threading

from tests.support.harness import netns

HOST = netns.Network.address(netns.CLIENTS)
SERVICE_RANGE = "10.77.0.224/27"  # above the containers' addresses
TYPE_A, NO_SUCH_NAME = 1, 3


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Network:
    def __init__(self, directory):
        self.bridge, self.made = netns.Network(0), 0
        self.names = {}  # name -> addresses; replace it as a whole
        self.resolv_conf = directory / "resolv.conf"
        self.resolv_conf.write_text(f"nameserver {HOST}\n")
        subprocess.run(["mount", "--bind", self.resolv_conf, "/etc/resolv.conf"], check=True)
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((HOST, 53))
        in_background(self._serve_dns, server)

    def attach(self):
        """Makes a namespace with an address that was never used. Returns its number."""
        self.made += 1
        self.bridge.add(self.made)
        return self.made

    def detach(self, number):
        holder = self.bridge.holders.pop(number)
        holder.kill()
        holder.communicate()

    def _serve_dns(self, server):
        while True:
            query, client = server.recvfrom(512)
            labels, at = [], 12
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode())
                at += 1 + query[at]
            known = self.names.get(".".join(labels).lower(), [])
            found = known if struct.unpack_from(">H", query, at + 1)[0] == TYPE_A else []
            header = query[:2] + struct.pack(">5H", 0x8580 | (0 if known else NO_SUCH_NAME), 1, len(found), 0, 0)
            answers = [struct.pack(">3HIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(a) for a in found]
            server.sendto(header + query[12:at + 5] + b"".join(answers), client)


def publish(address, target):
    """Forwards each connection at `address` to target(), or closes it if that returns None."""
    def relay(client):
        with contextlib.suppress(OSError), client:
            if (to := target()) is None:
                return
            with socket.create_connection(to, timeout=10) as server:
                other = {client: server, server: client}
                for end in other:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while data := (end := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                    other[end].sendall(data)

    def accept(listener):
        while True:
            in_background(relay, listener.accept()[0])

    in_background(accept, socket.create_server(address))
