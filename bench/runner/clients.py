"""Starts the load generators of bench/load/ and reads their reports."""

import json
import os
import re
import select
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bench.runner.machine import ROOT

Report = dict[str, Any]
LOAD = ROOT / "bench" / "load"
# With glibc's malloc, the threads of a fast librdkafka consumer wait for each other, and that decides its rate.
PRELOADS = {"rdkafka_load": "libmimalloc.so.2"}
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


def _with(preload: str | None) -> dict[str, str] | None:
    return os.environ | {"LD_PRELOAD": preload} if preload else None


@contextmanager
def started(*command: object, preload: str | None = None) -> Iterator[Client]:
    words, pipe = [str(word) for word in command], subprocess.PIPE
    with subprocess.Popen(words, stdin=pipe, stdout=pipe, bufsize=0, env=_with(preload)) as process:
        try:
            yield Client(process, Path(words[0]).name)
        finally:
            process.kill()


def output_of(*command: object, preload: str | None = None) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=900, check=False,
                          env=_with(preload))
    if done.returncode:
        raise Failed(f"{Path(words[0]).name} ended with {done.returncode}: {done.stderr[-2000:]}")
    return done.stdout


class Clients:
    """tools: the build folder with the load generators. work: a folder for Java's classes and other files."""

    def __init__(self, tools: Path, work: Path, jars: str | None) -> None:
        self.tools, self.work, self.jars = tools, work, jars

    def produce(self, port: int, topic: str, seconds: float, **settings: int | str) -> Report:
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

    def run(self, tool: str, *arguments: object) -> Report:
        return dict(json.loads(output_of(self.tools / tool, *arguments, preload=PRELOADS.get(tool)) or "{}"))

    def java(self, main: str, *flags: str) -> list[str]:
        """The command that runs a class of Kafka's or of bench/load/."""
        if self.jars is None:
            raise Failed("the Java clients need Apache Kafka's jars (--kafka)")
        path, source = f"{self.jars}/*:{self.work}", LOAD / f"{main}.java"
        if source.exists() and not (self.work / f"{main}.class").exists():
            output_of("javac", "-proc:none", "-cp", path, "-d", self.work, source)
        return ["java", "-Xmx1g", *flags, "-cp", path, main]

    def perf_producer(self, bootstrap: str, topic: str, records: int, size: int, *settings: str) -> Report:
        """Kafka's own load generator. Its report has no digest."""
        load = f"--topic {topic} --num-records {records} --record-size {size} --throughput -1 --producer-props"
        java = self.java("org.apache.kafka.tools.ProducerPerformance")
        text = output_of(*java, *load.split(), f"bootstrap.servers={bootstrap}", *settings)
        rate = float(re.findall(r"([\d.]+) records/sec", text)[-1])
        return {"records": records, "bytes": records * size, "seconds": records / rate}
