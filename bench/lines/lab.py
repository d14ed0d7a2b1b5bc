"""The line on the start and the memory of `fluxmq lab`."""

import subprocess
import time

from bench.runner import machine
from bench.runner.clients import Failed
from bench.runner.figures import FLUXMQ, Cases, Figures
from bench.runner.line import Line
from bench.runner.session import Session
from bench.runner.targets import Target
from broker.packaging.python.fluxmq import Lab

NODES, RECORDS = 3, 1000


def one_round(fluxmq: str) -> Figures:
    lines = b"".join(b"%d\n" % n for n in range(RECORDS))
    began = time.monotonic()
    with Lab(nodes=NODES, topics=["sample:3"], binary=fluxmq) as lab:
        ready_s = time.monotonic() - began
        where = ["sample", "--bootstrap", lab.bootstrap_servers]
        produced = subprocess.run([fluxmq, "produce", *where], input=lines, capture_output=True, check=False)
        if produced.returncode:
            raise Failed(f"fluxmq produce ended with {produced.returncode}: {produced.stderr.decode()}")
        if sorted(subprocess.check_output([fluxmq, "consume", *where, "--until-end"]).split()) != sorted(lines.split()):
            raise Failed("the lab has not returned the records that it acknowledged")
        pids = machine.with_descendants(lab.pid)
        if len(pids) <= NODES:
            raise Failed("the nodes are not among the lab's descendants")
        return {"ready_s": ready_s, "rss_mb": sum(map(machine.rss_mb, pids)), "pss_mb": sum(map(machine.pss_mb, pids))}


def measure(session: Session) -> Cases:
    return {FLUXMQ: [one_round(session.options.fluxmq) for _ in range(session.options.rounds)]}


LINES = {
    "lab": Line(
        "`fluxmq lab` with three nodes",
        "The time lasts until `fluxmq lab up` has created a topic and printed the addresses. The memory is the sum of "
        f"the nodes and the lab's own processes, after {RECORDS:,} records have been written and read.",
        measure, {"rounds": 20}, ["ready_s", "max_ready_s", "rss_mb", "pss_mb"],
        [Target("max_ready_s", None, 1), Target("max_rss_mb", None, 80)]),
}
