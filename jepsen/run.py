"""Runs a workload against a cluster under faults, reads everything, and checks the history.

The last line is the result folder, with history.edn, the nodes' logs and report.html. The exit code is 0 for valid,
1 for invalid or unavailable, 2 if the run could not start, and 3 for unknown.
docs/operate/fault-testing.md has the details.
"""

import argparse
import contextlib
import math
import os
import random
import re
import subprocess
import sys
import textwrap
from pathlib import Path

from jepsen.faults import catalogue, targets
from jepsen.profile import options as profile_options
from jepsen.profile.session import ProfileSession
from jepsen.runner import session, settings
from jepsen.runner.nodes import SETTINGS
from jepsen.runner.plan import ROOT, Choice, Loss, Plan
from jepsen.workloads import WORKLOADS

# The harness decides where a node listens, stores and logs, and how it is secured.
OWN_KEYS = re.compile(r"(node|broker)\.id|process\.roles|(advertised\.)?listeners|listener\..*|(metadata\.)?log\.dirs?"
                      r"|controller\.(listener\.names|quorum\.(voters|bootstrap\.servers))|cluster\.secret"
                      r"|(security\.)?inter\.broker\.(listener\.name|protocol)|(ssl|sasl)\..*|authorizer\.class\.name"
                      r"|super\.users|(metrics|admin|console)\.listener")
# The workloads' topics have settings of their own, which would hide a node's default for these.
NODE_AND_TOPIC_KEYS = ("min.insync.replicas", "unclean.leader.election.enable")


def amount(text: str) -> float:
    with contextlib.suppress(ValueError):
        if 0 <= float(text) < math.inf:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a number of seconds, such as 60")


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of 1 or more")
    return int(text)


def setting(text: str) -> tuple[str, str]:
    match = re.fullmatch(r"\s*([\w.-]+)\s*=\s*(.*)", text)
    if not match:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form key=value")
    return match[1], match[2].strip()


def properties_file(name: str) -> list[tuple[str, str]]:
    try:
        return settings.parse_properties(Path(name).read_text(encoding="utf-8"))
    except (OSError, ValueError) as e:
        raise argparse.ArgumentTypeError(f"cannot read {name}: {e}") from None


def binary(name: str) -> Path:
    if not (os.path.isfile(name) and os.access(name, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{name} is not a program")
    return Path(name).resolve()


def add_binary_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--fluxmq", type=binary, metavar="BIN", default=str(ROOT / "build/release/fluxmq"),
                        help="the binary to test (default: the release build)")


def make_parser() -> argparse.ArgumentParser:
    lists = {"workloads": [*WORKLOADS], "faults": [*catalogue.OFFERED], "groups of faults": [*catalogue.GROUPS],
             "targets": [*catalogue.ANY, targets.LAST_ISR]}
    parser = argparse.ArgumentParser(
        prog="./dev jepsen run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="\n".join(textwrap.fill(f"{title}: {', '.join(names)}", 100, subsequent_indent="  ",
                                       break_on_hyphens=False) for title, names in lists.items()))
    add = parser.add_argument
    add("--workload", choices=WORKLOADS, default="txn", metavar="W", help="what the clients do (default: txn)")
    add("--faults", default="mix", metavar="F,G", help="kinds of fault, each with an optional :TARGET (default: mix)")
    add("--time", type=amount, metavar="S", help="seconds of load and faults (default: 60)")
    add("--seed", type=int, metavar="N", help="decides the schedule (default: a random one)")
    add("--nodes", type=int, choices=(3, 5), help="(default: 3; the production profile has 5)")
    add("--profile", choices=("small", "production"), default="small",
        help="production: slow disks, large state, a background load and checks of availability")
    add("--set", type=setting, action="extend", nargs="+", default=[], metavar="KEY=VALUE",
        help="a line of each node's server.properties, or flush.messages for the topics")
    add("--broker", choices=("fluxmq", "kafka"), default="fluxmq")
    add("--config", type=properties_file, default=[], metavar="FILE", help="take the settings of a server.properties")
    add("--topic-set", type=setting, action="append", default=[], metavar="KEY=VALUE", help="a config of each topic")
    add("--acks", choices=("all", "1", "0"), default="all", help="of the producers")
    add("--strict", action="store_true", help="do not allow the losses that docs/concepts/durability.md allows")
    add("--fault-count", type=positive, default=0, metavar="N", help="go on until N faults have taken effect")
    add("--operations", type=positive, default=0, metavar="N", help="go on until N operations have completed")
    add("--rate", type=positive, default=200, metavar="N", help="operations per second, at most (default: 200)")
    add("--patience", type=positive, default=120, metavar="S", help="seconds that recovery may take (default: 120)")
    add("--out", type=Path, metavar="DIR", help="the result folder (default: a new one in build/jepsen)")
    add("--old", type=binary, metavar="BIN", help="the nodes start with this binary, for the fault upgrade")
    add_binary_option(parser)
    profile_options.add_to(parser)
    return parser


