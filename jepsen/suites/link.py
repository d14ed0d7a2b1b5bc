"""Runs two clusters of three nodes with a cluster link, and moves the clients between them.

In each round, cluster A fails over to B, A is reversed with --truncate, and a promotion moves the clients back. Before
each move, nodes of both clusters are killed and paused, and the link has an outage. The suite needs root.
"""

import argparse
import contextlib
import json
import random
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from jepsen.run import add_binary_option, check_folder, positive
from jepsen.runner import replicas, sandbox, session
from jepsen.runner.nodes import Nodes
from jepsen.runner.plan import Choice, Plan, Step
from jepsen.runner.recovery import InSync, recover, wait_until
from jepsen.runner.schedule import LONG_S, steps
from jepsen.runner.sites import Site, SiteNetwork
from jepsen.workloads.final_read import FinalReader
from jepsen.workloads.load import KEY_OF, KEYS, PREFIX, TOPICS
from jepsen.workloads.moving import GROUP, OUTPUT, MovingWorkload
from tests.support.harness.broker import NotReady
from tests.support.harness.cluster_links import QUICK_ROUNDS, Link, Record, open_transactions
from tests.support.harness.netns import Network
from tests.support.harness.wait import eventually, patiently

RATE = 40
DOOMED_OPERATIONS = 100  # that succeed in the old cluster while the link is down, before a failover
PLANTS = {"saved": "a line of the saved surplus is dropped", "offsets": "a failover takes the old cluster's offsets"}


def as_pairs(by_key: Mapping[int, Sequence[Record]]) -> dict[int, list[list[int]]]:
    return {key: [[record.offset, int(record.value or b"")] for record in records] for key, records in by_key.items()}


