"""Holds our codec against the official Java client's message classes, both ways.

Java writes random messages, C decodes and encodes them to the same bytes; then the other way round.
Without --jar the client comes from Maven Central, once, into $FLUXMQ_CACHE (~/.cache/fluxmq).
With --sample FILE nothing is compared: Java's text is stored there, for runs without Java.
"""

import gzip
import os
import pathlib
import re
import subprocess
import tempfile

import pytest

from tests.runner.options import Option

HERE = pathlib.Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
CLIENT = "org.apache.kafka:kafka-clients:4.4.0"
SLF4J = "org.slf4j:slf4j-api:1.7.36"
OPTIONS = {
    "jar": Option(None, "the jar of another version of kafka-clients"),
    "rounds": Option(None, "messages of each schema and version", type=int),
    "seed": Option(1, "of the random messages"),
    "sample": Option(None, "record Java's messages in this file", type=pathlib.Path),
}


def artifact(name):
    """The jar of a Maven artifact, from our cache or else from Maven Central."""
    cache = pathlib.Path(os.environ.get("FLUXMQ_CACHE", pathlib.Path.home() / ".cache/fluxmq"))
    _, base, version = name.split(":")
    jar = cache / f"{base}-{version}.jar"
    if not jar.exists():
        cache.mkdir(parents=True, exist_ok=True)
        subprocess.run(
            ["mvn", "-q", "-B", "--no-transfer-progress", "dependency:copy", f"-Dartifact={name}", f"-DoutputDirectory={cache}"],
            check=True,
            cwd=cache,
        )
    return jar


def tally(output):
    passed, failed = re.findall(r"(\d+) passed, (\d+) failed", output)[-1]
    return int(passed), int(failed)


@pytest.mark.computation
@pytest.mark.packages("default-jdk-headless", "maven")
@pytest.mark.build("asan", "conformance")
@pytest.mark.parametrize("rounds", [20, pytest.param(100, marks=pytest.mark.slow)])
def test_both_codecs_agree(own_options, rounds):
    args = own_options
    args.rounds = args.rounds or rounds
    jar = args.jar or artifact(CLIENT)
    class_path = f"{jar}:{artifact(SLF4J)}"
    with tempfile.TemporaryDirectory() as work:
        subprocess.run(["javac", "-cp", class_path, "-d", work, HERE / "Conformance.java"], check=True)
        java = ["java", "-cp", f"{work}:{class_path}", "Conformance"]
        write = [str(args.seed), str(args.rounds)]

        if args.sample:
            text = subprocess.run([*java, "write", *write], check=True, stdout=subprocess.PIPE).stdout
            args.sample.write_bytes(gzip.compress(text, mtime=0))
            print(f"{args.sample}: {len(text)} bytes of text in {args.sample.stat().st_size}")
            return

        program = REPOSITORY / "build/asan/tests/wire/conformance"
        print(f"wire: seed {args.seed}, {args.rounds} messages of each schema and version, each way")
        passed = failed = 0
        for writer, reader in (
            ([*java, "write", *write], [program, "check", "-"]),
            ([program, "write", *write], [*java, "check"]),
        ):
            with subprocess.Popen(writer, stdout=subprocess.PIPE) as w:
                r = subprocess.run(reader, stdin=w.stdout, stdout=subprocess.PIPE, text=True)
                w.stdout.close()
                print(r.stdout, end="")
            if w.wait() != 0 or not re.search(r"\d+ passed", r.stdout):
                print(f"FAILED {writer[0]} ended with {w.returncode}, {reader[0]} with {r.returncode}")
                failed += 1
                continue
            p, f = tally(r.stdout)
            passed, failed = passed + p, failed + f
    assert passed and not failed
