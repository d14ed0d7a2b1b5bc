"""Starts the load generators of bench/load/ and reads their reports."""

import json
import select
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bench.runner.machine import ROOT

Report = dict[str, Any]
LOAD = ROOT / "bench" / "load"
PATIENCE_S = 120  # beyond the time that a client was told to run


class Failed(Exception):
    """A line cannot give a valid figure."""


class Client:
    """A running load generator. It prints one line for each thing that it reports."""

    def __init__(self, process: "subprocess.Popen[bytes]", name: str) -> None:
        assert process.stdin and process.stdout
        self.input, self.output, self.pid, self.name = process.stdin, process.stdout, process.pid, name

    def read_line(self, seconds: float = 0) -> bytes:
        if not select.select([self.output], [], [], seconds + PATIENCE_S)[0]:
            raise Failed(f"{self.name} reported nothing for {seconds + PATIENCE_S:.0f} s")
        line = self.output.readline()
        if not line:
            raise Failed(f"{self.name} failed; its message is on standard error")
        return line

    def report(self, seconds: float = 0) -> Report:
        return dict(json.loads(self.read_line(seconds)))

    def finish(self) -> Report:
        self.input.close()
        return self.report()


@contextmanager
def started(*command: object) -> Iterator[Client]:
    words = [str(word) for word in command]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        try:
            yield Client(process, Path(words[0]).name)
        finally:
            process.kill()


class Clients:
    """tools: the build folder with produce_load and fetch_load. work: a folder for what is compiled here."""

    def __init__(self, tools: Path, work: Path, jars: str | None) -> None:
        self.tools, self.work, self.jars = tools, work, jars

    def produce(self, port: int, topic: str, seconds: float, **settings: int) -> Report:
        words = [f"{name}={value}" for name, value in settings.items()]
        with started(self.tools / "produce_load", port, topic, f"ms={round(seconds * 1000)}", *words) as client:
            return client.report(seconds)

    def fetch(self, port: int, topics: Sequence[str]) -> Report:
        with started(self.tools / "fetch_load", port, *topics) as client:
            return client.report()

    @contextmanager
    def follow(self, port: int, topics: Sequence[str], stamped: bool = True) -> Iterator[Client]:
        """A consumer that has reached the end of the topics. finish() gives its report."""
        with started(self.tools / "fetch_load", port, *topics, "follow=1", f"stamped={stamped:d}") as client:
            client.read_line()
            yield client

    def spread(self, bootstrap: str, topic: str, partitions: int, seconds: float) -> Report:
        program = self.work / "spread_load"
        if not program.exists():  # CMake does not build it, because a release build does not need librdkafka.
            libraries = [self.tools / f"libfluxmq_{name}.a" for name in ("protocol", "generated")]
            flags = ["-O2", "-D_GNU_SOURCE", f"-I{ROOT}", f"-I{self.tools}/generated", "-o", str(program)]
            sources = [LOAD / "spread_load.c", LOAD / "raw_client.c"]
            subprocess.run(["cc", *flags, *sources, *libraries, "-lrdkafka"], check=True)
        with started(program, bootstrap, topic, partitions, round(seconds * 1000)) as client:
            return client.report(seconds)

    @contextmanager
    def java_producers(self) -> Iterator[Client]:
        if self.jars is None:
            raise Failed("the Java producers need Apache Kafka's jars (--kafka)")
        path = f"{self.jars}/*:{self.work}"
        if not (self.work / "FourProducers.class").exists():
            subprocess.run(
                ["javac", "-proc:none", "-cp", path, "-d", self.work, LOAD / "FourProducers.java"], check=True
            )
        memory = ["-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-XX:+AlwaysPreTouch"]
        with started("java", *memory, "-cp", path, "FourProducers") as client:
            yield client
