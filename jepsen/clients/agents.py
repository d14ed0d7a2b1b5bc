"""Installs and starts the agents, which hold the Kafka clients, and calls them."""

import fcntl
import json
import socket
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import Any

from tests.support.harness import toolchains

HERE = Path(__file__).resolve().parent
LIBRDKAFKA, JAVA = "librdkafka", "java"
JAVA_CLIENT_VERSION = "4.4.0"
# The clients' own timeouts are shorter. This one ends a call in which a client hangs.
CALL_TIMEOUT_S = 30


class ClientError(Exception):
    """A call has failed. It may have had its effect all the same."""


def install(library: str) -> list[str]:
    """Returns the command line of the library's agent. Only the first call on a machine needs the network."""
    cache = toolchains.Cache()
    Path(cache.root).mkdir(parents=True, exist_ok=True)
    with Path(cache.root, "jepsen.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if library == LIBRDKAFKA:
            return [f"{toolchains.python_packages(cache)}/bin/python", "-I", str(HERE / "rdkafka_agent.py")]
        jars, source = toolchains.java_jars(cache, JAVA_CLIENT_VERSION), str(HERE / "Agent.java")
        classes = cache.directory("jepsen-java", [source], lambda directory: toolchains.run(
            ["javac", "-cp", f"{jars}/*", "-d", directory, source]), jars)
        return ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
                "-cp", f"{classes}:{jars}/*", "Agent"]


class Connection:
    """A producer and a consumer in an agent. Closing the connection closes them. One thread uses it."""

    def __init__(self, path: Path) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(CALL_TIMEOUT_S)
        self.lines = self.socket.makefile("rb")
        try:
            self.socket.connect(str(path))
        except OSError as e:
            self.close()
            raise ClientError(f"The agent cannot be reached: {e}") from None

    def call(self, command: str, *arguments: Any) -> Any:
        try:
            self.socket.sendall(json.dumps([command, *arguments]).encode() + b"\n")
            response = json.loads(self.lines.readline())
        except (OSError, ValueError) as e:
            self.close()  # or else the next call would get this one's response
            raise ClientError(f"{command}: The agent has not responded: {e}") from None
        if "error" in response:
            raise ClientError(f"{command}: {response['error'][:300]}")
        return response["result"]

    def close(self) -> None:
        self.lines.close()
        self.socket.close()


class Agent:
    """The process with all clients of one library. `lock` guards `process` and `is_closed`."""

    def __init__(self, command: list[str], log: Path) -> None:
        self.command, self.log = command, log
        self.directory = tempfile.TemporaryDirectory(prefix="jepsen-agent-")
        self.path = Path(self.directory.name, "socket")
        self.lock = threading.Lock()
        self.process: subprocess.Popen[bytes] | None = None
        self.is_closed = False

    def start(self) -> None:
        """Starts the process unless it runs. A crash of a client library thus does not end the load."""
        with self.lock:
            if self.is_closed or (self.process and self.process.poll() is None):
                return
            self.path.unlink(missing_ok=True)
            with self.log.open("a") as log:
                if self.process:
                    print(f"The agent has exited with {self.process.returncode}, and starts again.", file=log)
                self.process = subprocess.Popen([*self.command, str(self.path)], stdin=subprocess.PIPE,
                                                stdout=subprocess.PIPE, stderr=log)
            if not self.process.stdout or not self.process.stdout.readline():
                raise ClientError(f"The agent did not start. See {self.log}.")

    def connect(self) -> Connection:
        self.start()
        return Connection(self.path)

    def close(self) -> None:
        with self.lock:
            self.is_closed = True
            if self.process:
                with self.process:
                    self.process.kill()
                self.process = None
            self.directory.cleanup()
