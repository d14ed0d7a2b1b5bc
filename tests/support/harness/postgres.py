"""Debian's PostgreSQL, with its data in a temporary folder. It listens only on a Unix socket there.

    with Postgres() as server:
        url = server.new_database("CREATE TABLE t (id integer)")
        subprocess.run(server.psql(url, "SELECT * FROM t"))
"""

import os
import shutil
import signal
import subprocess
import tempfile
import uuid
from pathlib import Path

from tests.support.harness.provision import unpack
from tests.support.harness.wait import patiently

# PostgreSQL's libraries. It is unpacked, and not installed.
PACKAGES = ("libgssapi-krb5-2", "libicu72", "libldap-2.5-0", "liblz4-1", "libpam0g", "libpq5", "libreadline8",
            "libsystemd0", "libxml2", "libzstd1", "tzdata")
PROGRAMS = "usr/lib/postgresql/15/bin"


class Postgres:
    def __init__(self) -> None:
        self.root = unpack("postgresql-15", "postgresql-15", "postgresql-client-15")
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> "Postgres":
        # PostgreSQL refuses to run as root, and another user may enter neither the cache nor a test's folder.
        self.folder = Path(tempfile.mkdtemp(prefix="postgres-", dir="/tmp"))
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self.process:
            self.process.send_signal(signal.SIGINT)  # After SIGTERM, it would wait for its clients.
            self.process.wait()
        shutil.rmtree(self.folder)

    def start(self) -> None:
        for part in ("usr/lib/postgresql", "usr/share/postgresql"):
            shutil.copytree(self.root / part, self.folder / part, ignore=shutil.ignore_patterns("bitcode", "man"))
        as_owner = []
        if os.geteuid() == 0:
            shutil.chown(self.folder, "nobody")
            as_owner = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
        subprocess.run([*as_owner, f"{PROGRAMS}/initdb", "-D", "data", "--username=test", "--auth=trust", "--no-locale",
                        "--encoding=UTF8", "--no-sync"], cwd=self.folder, stdout=subprocess.DEVNULL, check=True)
        self.process = subprocess.Popen(
            [*as_owner, f"{PROGRAMS}/postgres", "-D", "data", "-k", str(self.folder), "--listen_addresses=",
             "--fsync=off", "--jit=off"], cwd=self.folder, stdin=subprocess.DEVNULL)
        probe = self.psql(self.url("postgres"), "SELECT 1")
        patiently(lambda: subprocess.run(probe, capture_output=True, check=False).returncode == 0,
                  what="PostgreSQL answers")

    def url(self, database: str) -> str:
        return f"postgresql://test@/{database}?host={self.folder}"

    def psql(self, url: str, statements: str) -> list[str]:
        """The command that runs the statements, and prints each row on a line, with | between its columns."""
        return [str(self.root / PROGRAMS / "psql"), "-XqAt", url, "-c", statements]

    def new_database(self, schema: str) -> str:
        """Returns the URL of a new database, in which the statements of `schema` have run."""
        name = f"test_{uuid.uuid4().hex}"
        subprocess.run(self.psql(self.url("postgres"), f"CREATE DATABASE {name}"), check=True)
        subprocess.run(self.psql(self.url(name), schema), check=True)
        return self.url(name)
