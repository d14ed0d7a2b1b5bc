"""A DNS server that can fail. The test must have its own mount and network namespaces."""

import socket
import struct
import subprocess
import threading
from pathlib import Path

TYPE_A = 1
SILENT, SERVFAIL, NXDOMAIN = -1, 2, 3


class NameServer:
    def __init__(self, directory: Path, address: str = "127.0.0.1") -> None:
        self.names: dict[str, list[str]] = {}
        self.failure = 0  # for all names
        self.silent: set[str] = set()
        self.asked: list[str] = []  # a name for each query of type A
        self.resolv_conf = directory / "resolv.conf"
        self.resolv_conf.write_text(f"nameserver {address}\n")
        subprocess.run(["mount", "--bind", self.resolv_conf, "/etc/resolv.conf"], check=True)
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((address, 53))
        threading.Thread(target=self._serve, args=[server], daemon=True).start()

    def _serve(self, server: socket.socket) -> None:
        while True:
            query, client = server.recvfrom(512)
            labels, at = [], 12
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode())
                at += 1 + query[at]
            name, is_type_a = ".".join(labels).lower(), struct.unpack_from(">H", query, at + 1)[0] == TYPE_A
            known = self.names.get(name, [])
            code = SILENT if name in self.silent else self.failure or (0 if known else NXDOMAIN)
            if is_type_a:
                self.asked.append(name)
            if code == SILENT:
                continue
            found = known if is_type_a and code == 0 else []
            header = query[:2] + struct.pack(">5H", 0x8580 | code, 1, len(found), 0, 0)
            answers = [struct.pack(">3HIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(a) for a in found]
            server.sendto(header + query[12:at + 5] + b"".join(answers), client)
