"""The kinds of fault, what each needs of the machine, and the syntax of --faults."""

import shutil
from collections.abc import Callable
from dataclasses import dataclass

from jepsen.faults import clocks, disks, files, lasting, links, operations, partitions, processes, voters
from jepsen.faults.fault import Aim, Fault
from jepsen.faults.targets import LAST_ISR, ONE_NODE, SEVERAL_NODES
from jepsen.runner.nodes import faketime_library, why_no_disks
from jepsen.runner.plan import Choice, Loss, Plan
from jepsen.runner.sandbox import why_no_namespaces
from tests.support.harness.links import TUN

ANY = (*ONE_NODE, *SEVERAL_NODES)
NOT_ALL = (*ONE_NODE, "majority")


@dataclass(frozen=True)
class Kind:
    apply: Callable[[Aim], Fault]
    targets: tuple[str, ...]  # a kind without targets is only for scripts
    needs: tuple[str, ...] = ()
    loss: Loss = Loss.NOTHING
    overlaps: bool = False  # whether a node may also be killed, stopped or paused meanwhile
    in_mix: bool = True

    def usual_targets(self, plan: Plan) -> list[str]:
        """Unless --faults names the target, a fault stays within what the cluster must survive without loss."""
        harmless = self.loss is Loss.NOTHING or (self.loss is Loss.PAGE_CACHE and plan.syncs_before_acknowledging)
        return [target for target in self.targets if target in (ANY if harmless else ONE_NODE)]

    def why_not(self, plan: Plan) -> str | None:
        all_vote = plan.voters == plan.nodes and all(choice.kind != "join" for choice in plan.faults)
        fixed_nodes = plan.profile or plan.workload in ("secure", "admin", "compact", "share-admin")
        checks: dict[str, Callable[[], str | None]] = {
            "network": why_no_namespaces,
            "disk": lambda: "the production profile does not offer it" if plan.profile else why_no_disks(),
            "votes": lambda: None if all_vote else "it needs every node to be a voter",
            "old": lambda: None if plan.old else "it needs --old with the binary of an earlier release",
            "growth": lambda: "this workload or profile needs a fixed set of nodes" if fixed_nodes else None,
            "tun": lambda: None if TUN.exists() else f"it needs {TUN}",
            "faketime": lambda: None if faketime_library() else "it needs the package libfaketime",
            "faultio": lambda: None if shutil.which("cc") else "it needs a C compiler",
            "fluxmq": lambda: "it works only with fluxmq" if plan.kafka else None}
        return next(filter(None, (checks[need]() for need in self.needs)), None)


KINDS = {
    "kill": Kind(processes.kill, (*ANY, LAST_ISR)),
    "stop": Kind(processes.stop, ANY),
    "pause": Kind(processes.pause, ANY),
    "isolate": Kind(partitions.isolate, ANY, ("network",), overlaps=True),
    "halves": Kind(partitions.halves, NOT_ALL, ("network",), overlaps=True),
    "bridge": Kind(partitions.bridge, ONE_NODE, ("network",), overlaps=True),
    "one-way": Kind(partitions.one_way, NOT_ALL, ("network",), overlaps=True),
    "flap": Kind(partitions.flap, ANY, ("network",), overlaps=True),
    "loss": Kind(links.loss, ANY, ("network", "tun"), overlaps=True),
    "delay": Kind(links.delay, ANY, ("network", "tun"), overlaps=True),
    "clock": Kind(clocks.jump, ANY, ("faketime",), overlaps=True),
    "disk-full": Kind(disks.full, ANY, ("disk",)),
    "disk-slow": Kind(disks.slow, ANY, ("faultio",)),
    "disk-fail": Kind(disks.failing, ANY, ("faultio",), Loss.PAGE_CACHE),
    "power-loss": Kind(disks.power_loss, (*ANY, LAST_ISR), ("disk",), Loss.PAGE_CACHE),
    "damage": Kind(files.damage, ONE_NODE, ("fluxmq", "votes"), Loss.DISK),
    "wipe": Kind(files.wipe, (*ONE_NODE, LAST_ISR), ("votes",), Loss.DISK),
    "voters": Kind(voters.change, ONE_NODE, ("fluxmq", "votes")),
    "upgrade": Kind(operations.upgrade, ANY, ("fluxmq", "old"), in_mix=False),
    "join": Kind(operations.join, ("all",), ("fluxmq", "growth"), in_mix=False),
    "retire": Kind(voters.retire, (), in_mix=False),
    "link-outage": Kind(partitions.link_outage, (), in_mix=False),
    "lost-tails": Kind(files.lost_tails, (), in_mix=False),
    "rot": Kind(lasting.rot, (), in_mix=False),
    "dead-disk": Kind(lasting.dead_disk, (), in_mix=False),
    "dead-node": Kind(lasting.dead_node, (), in_mix=False),
    "new-node": Kind(lasting.new_node, (), in_mix=False),
    "crash-loop": Kind(lasting.crash_loop, (), in_mix=False),
    "hung-disk": Kind(lasting.hung_disk, (), ("faultio",), in_mix=False),
    "return": Kind(lasting.return_node, (), in_mix=False),
}
OFFERED = tuple(name for name, kind in KINDS.items() if kind.targets)
MIX = tuple(name for name, kind in KINDS.items() if kind.in_mix)

GROUPS = {
    "partition": ("isolate", "halves", "bridge", "one-way", "flap"),
    "disk": ("disk-full", "disk-slow", "disk-fail"),
    "mix": MIX,
    "none": (),
}

OTHER_NAMES = {"isolation": "isolate", "flapping": "flap", "partitions": "partition", "power": "power-loss",
               "clock-jump": "clock", "all": "mix"}


def parse(text: str) -> list[Choice]:
    """Reads a list such as `kill:leader,partition`. A group with a target means its kinds that take this target."""
    choices = []
    for word in text.split(","):
        name, _, target = word.strip().partition(":")
        name = OTHER_NAMES.get(name, name)
        if name not in OFFERED and name not in GROUPS:
            raise ValueError(f"there is no fault {name!r}; choose from {', '.join([*OFFERED, *GROUPS])}")
        kinds = GROUPS.get(name, (name,))
        fitting = [Choice(kind, target or None) for kind in kinds if not target or target in KINDS[kind].targets]
        if kinds and not fitting:
            raise ValueError(f"{name} cannot be aimed at {target!r}; choose from {', '.join(KINDS[kinds[0]].targets)}")
        choices += fitting
    return choices


def drop_unavailable(plan: Plan) -> list[str]:
    """Removes the faults that cannot be made here from the plan, and returns a sentence for each."""
    reasons = {choice.kind: reason for choice in plan.faults if (reason := KINDS[choice.kind].why_not(plan))}
    plan.faults = [choice for choice in plan.faults if choice.kind not in reasons]
    return [f"The fault {kind} cannot be used here: {reason}." for kind, reason in reasons.items()]
