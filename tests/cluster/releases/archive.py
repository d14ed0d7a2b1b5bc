"""The archives in data/, of which each release has one for each kind of stop.

An archive has a folder for each node, the objects of the bucket, and manifest.json. The manifest has the time of the
stop, the notes of the clients, and what the release answered.
"""

import re
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from tests.support.harness import provision

DATA = Path(__file__).parent / "data"
STOPS = ("clean", "killed")
MANIFEST = "manifest.json"
BYTES_MAX = 200_000
ROW = re.compile(r"^\|[^|]*\| *(\d+) *\|[^|]*\| *`([0-9a-f]+)` *\|", re.M)


class Release(NamedTuple):
    level: int
    commit: str

    def archive(self, stop):
        return DATA / f"{self.commit}-{stop}.tar.xz"


def releases():
    """The rows of the table of releases that have a commit."""
    rows = ROW.findall((provision.ROOT / provision.RELEASES).read_text())
    return [Release(int(level), commit) for level, commit in rows]


def check_anonymous(folder):
    """A very short host name occurs in any binary data, so it is not searched for."""
    host = socket.gethostname()
    words = [str(provision.ROOT), tempfile.gettempdir() + "/", *([host] if len(host) > 4 else [])]
    for path in folder.rglob("*"):
        content = path.read_bytes() if path.is_file() else b""
        assert not (found := [word for word in words if word.encode() in content]), f"{path} contains {found}"


def pack(folder, archive):
    """Preallocated zeros become holes, so that unpacking does not write them."""
    check_anonymous(folder)
    with tempfile.TemporaryDirectory() as copy:
        provision.run("cp", "-a", "--sparse=always", f"{folder}/.", copy)
        provision.run("tar", "--create", "--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner",
                      "--use-compress-program=xz -e", "--file", archive, "--directory", copy, ".")
    assert archive.stat().st_size <= BYTES_MAX, f"{archive} has {archive.stat().st_size} bytes"


def unpack(archive, folder):
    subprocess.run(["tar", "--extract", "--no-same-owner", "--warning=no-timestamp", "--file", archive,
                    "--directory", folder], check=True)
