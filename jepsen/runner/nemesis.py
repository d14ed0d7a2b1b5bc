"""Applies the schedule's faults to the nodes, and records them in the history."""

import contextlib
import random
import time
from collections.abc import Callable, Iterator

from jepsen.faults import targets
from jepsen.faults.catalogue import KINDS
from jepsen.faults.fault import Aim, eventually
from jepsen.runner.interface import Strike, Workload
from jepsen.runner.nodes import Nodes
from jepsen.runner.plan import Loss, Step


class Nemesis:
    def __init__(self, nodes: Nodes, workload: Workload, say: Callable[[str], None]) -> None:
        self.nodes, self.workload, self.say = nodes, workload, say
        self.proven: list[str] = []  # the kind of each fault that a probe found in force
        self.losses: set[tuple[Loss, int]] = set()

    def aim(self, step: Step) -> Aim:
        rng = random.Random(step.seed)
        victims, role = targets.resolve(step.target, self.nodes, self.workload, rng)
        return Aim(self.nodes, victims, role, self.workload.topics(), rng, step.variant)

    @contextlib.contextmanager
    def in_force(self, kind: str, aim: Aim) -> Iterator[None]:
        record = self.nodes.recorder.nemesis
        record(f"start-{kind}", str(aim))
        self.losses.add((KINDS[kind].loss, len(aim.victims)))
        fault = KINDS[kind].apply(aim)
        probe = next(fault)
        record(f"start-{kind}", f"{aim}: {probe.text}", None if probe.in_force else "not-in-force")
        self.say(f"{kind}, {aim}: {probe.text}" + ("" if probe.in_force else " (NOT in force)"))
        if probe.in_force:
            self.proven.append(kind)
        yield
        record(f"stop-{kind}", str(aim))
        next(fault, None)
        record(f"stop-{kind}", str(aim))

    def apply(self, step: Step) -> Strike:
        """Returns when the fault has been healed."""
        for actor in self.workload.actors:
            actor.before_fault(step)
        aim = self.aim(step)
        strike = Strike(step, aim.victims, time.monotonic())
        with contextlib.ExitStack() as faults:
            if step.target == targets.LAST_ISR:
                self.shrink_isr(aim, faults)
            second = step.second and (step.second.kind, self.aim(step.second))  # while the cluster still answers
            faults.enter_context(self.in_force(step.kind, aim))
            if second:
                time.sleep(step.seconds / 2)
                faults.enter_context(self.in_force(*second))
            time.sleep(step.second.seconds if step.second else step.seconds)
            for actor in self.workload.actors:
                actor.during_fault(strike)
        strike.healed = time.monotonic()
        return strike

    def shrink_isr(self, aim: Aim, faults: contextlib.ExitStack) -> None:
        """Pauses the last victim, a follower, until the other victims alone hold some acknowledged records."""
        follower, nodes = aim.victims.pop(), self.nodes
        faults.enter_context(self.in_force("pause", Aim(nodes, [follower], "a follower", aim.topics, aim.rng)))
        eventually(lambda: all(follower not in p.isr for p in nodes.partitions(list(aim.topics)).values()), 30)
        goal = nodes.recorder.ok_count + 500
        eventually(lambda: nodes.recorder.ok_count >= goal, 30)
