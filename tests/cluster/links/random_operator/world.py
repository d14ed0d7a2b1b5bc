"""The two sites of one sequence. It runs commands, looks at the sites, and keeps the transcript."""

import json
import random
import shlex
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass

from tests.cluster.links.random_operator import state_checks
from tests.cluster.links.random_operator.load import Load
from tests.cluster.links.random_operator.model import Model, Report, SiteFacts
from tests.cluster.links.random_operator.sites import COMMAND_LIMIT_S, Site, View

THREE_NODES_EVERY = 25  # seeds
TICK_S = 0.4


class Abandoned(Exception):
    """After the last finding, the sequence cannot go on."""


@dataclass
class Result:
    words: tuple[str, ...]
    code: int  # negative after a signal
    stdout: str
    text: str  # with standard error
    before: View  # of the site against which the command ran
    other_before: View
    is_interrupted: bool


def summary(view: View) -> str:
    topics = [f"{name} {view.state(name)} " + ",".join(f"{log.start}..{log.end}" for log in topic.logs)
              for name, topic in sorted(view.topics.items())]
    groups = [f"{group} " + ",".join(f"{name}-{p}@{at}" for (name, p), at in sorted(offsets.items()))
              for group, offsets in view.offsets.items() if offsets]
    return "; ".join([f"link {view.link.get('state', 'absent')}", *topics, *groups, *sorted(view.principals)])


class World:
    def __init__(self, binary: str, report: Report, patience_s: float) -> None:
        self.report, self.patience_s, self.began = report, patience_s, time.monotonic()
        self.rng = random.Random(report.seed)
        self.model = Model()
        self.load = Load(self.model, uses_transactions=self.rng.random() < 0.4)
        large = self.rng.choice("AB") if report.seed % THREE_NODES_EVERY == 0 else None
        a, b = (Site(name, binary, 3 if name == large else 1, self.rng.choice([200, 300, 300, 1000])) for name in "AB")
        a.other, b.other = b, a
        self.sites = a, b
        self.active = a  # where the clients are
        self.warned: dict[Site, bool] = {a: False, b: False}  # of lost output, by the plan of a running step
        self.last_promotion: Result | None = None
        self.backups: dict[Site, SiteFacts] = {}
        self.metadata_backups: dict[Site, SiteFacts] = {}

    def say(self, text: str) -> None:
        self.report.transcript.append(f"{time.monotonic() - self.began:5.1f} {text}")

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def look(self, only: Site | None = None, describe: bool = True) -> None:
        """Renews the views and checks them."""
        before = {site: site.view for site in self.sites if site.is_up and only in (None, site)}
        for site, old in before.items():
            self.check_nodes(site)
            site.view = site.look(self.model.facts[site].has_link, describe)
            state_checks.learn(self.model, site, old)
            if (line := summary(site.view)) != summary(old):
                self.say(f"    {site.name} = {line}")
            if self.warned[site]:
                self.model.waived_output |= state_checks.without_output(self.model, site.view)
            if not site.view.in_state("draining", "sealing"):
                self.warned[site] = False
        for site, old in before.items():
            state_checks.check(self.model, self.report, site, old)

    def check_nodes(self, site: Site) -> None:
        for node in site.cluster.nodes.values():
            if node.ended() is not None:
                self.report.check("node-ended", False, f"{site.name} ended with {node.ended()}:\n{node.log_tail()}")
                raise Abandoned

    def run(self, site: Site, *words: str, interrupt_s: float | None = None,
            meanwhile: Callable[[], object] | None = None) -> Result:
        """Runs a command, and calls `meanwhile` every TICK_S. The caller looks at the sites afterwards."""
        self.say(f"{site.name}$ fluxmq {shlex.join(words)}")
        before = site.view, site.other.view
        deadline = time.monotonic() + (interrupt_s or COMMAND_LIMIT_S)
        first_signal = self.rng.choice([signal.SIGINT, signal.SIGKILL]) if interrupt_s else signal.SIGKILL
        is_interrupted = False
        with subprocess.Popen(site.command(*words), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, text=True, cwd=site.folder) as process:
            while True:
                try:
                    out, err = process.communicate(timeout=min(TICK_S, max(deadline - time.monotonic(), 0.001)))
                    break
                except subprocess.TimeoutExpired:
                    if time.monotonic() >= deadline:
                        process.send_signal(signal.SIGKILL if is_interrupted else first_signal)
                        is_interrupted, deadline = True, deadline + 5
                    elif meanwhile:
                        meanwhile()
        code = process.returncode
        shown = json.dumps(json.loads(out)) + "\n" if "--json" in words and code == 0 else out
        self.report.transcript += [f"        | {line}" for line in (shown + err).splitlines() if line]
        self.say(f"    exit {code}")
        expected = {0, 1, 3} | ({-signal.SIGINT, -signal.SIGKILL, 128 + signal.SIGINT} if interrupt_s else set())
        self.report.check("exit-code", code in expected, f"{shlex.join(words)} ended with {code}")
        modes = [word for word in words if word in ("--cancel", "--truncate", "--dry-run")]
        ending = "interrupted" if is_interrupted else "refused" if code else "done"
        self.report.counts[f"command {' '.join([*words[:2], *modes])}: {ending}"] += 1
        return Result(words, code, out, out + err, *before, is_interrupted)

    def work(self, site: Site, moves: int = 1) -> None:
        for _ in range(moves if site.is_up and site.view.writable else 0):
            self.load.run(site, self.rng)
            self.look(site, describe=False)
