"""A network in which every packet between two nodes is delayed. The clients reach the nodes without a delay.

Many kernels lack netem, and the thread of harness/links.py is too slow for the replication of a busy disk. So the
packets go through TUN devices and delay_line.c.
"""

import os
import subprocess
from pathlib import Path

from tests.support.harness import netns
from tests.support.harness.links import open_device

DEVICE = "distant0"
# The route with the lowest metric wins. The faults `loss` and `delay` use 0.
CUT_METRIC, DELAY_METRIC = 50, 100


class DistantNetwork(netns.Network):
    """The sandbox ends the delay line with the run."""

    def __init__(self, nodes: int, delay_ms: float, scratch: Path) -> None:
        super().__init__(nodes)
        program = scratch / "delay_line"
        subprocess.run(["cc", "-O2", "-o", program, Path(__file__).with_name("delay_line.c")], check=True)
        devices = {i: self.made_at(i, self.prepare_namespace) for i in self.holders}
        for i in devices:
            self.ip(i, f"link set {DEVICE} mtu 65520 txqueuelen 10000 up",
                    *(f"route add {self.address(k)} dev {DEVICE} src {self.address(i)} metric {DELAY_METRIC}"
                      for k in devices if k != i))
        words = [word for i, fd in devices.items() for word in (self.address(i), str(fd))]
        self.line = subprocess.Popen([str(program), str(round(delay_ms * 1000)), *words], pass_fds=[*devices.values()])
        for fd in devices.values():
            os.close(fd)

    @staticmethod
    def prepare_namespace() -> int:
        """While one direction is cut, packets arrive on another device than the responses would take."""
        fd = open_device(DEVICE)
        for name in ("all", DEVICE):
            Path(f"/proc/sys/net/ipv4/conf/{name}/rp_filter").write_text("0")
        return fd

    def ip(self, i: int, *lines: str) -> None:
        subprocess.run([*self.wrapper(i), "ip", "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True)

    def drop(self, a: int, b: int) -> None:
        """The base class drops what crosses the bridge, so the route must lead there."""
        super().drop(a, b)
        self.ip(a, f"route replace {self.address(b)} dev br0 metric {CUT_METRIC}")

    def heal(self) -> None:
        for a, b in self.cuts:
            self.ip(a, f"route del {self.address(b)} dev br0 metric {CUT_METRIC}")
        super().heal()
