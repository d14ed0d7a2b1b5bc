"""SeaweedFS as an S3 store with one bucket, on loopback.

    with ObjectStore(directory) as store:
        ...  # store.url, BUCKET, ACCESS_KEY_ID and SECRET

The first use installs it from conda-forge into the cache, which needs micromamba. $FLUXMQ_WEED names a `weed` program
that was installed in another way.

SeaweedFS differs from S3 in three ways. It sorts the names in each folder, so it lists "x/1" before "x.data", which the
client refuses. It lists an emptied folder as a prefix for a while. It answers a GET of a folder's name with success.
"""

import json
import os
import ssl
import subprocess
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Self

from tests.support.harness import provision
from tests.support.harness.broker import free_ports
from tests.support.harness.certificates import Identity
from tests.support.harness.wait import patiently

PACKAGE = "seaweedfs=4.18"
BUCKET, REGION = "tier", "us-east-1"
ACCESS_KEY_ID, SECRET = "TESTKEY", "0nly/f0r+t3sts"
SERVERS = ("master", "volume", "filer", "s3")
START_SECONDS_MAX = 300
IS_FOLDER = 1 << 31  # The bit of a file mode in Go.


def program() -> str:
    return os.environ.get("FLUXMQ_WEED") or str(provision.conda("seaweedfs", PACKAGE) / "weed")


class ObjectStore:
    """With an identity, it serves HTTPS. Its data and its log are in `directory`."""

    def __init__(self, directory: Path, identity: Identity | None = None) -> None:
        self.directory, self.identity = directory, identity
        names = [f"{server}.port{kind}" for server in SERVERS for kind in ("", ".grpc")]
        self.ports: dict[str, int] = dict(zip(names, free_ports(len(names)), strict=True))
        self.url = f"http{'s' if identity else ''}://127.0.0.1:{self.ports['s3.port']}"
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self.directory.mkdir(parents=True, exist_ok=True)
        user = {"name": "test", "credentials": [{"accessKey": ACCESS_KEY_ID, "secretKey": SECRET}],
                "actions": ["Admin", "Read", "Write", "List"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [user]}))
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self) -> None:
        options: dict[str, object] = {
            "ip": "127.0.0.1", "ip.bind": "127.0.0.1", "master.telemetry": "false", "s3.port.iceberg": 0,
            "dir": ".", "s3.config": "s3.json", "filer.localSocket": "filer.sock", "s3.localSocket": "s3.sock",
            "master.volumeSizeLimitMB": 1024, "volume.max": 64, "volume.minFreeSpace": "100MiB", **self.ports}
        if self.identity:
            options |= {"s3.key.file": self.identity.key, "s3.cert.file": self.identity.certificate}
        command = [program(), "server", "-s3", *(f"-{name}={value}" for name, value in options.items())]
        with open(self.directory / "log", "ab") as log:
            # Without the caller's environment, it finds no proxy and no cloud credentials.
            self.process = subprocess.Popen(command, cwd=self.directory, env={"HOME": str(self.directory)},
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        patiently(self.is_ready, START_SECONDS_MAX, 0.2, what=f"SeaweedFS, whose log is in {self.directory}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        for server in SERVERS:  # No option moves these sockets.
            Path(f"/tmp/seaweedfs-{server}-grpc-{self.ports[f'{server}.port.grpc']}.sock").unlink(missing_ok=True)

    def keys(self, folder: str = "") -> list[str]:
        """The keys of the bucket, as the filer has them. It reads at most 10,000 entries of a folder."""
        filer = HTTPConnection("127.0.0.1", self.ports["filer.port"], timeout=60)
        with closing(filer):
            filer.request("GET", f"/buckets/{BUCKET}/{folder}?limit=10000", headers={"Accept": "application/json"})
            response = filer.getresponse()
            entries = json.load(response)["Entries"] if response.status != 404 else []
        keys = []
        for entry in entries or []:
            key = entry["FullPath"].removeprefix(f"/buckets/{BUCKET}/")
            keys += self.keys(f"{key}/") if entry["Mode"] & IS_FOLDER else [key]
        return keys

    def is_ready(self) -> bool:
        """A file that is written through the filer also creates the bucket. Its size takes it to a volume."""
        assert self.process and self.process.poll() is None, (self.directory / "log").read_text()[-2000:]
        filer, s3 = (HTTPConnection("127.0.0.1", self.ports[port], timeout=60) for port in ("filer.port", "s3.port"))
        if self.identity:
            assert self.identity.authority
            context = ssl.create_default_context(cafile=self.identity.authority.certificate)
            s3 = HTTPSConnection(s3.host, s3.port, timeout=60, context=context)
        path = f"/buckets/{BUCKET}/ready"
        return (status_of(s3, "GET", "/status") == 200 and status_of(filer, "PUT", path, bytes(4096)) == 201
                and status_of(filer, "DELETE", path) == 204)


def status_of(connection: HTTPConnection, method: str, path: str, body: bytes | None = None) -> int | None:
    try:
        connection.request(method, path, body)
        return connection.getresponse().status
    except (OSError, HTTPException):
        return None
    finally:
        connection.close()
