"""Packet loss and delay on the links of a netns.Network.

Many kernels lack netem. So the affected links are routed through TUN devices, and a thread carries the packets
from one device to another. The helpers for `fluxmq link` are in cluster_links.py.
"""

import contextlib
import fcntl
import heapq
import os
import random
import select
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Link = tuple[int, int]  # from one node to another

TUN = Path("/dev/net/tun")
TUNSETIFF, IFF_TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
QUEUE_MAX = 10_000  # packets; more are dropped, as by a router


@dataclass(frozen=True)
class Shape:
    """What happens to the packets of a link, in one direction."""

    loss: float = 0  # the share that is dropped
    delay_s: float = 0
    jitter_s: float = 0  # up to this much more delay, which also reorders packets


def open_device(name: str = "slow0") -> int:
    """The device and its routes disappear when the descriptor is closed."""
    fd = os.open(TUN, os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN_WITHOUT_HEADER))
    return fd


def carry(devices: dict[bytes, int], shapes: dict[bytes, Shape], rng: random.Random, over: threading.Event) -> None:
    """`devices` is keyed by IPv4 address, and `shapes` by the source and destination addresses together."""
    queue: list[tuple[float, bytes]] = []
    poll = select.poll()
    for fd in devices.values():
        poll.register(fd, select.POLLIN)
    while not over.is_set():
        for fd, _ in poll.poll(max(0, 1000 * (queue[0][0] - time.monotonic())) if queue else 50):
            packet = os.read(fd, 65536)
            shape = shapes.get(packet[12:20]) if packet[0] >> 4 == 4 else None
            if shape and rng.random() >= shape.loss and len(queue) < QUEUE_MAX:
                heapq.heappush(queue, (time.monotonic() + shape.delay_s + rng.uniform(0, shape.jitter_s), packet))
        while queue and queue[0][0] <= time.monotonic():
            packet = heapq.heappop(queue)[1]
            os.write(devices[packet[16:20]], packet)


@contextlib.contextmanager
def shaped(net: Any, shapes: Mapping[Link, Shape], rng: random.Random) -> Iterator[None]:
    """Shapes these links of a netns.Network."""
    addresses = {i: socket.inet_aton(net.address(i)) for link in shapes for i in link}
    devices = {address: net.made_at(i, open_device) for i, address in addresses.items()}
    over = threading.Event()
    thread = threading.Thread(target=carry, daemon=True, args=(
        devices, {addresses[a] + addresses[b]: shape for (a, b), shape in shapes.items()}, rng, over))

    def ip(i: int, lines: list[str]) -> None:
        subprocess.run([*net.wrapper(i), "ip", "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True)

    for i in addresses:
        ip(i, ["link set slow0 up"])
    thread.start()
    try:
        for i in addresses:
            ip(i, [f"route add {net.address(b)} dev slow0 src {net.address(i)}" for a, b in shapes if a == i])
        yield
    finally:
        over.set()
        thread.join()
        for fd in devices.values():
            os.close(fd)


def send_probes(net: Any, a: int, b: int, count: int, wait_s: float) -> tuple[int, float]:
    """Returns how many datagrams arrived, and the seconds that the first one took."""
    arrived, first_s = 0, 0.0
    with net.socket_at(b) as there, net.socket_at(a) as here, contextlib.suppress(TimeoutError):
        there.bind((net.address(b), 0))
        there.settimeout(5)
        began = time.monotonic()
        for _ in range(count):
            here.sendto(b"?", there.getsockname())
        while arrived < count and there.recv(1):
            arrived, first_s = arrived + 1, first_s or time.monotonic() - began
            there.settimeout(wait_s)
    return arrived, first_s
