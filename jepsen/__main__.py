"""usage: ./dev jepsen COMMAND [OPTION]...

  run               one workload under a seeded schedule of faults: --workload W --faults F,G --time S --seed N
  check HISTORY     judge a history in Jepsen's form; --report also writes report.html

Suites:
  quick             one short run with five kinds of fault
  full              each workload with each kind of fault
  durability        a run for each line of docs/concepts/durability.md, and four on Apache Kafka
  planted           nodes with planted bugs, which the checker must find
  production        slow disks, large state and a busy load, through restarts, a rebalance and kills
  cuts              network partitions, with a bound on each wait
  coordinator       a group's coordinator dies or hangs, and the group must not rebalance
  members           two nodes join, and a voter is replaced
  healing           rot, a failed disk, a growing topic, a dead node and a new one, with no operator
  mixed [REVISION]  an upgrade from an earlier release, and its reversal
  soak [MINUTES]    restarts and churn, in which nothing may grow
  link              two clusters with a cluster link, which fail over and back twice
  share             share groups under faults, with a random operator, and in the production profile
  monitoring        status, the alerts and the timeline must show each fault that makes clients fail
  peers [MINUTES]   the same as ./dev test peers --minutes MINUTES

Most faults need root. COMMAND --help lists the options, and docs/operate/fault-testing.md is the manual."""

import importlib
import os
import sys

from tests.support.harness import provision

COMMANDS = ("run", "check")
SUITES = ("quick", "full", "durability", "planted", "production", "cuts", "coordinator", "members", "mixed", "soak",
          "link", "share", "monitoring", "healing")
HELP = {"-h", "--help"}


def peers_command(words: list[str]) -> list[str]:
    """A number that is not the value of an option is the minutes."""
    command = [str(provision.ROOT / "dev"), "test", "peers"]
    for word in words:
        is_value = command[-1].startswith("--") and "=" not in command[-1]
        command += ["--minutes", word] if not is_value and word.replace(".", "", 1).isdecimal() else [word]
    return command


def provide(name: str, words: list[str]) -> None:
    if os.geteuid() == 0 or name == "planted":  # without root, a run uses what is installed
        provision.install_clients()
    if not any(word.startswith("--fluxmq") for word in words):
        provision.build(*(("mutants", "fluxmq") if name == "planted" else ("release", "fluxmq", "raw_producer")))
    elif name == "share" or {"production", "--profile=production"} & {name, *words}:
        provision.build("release", "raw_producer")  # the load comes from this tree, whatever the nodes run


def main() -> int:
    name, words = sys.argv.pop(1) if sys.argv[1:] else "", sys.argv[1:]
    if name in ("help", *HELP):
        print(__doc__)
        return 0
    if name == "peers":
        command = peers_command(words)
        os.execv(command[0], command)
    if name not in (*COMMANDS, *SUITES):
        sys.exit(__doc__)
    if name != "check" and not HELP & set(words):
        provide(name, words)
    return int(importlib.import_module(f"jepsen.suites.{name}" if name in SUITES else f"jepsen.{name}").main())


if __name__ == "__main__":
    sys.exit(main())
