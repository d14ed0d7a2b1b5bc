"""What the suites with a script of faults share: their options, the form of their plans, and how they run."""

import argparse
import multiprocessing
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from jepsen.profile.options import DEFAULT_SEGMENT_MS
from jepsen.run import add_binary_option, check_folder, positive, setting
from jepsen.runner import sandbox, session
from jepsen.runner.plan import Choice, Plan, Step
from jepsen.workloads import steady
from jepsen.workloads.load import Actor
from jepsen.workloads.processes import Process, Sender
from jepsen.workloads.workload import Workload

RATE = 20  # of the history's clients, which must not delay those whose waits are measured


def make_parser(name: str, description: str | None, plants: Sequence[str] = ()) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=f"./dev jepsen {name}", description=description,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--partitions", type=positive, default=12, metavar="N", help="of each producer's topic (default: 12)")
    add("--interval", type=int, default=40, metavar="MS", help="between two records of a producer in a partition")
    add("--seed", type=int, default=1, metavar="N")
    add("--debug", metavar="WHAT", help="librdkafka's debug property")
    add("--set", type=setting, nargs="+", default=[], metavar="KEY=VALUE", help="lines of server.properties")
    add("--plant", choices=(*steady.PLANTS, *plants), help="falsify one thing; the suite must fail")
    add("--out", type=Path, metavar="DIR", help="it gets a result folder for each run (default: build/jepsen)")
    add_binary_option(parser)
    return parser


def plan(name: str, options: argparse.Namespace, script: Sequence[Step], actors: Sequence[Actor],
         settings: Mapping[str, object]) -> Plan:
    clients = Workload([Sender(), Process(), *actors])
    clients.node_settings = {}  # the groups keep their default timeouts
    if any(isinstance(actor, steady.Producers) for actor in actors):
        clients.topic_names = list(steady.CLIENTS)  # the faults must strike those whose waits are measured
    return Plan(name, list(dict.fromkeys(Choice(step.kind) for step in script)), options.fluxmq, seed=options.seed,
                script=script, clients=clients, rate=RATE, patience_s=30, strict=True,
                node_settings={key: str(value) for key, value in [*settings.items(), *options.set]},
                topic_settings={"segment.ms": DEFAULT_SEGMENT_MS}, folder=options.out and options.out / name)


def run_one(one: Plan) -> None:
    sandbox.libc.prctl(sandbox.PR_SET_PDEATHSIG, signal.SIGTERM)
    try:
        check_folder(one)
    except ValueError as e:
        sys.exit(str(e))
    sys.exit(session.run(one))


def run(plans: Sequence[Plan]) -> int:
    """Returns 0 if every run is valid. Each needs a process of its own, which stays in the run's sandbox."""
    if reason := sandbox.why_no_namespaces():
        sys.exit(f"This test cannot run here: {reason}.")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failed = 0
    for one in plans:
        print(f"=== {one.workload}", flush=True)
        process = multiprocessing.get_context("fork").Process(target=run_one, args=(one,))
        process.start()
        try:
            process.join()
        except KeyboardInterrupt:
            process.terminate()
            process.join()
            return session.EXIT_INTERRUPTED
        failed += process.exitcode != 0
    print(f"{len(plans) - failed} passed, {failed} failed")
    return 1 if failed else 0