class LinkSession(session.Session):
    """`nodes` and `context` are those of the active cluster, on which the clients run."""

    workload: MovingWorkload

    def __init__(self, plan: Plan, scratch: Path, folder: Path, options: argparse.Namespace) -> None:
        assert plan.clients
        net, count = Network(2 * plan.nodes), plan.nodes
        super().__init__(plan, plan.clients, scratch, folder, SiteNetwork(net, range(1, count + 1)))
        for directory in (scratch, folder):
            (directory / "b").mkdir()
        other = Nodes(plan, self.workload.node_settings, (), scratch / "b", folder / "b", self.recorder,
                      SiteNetwork(net, range(count + 1, 2 * count + 1)))
        self.active = Site("A", self.nodes, self.workload, self.say)
        self.standby = Site("B", other, self.workload, self.say)
        self.sites = (self.active, self.standby)
        self.options, self.rng, self.schedule = options, random.Random(plan.seed), steps(plan)

    def start(self) -> None:
        self.standby.nodes.launch()
        super().start()
        try:
            self.standby.nodes.wait_members()
            for site, source in (self.sites, self.sites[::-1]):
                site.link = Link(site.nodes, source.nodes, f"from-{source.name.lower()}")
                site.link.create("--topics", f"{PREFIX}.*", "--groups", f"{PREFIX}.*")
        except (NotReady, AssertionError) as e:
            raise session.NotStarted(f"The run could not start: {e}") from None

    # ---- faults ----

    def recover(self, site: Site) -> None:
        if (seconds := recover(site.nodes, TOPICS)) is None:
            raise NotReady(f"cluster {site.name} did not recover")
        self.say(f"Cluster {site.name} has recovered after {seconds:.1f} s.")

    def wait_in_sync(self, site: Site) -> None:
        """As recover(), but it does not wait for the clients."""
        if not wait_until(site.nodes, InSync(site.nodes, TOPICS), time.monotonic() + self.plan.patience_s):
            raise NotReady(f"the replicas of cluster {site.name} did not get in sync")

    def wait_for_mirrors(self) -> None:
        self.standby.link.wait_caught_up(TOPICS)
        self.wait_in_sync(self.standby)

    def disturb(self) -> None:
        """Each round of the schedule has one kill and one pause."""
        self.wait_for_mirrors()
        outage = Step("link-outage", "all", self.rng.uniform(*LONG_S))
        faults = [(self.standby, outage), *((site, next(self.schedule)) for site in self.sites for _ in range(2))]
        for site, step in self.rng.sample(faults, len(faults)):
            site.apply(step)
            self.recover(site)
        self.wait_for_mirrors()

    def let_clients_work(self, operations: int) -> None:
        goal = self.recorder.ok_count + operations
        patiently(lambda: self.recorder.ok_count >= goal, self.plan.patience_s, 0.05, "the clients succeed")

    # ---- the clients' moves ----

    def stop_clients(self) -> None:
        self.context.stop.set()
        self.load.join()

    def switch(self) -> None:
        """Starts the clients on the standby."""
        self.active, self.standby = self.standby, self.active
        self.nodes = self.active.nodes
        self.context = replace(self.context, cluster=self.nodes, stop=threading.Event(), seed=self.context.seed + 1)
        self.workload.move(self.context)
        self.load = threading.Thread(target=self.guarded, args=(lambda: self.workload.run(self.context),), daemon=True)
        self.load.start()
        self.say(f"The clients now use cluster {self.active.name}.")

    def check_transactions_end(self, site: Site) -> None:
        """No client may be running on the site."""
        if not eventually(lambda: not open_transactions(site.nodes, TOPICS), self.plan.patience_s, 0.2):
            self.recorder.observe("hanging-transaction", value=f"Cluster {site.name} has an open transaction in "
                                                               f"{', '.join(open_transactions(site.nodes, TOPICS))}.")

    def compare_clusters(self) -> None:
        for line in (line for topic in TOPICS for line in self.standby.link.differences(topic)):
            self.recorder.observe("clusters-differ", value=line)

    def observe_handover(self, kind: str, site: Site, **fields: object) -> None:
        self.check_transactions_end(site)
        self.recorder.observe("handover", type=kind, process=self.workload.next_first_process,
                              records=as_pairs(site.records()), **{"offsets": site.offsets(GROUP.name), **fields})

    def fail_over(self, old_cluster_dies: bool) -> None:
        """At first only one leader of the output loses the source. The input and the rounds then run ahead of it."""
        old, new, old_reader = self.active, self.standby, self.workload.reader
        copied_since = time.time() * 1000
        new.link.wait(lambda link: (link["offsets_time_ms"] or 0) > copied_since, "the group offsets are copied")
        victim = Step("link-outage", str(new.leader_without_rounds(OUTPUT, self.rng)))
        with contextlib.ExitStack() as faults:
            faults.enter_context(new.in_force(victim.kind, new.aim(victim)))
            self.let_clients_work(DOOMED_OPERATIONS)
            planted = {"offsets": old.offsets(GROUP.name)} if self.options.plant == "offsets" else {}
            site, step = (old, Step("kill", "all")) if old_cluster_dies else (new, Step("link-outage", "all"))
            faults.enter_context(site.in_force(step.kind, site.aim(step)))
            copied = new.high_watermarks()
            self.say(f"Failing over to cluster {new.name}.")
            new.link.json("failover", "--yes")
            self.stop_clients()
            cuts = new.cuts()
            self.observe_handover("failover", new, cuts=cuts, copied=copied, **planted)
            self.switch()
            self.let_clients_work(DOOMED_OPERATIONS)
        self.recover(old)
        self.reverse_with_surplus(old_reader, cuts)

    def reverse_with_surplus(self, reader: FinalReader, cuts: Mapping[int, int]) -> None:
        """The old cluster is read first, which tells the checker what the failover has lost."""
        old = self.standby
        self.check_transactions_end(old)
        reader.read_all()
        undecided = {key: [record for record in records if record.offset < cuts[key] <= record.decided_at]
                     for key, records in old.records().items()}
        path = self.folder / f"surplus-{self.context.seed - self.plan.seed}.json"
        self.say(f"Reversing cluster {old.name}, with --truncate.")
        old.link.json("reverse", "--truncate", "--save", str(path), "--yes")
        saved: dict[int, list[list[int]]] = {key: [] for key in range(len(KEYS))}
        lines = path.read_text().splitlines() if path.exists() else []
        for record in map(json.loads, lines[1:] if self.options.plant == "saved" else lines):
            saved[KEY_OF[record["topic"], record["partition"]]].append([record["offset"], int(record["value"])])
        self.recorder.observe("surplus", saved=saved, undecided=as_pairs(undecided))

    def fail_back(self, coordinator_dies: bool) -> None:
        """The clients stop while the link is down, so the promotion has records and offsets to wait for."""
        old, new = self.active, self.standby
        outage, kill = Step("link-outage", "all"), Step("kill", str(new.link_coordinator()), 1)
        with ThreadPoolExecutor(1) as pool:
            with new.in_force(outage.kind, new.aim(outage)):
                self.let_clients_work(DOOMED_OPERATIONS // 2)
                self.stop_clients()
            self.say(f"Promoting cluster {new.name}.")
            promotion = pool.submit(new.link.json, "promote", "--yes")
            if coordinator_dies:
                new.link.wait(lambda link: all(t["state"] != "mirroring" for t in link["topics"]), "it is draining")
                new.apply(kill)
            promotion.result()
        self.wait_in_sync(new)
        self.compare_clusters()
        self.observe_handover("promotion", new, old_offsets=old.offsets(GROUP.name))
        self.switch()
        self.say(f"Reversing cluster {old.name}.")
        old.link.json("reverse", "--yes")

    # ---- the phases of a run ----

    def unless_stalled(self, work: Callable[[], None]) -> None:
        """A command that fails, or a state that is not reached, is a finding."""
        try:
            work()
        except (NotReady, AssertionError) as e:
            self.say(f"The run has stalled: {e}")
            self.recorder.observe("stalled", value=str(e))

    def run_rounds(self) -> None:
        for number in range(self.options.rounds):
            self.disturb()
            self.fail_over(old_cluster_dies=number % 2 == 0)
            self.disturb()
            self.fail_back(coordinator_dies=number % 2 == 1)
        self.let_clients_work(DOOMED_OPERATIONS)

    def apply_faults(self) -> None:
        self.unless_stalled(self.run_rounds)

    def compare_at_the_end(self) -> None:
        self.observe_handover("end", self.active)
        self.wait_for_mirrors()
        self.check_transactions_end(self.standby)
        self.compare_clusters()

    def finish(self) -> None:
        self.stop_clients()
        self.say("Comparing the clusters.")
        self.unless_stalled(self.compare_at_the_end)
        standby = self.standby.nodes
        standby.stop_all(standby.ids)
        equal, lines = replicas.compare(self.plan.fluxmq, standby)
        if not equal:
            self.recorder.observe("replicas-differ", value="\n".join(lines[:10]))
        super().finish()

    def close(self) -> None:
        self.standby.nodes.kill_all(self.standby.nodes.ids)
        super().close()

    def judge(self) -> int:
        first, second = (site.nodes for site in self.sites)
        self.nodes = first
        if code := super().judge():
            second.keep_data(second.folder)
        return code


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev jepsen link", description=__doc__)
    add = parser.add_argument
    add("--rounds", type=positive, default=2, metavar="N", help="failovers, each with its failback (default: 2)")
    add("--seed", type=int, default=1, metavar="N", help="decides the faults (default: 1)")
    add("--plant", choices=PLANTS, help="falsify one thing, and the suite must fail: "
                                        + "; ".join(f"with {name}, {text}" for name, text in PLANTS.items()))
    add("--out", type=Path, metavar="DIR", help="the result folder (default: in build/jepsen)")
    add_binary_option(parser)
    options = parser.parse_args()
    plan = Plan("link", [Choice("kill"), Choice("pause")], options.fluxmq, seed=options.seed, rate=RATE, strict=True,
                node_settings={key: str(value) for key, value in QUICK_ROUNDS.items()}, folder=options.out,
                clients=MovingWorkload())
    try:
        check_folder(plan)
    except ValueError as e:
        parser.error(str(e))
    if reason := sandbox.why_no_namespaces():
        sys.exit(f"This test cannot run here: {reason}.")
    return session.run(plan, lambda _plan, _workload, scratch, folder: LinkSession(plan, scratch, folder, options))
