"""Everything that defines one run, and the anomalies that docs/concepts/durability.md allows in it."""

import enum
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from jepsen.runner.interface import Workload

ROOT = Path(__file__).resolve().parents[2]
RESULTS = ROOT / "build" / "jepsen"
BUSY_TOPIC = "profile-busy"  # it takes the write load of the production profile
SEGMENT_S, RETAINED_S = 10, 40  # the seconds of that load in one segment, and in all that retention keeps

# The ways in which a history shows that acknowledged records were lost and their offsets were used again. A
# retried record then has two offsets, and a consumer whose offset lies beyond the end of the log starts again.
LOST_RECORDS = ("unseen", "lost-write", "torn-transaction", "inconsistent-offsets", "poll-skip", "int-poll-skip",
                "nonmonotonic-poll", "int-nonmonotonic-poll", "nonmonotonic-send", "int-nonmonotonic-send",
                "lost-last-value", "resurrected-key", "duplicate", "processed-twice", "lost-acknowledgement",
                "skipped-record")


class Loss(enum.Enum):
    """What a fault takes from a node."""

    NOTHING = enum.auto()
    PAGE_CACHE = enum.auto()
    DISK = enum.auto()


@dataclass(frozen=True)
class Choice:
    """One entry of --faults."""

    kind: str
    target: str | None = None  # None: the schedule chooses

    def __str__(self) -> str:
        return f"{self.kind}:{self.target}" if self.target else self.kind


@dataclass(frozen=True)
class Step:
    """One fault of a schedule or of a script."""

    kind: str
    target: str
    seconds: float = 0
    seed: int = 0  # for the choices that depend on the state of the cluster
    second: "Step | None" = None  # it begins and ends while this fault is in force
    variant: int | None = None  # of a kind that has several; None: the seed chooses
    at_s: float = 0  # in a script, it begins no earlier than this


@dataclass(frozen=True)
class Profile:
    """The production profile. jepsen/profile/options.py describes the fields."""

    disk_mb_per_s: float = 30
    sync_ms: float = 2
    read_ms: float = 2
    link_ms: float = 2
    load_percent: float = 50
    offsets: float = 200_000
    pause_s: float = 1
    return_s: float = 10
    fs: str = "ext4"
    tools: Path = ROOT / "build" / "release"

    @property
    def load_mb_per_s(self) -> float:
        return self.disk_mb_per_s * self.load_percent / 100

    @property
    def disk_size_mb(self) -> int:
        """A disk may take its whole size in memory, so it is not much larger than what retention keeps."""
        return round(1024 + self.load_mb_per_s * (RETAINED_S + SEGMENT_S))


@dataclass
class Plan:
    workload: str
    faults: list[Choice]
    fluxmq: Path  # it also compares the replicas of Apache Kafka
    kafka: Path | None = None  # the folder of its jars, if Apache Kafka is tested
    seed: int = 1
    nodes: int = 3
    # The load goes on until all three have been reached.
    seconds: float = 0
    fault_count: int = 0
    operation_count: int = 0
    rate: float = 200
    acks: str = "all"
    node_settings: dict[str, str] = field(default_factory=dict)
    topic_settings: dict[str, str] = field(default_factory=dict)
    patience_s: float = 120  # for a start, and for recovery after healing
    strict: bool = False
    folder: Path | None = None
    profile: Profile | None = None
    old: Path | None = None  # the nodes start with this binary, and `upgrade` switches between it and `fluxmq`
    # A script replaces the schedule. Its nodes keep the default timers, and store on the machine's own disk.
    script: Sequence[Step] = ()
    clients: "Workload | None" = None  # None: `workload` names them
    # Prometheus can reach the nodes. Each has its own disk even with a script, so no alert depends on the machine.
    is_monitored: bool = False
    log_disks_mb: Sequence[int] = ()  # if set, each node has these disks for its logs, apart from its metadata
    racks: int = 0  # the nodes are dealt to this many racks, and each rack has one voter

    @property
    def voters(self) -> int:
        """The nodes with the lowest ids vote."""
        return self.racks or (3 if self.profile else self.nodes)

    @property
    def broker(self) -> str:
        return "kafka" if self.kafka else "fluxmq"

    @property
    def slows_disks(self) -> bool:
        return any(choice.kind == "disk-slow" for choice in self.faults)

    @property
    def syncs_before_acknowledging(self) -> bool:
        default = self.node_settings.get("log.flush.interval.messages", None if self.kafka or self.old else "1")
        return self.topic_settings.get("flush.messages", default) == "1"

    def why_loss_is_allowed(self, losses: Collection[tuple[Loss, int]]) -> str | None:
        """`losses` has, for each fault of the run, what it took and from how many nodes."""
        if self.strict or not losses:
            return None
        if self.acks != "all":
            return f"the producers used acks={self.acks}"
        if self.topic_settings.get("unclean.leader.election.enable", "").lower() == "true":
            return "unclean leader election was enabled"
        min_isr = min(3, int(self.topic_settings.get("min.insync.replicas", 2)))
        for loss, nodes in losses:
            if nodes >= min_isr and loss is Loss.DISK:
                return f"{nodes} of the nodes lost their disks at once, with a min ISR of {min_isr}"
            if nodes >= min_isr and loss is Loss.PAGE_CACHE and not self.syncs_before_acknowledging:
                return f"{nodes} of the nodes lost unsynced data at once, with a min ISR of {min_isr}"
        return None
