"""A round trip of a chosen length between two sockets of one network namespace.

Many kernels lack netem. So a packet to FAR goes into a TUN device, and a thread swaps its two addresses and writes it
back after the delay. A socket that listens on NEAR is thus reached at FAR. Unlike a relay, this leaves TCP's windows
and slow start in force. The path loses no packet, and has no jitter and no limit on its bandwidth.
"""

import fcntl
import os
import select
import struct
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.harness.links import IFF_TUN_WITHOUT_HEADER, TUN, TUNSETIFF

NEAR, FAR, DEVICE = "10.78.0.1", "10.78.0.2", "far0"
# With segmentation offload, the thread carries up to 64 KB at a time, while TCP still counts segments of 1,500 B.
IFF_VNET_HDR, TUNSETOFFLOAD, CHECKSUM_AND_TSO4 = 0x4000, 0x400454D0, 0x3
IP_HEADER = 10  # It follows the struct virtio_net_hdr.
SOURCE, DESTINATION, END = IP_HEADER + 12, IP_HEADER + 16, IP_HEADER + 20


def reflect(device: int, delay_s: float, done: threading.Event) -> None:
    """Swapping the addresses changes no checksum. TCP's windows bound the queue."""
    queue: deque[tuple[float, bytes]] = deque()
    while not done.is_set():
        if select.select([device], [], [], max(0, queue[0][0] - time.monotonic()) if queue else 0.05)[0]:
            packet = os.read(device, 1 << 17)
            if packet[IP_HEADER] >> 4 == 4:
                parts = packet[:SOURCE], packet[DESTINATION:END], packet[SOURCE:DESTINATION], packet[END:]
                queue.append((time.monotonic() + delay_s, b"".join(parts)))
        while queue and queue[0][0] <= time.monotonic():
            os.write(device, queue.popleft()[1])


@contextmanager
def round_trip(ms: float) -> Iterator[None]:
    """The calling thread must be in a network namespace of its own."""
    with TUN.open("r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN_WITHOUT_HEADER | IFF_VNET_HDR))
        fcntl.ioctl(device, TUNSETOFFLOAD, CHECKSUM_AND_TSO4)
        commands = f"addr add {NEAR}/24 dev {DEVICE}\nlink set {DEVICE} txqueuelen 10000 up\n"
        subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
        done = threading.Event()
        thread = threading.Thread(target=reflect, args=(device.fileno(), ms / 2000, done))
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
