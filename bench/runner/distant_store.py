"""SeaweedFS behind a relay that delays each request, and plain parallel GETs from it.

The store stands for a service on other machines, so it gets the processor only when the broker leaves it.
"""

import fcntl
import hashlib
import os
import shutil
import socket
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

from bench.runner.clients import Failed
from tests.cluster.tier.mock_store import signature_of
from tests.cluster.tier.scripted_server import Request
from tests.support.harness.object_store import ACCESS_KEY_ID, BUCKET, REGION, SECRET, ObjectStore

RANGE_BYTES, PIPE_BYTES = 4 << 20, 1 << 20


def run_when_idle(thread: int = 0) -> None:
    """With only a nice value, the thread would finish its time slice while a request waits."""
    os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))


def lower_priority(pid: int) -> None:
    """On Linux, each thread has its own priority, and new threads inherit it."""
    for thread in os.listdir(f"/proc/{pid}/task"):
        with suppress(ProcessLookupError):
            run_when_idle(int(thread))


class Relay:
    """A request begins with the first bytes that a client sends after it has got some, or after it has connected."""

    def __init__(self, port: int, delay_s: float) -> None:
        self.target, self.delay_s = port, delay_s
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        self.port: int = self.listener.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self) -> None:
        run_when_idle()
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self.listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as store:
            is_answered = threading.Event()
            is_answered.set()
            responses = threading.Thread(target=self._pump, args=(store, client, is_answered, False), daemon=True)
            responses.start()
            self._pump(client, store, is_answered, True)
            responses.join()

    def _pump(self, source: socket.socket, sink: socket.socket, is_answered: threading.Event, delays: bool) -> None:
        """The bytes go through a pipe, so they are not copied."""
        outlet, inlet = os.pipe()
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
            while left := os.splice(source.fileno(), inlet, PIPE_BYTES):
                if not delays:
                    is_answered.set()
                elif is_answered.is_set():
                    is_answered.clear()
                    time.sleep(self.delay_s)
                while left:
                    left -= os.splice(outlet, sink.fileno(), left)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        os.close(outlet)
        os.close(inlet)


@contextmanager
def distant_store(directory: Path, delay_ms: float) -> Iterator[Relay]:
    with ObjectStore(directory) as store, closing(Relay(store.ports["s3.port"], delay_ms / 1000)) as relay:
        assert store.process
        lower_priority(store.process.pid)
        yield relay
    shutil.rmtree(directory)


def get(connection: HTTPConnection, target: str, more: dict[str, str] | None = None) -> bytes:
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": f"{connection.host}:{connection.port}", "x-amz-content-sha256": hashlib.sha256().hexdigest(),
               "x-amz-date": now}
    scope, names = f"{now[:8]}/{REGION}/s3/aws4_request", ";".join(headers)
    signature = signature_of(Request("GET", target, headers, b"", connection.sock), SECRET, scope, names)
    credential = f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY_ID}/{scope}, SignedHeaders={names}, Signature={signature}"
    connection.request("GET", target, headers=headers | {"authorization": credential} | (more or {}))
    response = connection.getresponse()
    body = response.read()
    if response.status not in (200, 206):
        raise Failed(f"the store responded to GET {target} with {response.status}: {body[:200]!r}")
    return body


def data_objects(relay: Relay) -> dict[str, int]:
    """The sizes of the bucket's data objects, by their keys."""
    sizes: dict[str, int] = {}
    token = ""
    with closing(HTTPConnection("127.0.0.1", relay.port, timeout=60)) as connection:
        while True:
            page = ElementTree.fromstring(get(connection, f"/{BUCKET}?list-type=2{token}"))
            sizes |= {entry.findtext("{*}Key", ""): int(entry.findtext("{*}Size", ""))
                      for entry in page.iterfind("{*}Contents")}
            if page.findtext("{*}IsTruncated") != "true":
                return {key: size for key, size in sizes.items() if key.endswith(".data")}
            token = "&continuation-token=" + quote(page.findtext("{*}NextContinuationToken", ""), safe="")


def plain_gets(relay: Relay, objects: dict[str, int], threads: int) -> float:
    """Reads the objects in ranges of 4 MiB, and checks only their sizes. Returns MB/s."""
    def read(share: Sequence[tuple[str, int]]) -> int:
        with closing(HTTPConnection("127.0.0.1", relay.port, timeout=60)) as connection:
            return sum(len(get(connection, f"/{BUCKET}/{key}", {"range": f"bytes={at}-{at + RANGE_BYTES - 1}"}))
                       for key, at in share)

    ranges = [(key, at) for key, size in objects.items() for at in range(0, size, RANGE_BYTES)]
    began = time.monotonic()
    with ThreadPoolExecutor(threads) as pool:
        total = sum(pool.map(read, [ranges[first::threads] for first in range(threads)]))
    if total != sum(objects.values()):
        raise Failed(f"plain GETs read {total} of {sum(objects.values())} bytes")
    return total / 1e6 / (time.monotonic() - began)
