"""What the runner and a workload give to each other.

The runner starts the nodes, and then calls `setup`, `run`, `final_read` and `close`, in that order. It applies the
faults while `run` is under way, and heals all of them before `final_read`.
"""

import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from jepsen.runner.plan import Step
from tests.support.harness.certificates import Authority, Identity
from tests.support.harness.cluster import Cluster

CLIENT_PRINCIPAL = "User:CN=client"


class Recorder(Protocol):
    """Writes history.edn and observations.edn. Any thread may call it."""

    @property
    def operation_count(self) -> int:
        """How many operations have completed."""

    @property
    def ok_count(self) -> int:
        """How many operations have succeeded, not counting empty polls."""

    @property
    def failed_count(self) -> int:
        """How many sends, polls and transactions have ended as :fail or :info."""

    def nemesis(self, f: str, value: str, error: str | None = None) -> None:
        """Writes one line of `:process :nemesis` to the history."""

    def observe(self, f: str, **fields: object) -> None:
        """Writes one line to observations.edn."""

    def close(self) -> None:
        """Completes every open operation as :info, and closes the files."""


@dataclass(frozen=True)
class Security:
    """Every listener asks for a certificate. `admin` is a super user, and `client` may do only what ACLs allow."""

    authority: Authority
    admin: Identity
    client: Identity  # its principal is CLIENT_PRINCIPAL


@dataclass(frozen=True)
class Context:
    cluster: Cluster  # for `bootstrap`, `create`, `ask` and `nodes[i].connect()`, which connect as a super user
    security: Security | None
    recorder: Recorder
    stop: threading.Event  # set when `run` must return
    folder: Path  # the result folder, which also takes the clients' logs
    seed: int
    rate: float  # operations per second of all clients together, at most
    acks: str  # "all", "1" or "0"
    topic_settings: Mapping[str, str]  # for every topic; they override the workload's own


@dataclass
class Strike:
    """A step that has been applied. Its times are those of time.monotonic()."""

    step: Step
    victims: Sequence[int]
    began: float
    healed: float = 0


class Witness:
    """The runner calls it around each fault, and waits for it. If the cluster stalls, it raises NotReady."""

    def before_fault(self, step: Step) -> None:
        """The victims have not been chosen yet."""

    def during_fault(self, strike: Strike) -> None:
        """The fault stays in force until this returns."""

    def after_fault(self, strike: Strike) -> None:
        """The cluster has recovered."""


class Workload(Protocol):
    @property
    def actors(self) -> Sequence[Witness]:
        """Those that the runner tells of each fault."""

    @property
    def secure(self) -> bool:
        """Whether the nodes must use TLS and ACLs."""

    @property
    def node_settings(self) -> Mapping[str, str]:
        """Lines for server.properties, which both fluxmq and Apache Kafka accept."""

    def prepare(self) -> None:
        """Installs and builds the clients. Only this method can reach the machine's network."""

    def setup(self, context: Context) -> None:
        """Creates the topics and the ACLs, while the cluster is healthy."""

    def run(self, context: Context) -> None:
        """Runs the clients until `context.stop` is set. The runner calls it in a thread of its own."""

    def final_read(self, context: Context) -> None:
        """Reads everything. If it has to give up, it records the observation :incomplete."""

    def close(self) -> None:
        """Ends the clients' processes. The runner also calls it after an error, at any stage."""

    def topics(self) -> Sequence[str]:
        """The topics that are under load and are never deleted. Faults aim at their leaders."""

    def groups(self) -> Sequence[str]:
        """The consumer groups in use. Faults aim at their coordinators."""

    def transactional_ids(self) -> Sequence[str]:
        """The transactional ids in use. Faults aim at their coordinators."""
