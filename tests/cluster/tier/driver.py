"""Calls broker/os/s3_client.h through the program tests/support/s3_driver.c.

A test that uses it has the mark `@pytest.mark.build("asan", "s3_driver")`, and opens it with `with Driver() as d`.
$FLUXMQ_S3_DRIVER names another build of the program.
"""

import json
import os
import signal
import subprocess
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from tests.support.harness.object_store import ACCESS_KEY_ID, BUCKET, REGION, SECRET

ROOT = Path(__file__).resolve().parents[3]


@dataclass
class Result:
    """`status` is the name of an enum s3_status. An entry is a key, whether it is a prefix, a size and a time."""

    status: str
    why: str
    requests: int
    retries: int
    region: str
    skew_ms: int
    object_size: int
    cpu_us: int
    content: bytes | None = field(default=None, repr=False)
    entries: list[tuple[str, bool, int, int]] = field(default_factory=list)
    date_ms: int = 0
    incomplete: bool = False

    @property
    def keys(self) -> list[str]:
        return [entry[0] for entry in self.entries]

    def expect(self, status: str = "OK", why: str = "", requests: int | None = None) -> Self:
        assert self.status == status and why in self.why and requests in (None, self.requests), self
        assert SECRET not in self.why and self.why.isprintable(), self
        return self


class Driver:
    """The calls take `timeout_ms` and `repeat` as options. `clock_offset_ms` shifts the client's wall clock."""

    def __init__(self) -> None:
        program = os.environ.get("FLUXMQ_S3_DRIVER") or ROOT / "build/asan/s3_driver"
        self.process = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.folder = tempfile.TemporaryDirectory()
        self.clock_offset_ms = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind:
            self.process.kill()
        self.process.communicate()
        self.folder.cleanup()
        assert kind or self.process.returncode == 0, "s3_driver failed at its exit, for example with a leak"

    def ask(self, request: dict[str, object]) -> Any:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps(request, default=str).encode() + b"\n")
        self.process.stdin.flush()
        line = self.process.stdout.readline()
        assert line, f"s3_driver ended during {request}"
        return json.loads(line)

    def open(self, endpoint: str, **settings: object) -> Self:
        """Replaces the clients and their credentials. Raises ValueError if the settings are refused."""
        defaults = {"bucket": BUCKET, "region": REGION, "path_style": True, "credentials": "static",
                    "access_key_id": ACCESS_KEY_ID, "secret": SECRET, "backoff_ms": 1, "stall_ms": 600_000}
        if why := self.ask({"op": "open", "endpoint": endpoint} | defaults | settings):
            raise ValueError(why)
        return self

    def in_threads(self, threads: int, op: str, key: str, content: bytes | None = None,
                   **options: object) -> list[Result]:
        """Makes the same call with several clients at once. They share their credentials."""
        source, target = Path(self.folder.name, "from"), Path(self.folder.name, "to")
        target.unlink(missing_ok=True)
        if content is not None:
            source.write_bytes(content)
            options["from"] = source
        results = self.ask({"op": op, "key": key, "to": target, "threads": threads, "timeout_ms": 600_000,
                            "clock_offset_ms": self.clock_offset_ms} | options)
        return [Result(**result, content=target.read_bytes() if target.exists() else None) for result in results]

    def put(self, key: str, content: bytes, **options: Any) -> Result:
        return self.in_threads(1, "put", key, content, **options)[0]

    def create(self, key: str, content: bytes, **options: Any) -> Result:
        return self.in_threads(1, "create", key, content, **options)[0]

    def get(self, key: str, size_max: int = 64 << 20, **options: Any) -> Result:
        return self.in_threads(1, "get", key, size=size_max, **options)[0]

    def get_range(self, key: str, offset: int, size: int, **options: Any) -> Result:
        return self.in_threads(1, "range", key, offset=offset, size=size, **options)[0]

    def delete(self, key: str, **options: Any) -> Result:
        return self.in_threads(1, "delete", key, **options)[0]

    def list_keys(self, prefix: str, entries_max: int = 100_000, **options: Any) -> Result:
        """The options are `delimiter`, `page_size` and `may_be_incomplete`."""
        return self.in_threads(1, "list", prefix, entries_max=entries_max, **options)[0]

    def cancel(self) -> None:
        """Another thread may call this while a call runs."""
        self.process.send_signal(signal.SIGUSR1)