def apply_settings(plan: Plan, options: argparse.Namespace) -> None:
    if own := [key for key, _ in options.set if OWN_KEYS.fullmatch(key)]:
        raise ValueError(f"the harness sets {own[0]} itself")
    if own := [key for key, _ in options.config if OWN_KEYS.fullmatch(key)]:
        print(f"These keys of the file are ignored, because the harness sets them: {', '.join(own)}")
    for key, value in [*options.config, *options.set]:
        if key in (*NODE_AND_TOPIC_KEYS, "flush.messages"):
            plan.topic_settings[key] = value
        if key != "flush.messages" and not OWN_KEYS.fullmatch(key):
            plan.node_settings[key] = value
    plan.topic_settings.update(options.topic_set)
    if not plan.topic_settings.get("min.insync.replicas", "2").isdecimal():
        raise ValueError("min.insync.replicas must be a number")


def check_keys(plan: Plan, options: argparse.Namespace) -> None:
    """A node only logs a key that it ignores, and the verdict would then seem to hold for that setting.

    An unknown key of a file is not refused, because a node in production would run with that file too.
    """
    if options.broker != "fluxmq" or not plan.node_settings:
        return
    remarks = settings.ignored_keys(plan.fluxmq, {**SETTINGS, **plan.node_settings})
    for key, _ in options.set:
        if settings.UNKNOWN in remarks.get(key, ""):
            raise ValueError(f"--set {key}: {remarks[key]}. Correct the key, or use --topic-set for a topic's config.")
    for key in plan.node_settings:
        if key in remarks:
            name = "a line of the file" if "not shown" in remarks[key] else key
            print(f"The run does not test {name}: {remarks[key]}.")


def check_folder(plan: Plan) -> None:
    if plan.folder and plan.folder.is_dir() and any(plan.folder.iterdir()):
        raise ValueError(f"{plan.folder} is not empty")


def apply_profile(plan: Plan, options: argparse.Namespace) -> None:
    if options.profile == "small":
        if profile_options.given(options):
            raise ValueError("the options of the production profile need --profile production")
    elif options.nodes == 3 or options.broker != "fluxmq":
        raise ValueError("the production profile needs five nodes of fluxmq")
    else:
        profile_options.apply(plan, options)


def make_plan(options: argparse.Namespace) -> Plan:
    counted = options.fault_count or options.operations
    plan = Plan(options.workload, catalogue.parse(options.faults), options.fluxmq, nodes=options.nodes or 3,
                seed=random.randrange(10**6) if options.seed is None else options.seed,
                seconds=options.time if options.time is not None else 0 if counted else 60,
                fault_count=options.fault_count, operation_count=options.operations, rate=options.rate,
                acks=options.acks, patience_s=options.patience, strict=options.strict, folder=options.out,
                old=options.old)
    apply_settings(plan, options)
    apply_profile(plan, options)
    check_keys(plan, options)
    check_folder(plan)
    if plan.nodes < 5 and any(c == Choice(c.kind, targets.LAST_ISR) and catalogue.KINDS[c.kind].loss is Loss.DISK
                              for c in plan.faults):
        raise ValueError("wipe:last-isr needs --nodes 5, because the quorum must keep a majority of its disks")
    if plan.workload == "schemas" and (options.broker == "kafka" or plan.old):
        raise ValueError("the workload schemas needs a schema registry, so it excludes --broker kafka and --old")
    if plan.workload.startswith("share") and plan.old:
        raise ValueError(f"the workload {plan.workload} needs share groups from the start, so it excludes --old")
    if plan.workload == "share-admin" and options.broker == "kafka":
        raise ValueError("the workload share-admin changes a setting that only fluxmq has")
    if options.broker == "kafka":
        plan.kafka = Path(subprocess.check_output([ROOT / "tests/support/kafka-control/setup"], text=True).strip())
    if plan.old and all(choice.kind != "upgrade" for choice in plan.faults):
        raise ValueError("--old needs the fault upgrade")
    missing = catalogue.drop_unavailable(plan)
    if missing and (options.faults not in ("mix", "all") or not plan.faults):
        raise ValueError(" ".join(missing))
    for sentence in missing:
        print(sentence)
    return plan


def main() -> int:
    parser = make_parser()
    try:
        plan = make_plan(parser.parse_args())
    except ValueError as e:
        parser.error(str(e))
    return session.run(plan, ProfileSession if plan.profile else session.Session)


if __name__ == "__main__":
    sys.exit(main())
