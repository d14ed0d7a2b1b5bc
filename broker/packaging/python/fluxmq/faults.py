"""The faults of `fluxmq lab fault` as methods. Times are in seconds."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Literal, TypedDict

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Aim(TypedDict, total=False):
    """The request that a fault waits for."""

    api: str
    nth: int
    topic: str
    client_id: str
    when: Literal["before", "after"]


def duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{round(seconds * 1000)}ms"


class Faults(ABC):
    """A method returns once its fault has taken effect or, if the fault waits for a request, is armed.

    Without `seconds`, the fault of a node lasts until heal().
    """

    @abstractmethod
    def fault(self, text: str) -> None:
        """Injects a fault that is written as on the command line."""

    def _inject(self, name: str, aim: Aim, seconds: float | None = None, **keys: object) -> None:
        for key, value in {**keys, **aim, "for": duration(seconds)}.items():
            if ":" in str(value):
                raise ValueError(f"a fault's {key} cannot contain a colon: {value!r}")
            if value is not None:
                name += f":{key.replace('_', '-')}={value}"
        self.fault(name)

    def kill(self, node: int | None = None, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Ends a node with SIGKILL."""
        self._inject("kill", aim, seconds, node=node)

    def stop(self, node: int | None = None, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Stops a node cleanly."""
        self._inject("stop", aim, seconds, node=node)

    def pause(self, node: int | None = None, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Freezes a node, whose connections stay open."""
        self._inject("pause", aim, seconds, node=node)

    def isolate(self, node: int | None = None, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Cuts a node off from the network."""
        self._inject("isolate", aim, seconds, node=node)

    def delay(self, by: float | None = None, *, node: int | None = None, seconds: float | None = None,
              **aim: Unpack[Aim]) -> None:
        """Adds latency to requests."""
        self._inject("delay", aim, seconds, by=duration(by), node=node)

    def rolling_restart(self, **aim: Unpack[Aim]) -> None:
        """Restarts each node in turn."""
        self._inject("rolling-restart", aim)

    def move_leader(self, node: int | None = None, **aim: Unpack[Aim]) -> None:
        """Gives partitions another leader."""
        self._inject("move-leader", aim, node=node)

    def move_coordinator(self, **aim: Unpack[Aim]) -> None:
        """Gives the application another coordinator."""
        self._inject("move-coordinator", aim)

    def lost_response(self, *, node: int | None = None, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Lets a request take effect, and drops its response."""
        self._inject("lost-response", aim, seconds, node=node)

    def error(self, error: str | None = None, *, node: int | None = None, seconds: float | None = None,
              **aim: Unpack[Aim]) -> None:
        """Answers a request with one of Kafka's errors, such as "NOT_ENOUGH_REPLICAS"."""
        self._inject("error", aim, seconds, error=error, node=node)

    def rebalance(self, **aim: Unpack[Aim]) -> None:
        """Forces the application's consumer group to rebalance."""
        self._inject("rebalance", aim)

    def fence_producer(self, **aim: Unpack[Aim]) -> None:
        """Takes over the application's transactional id."""
        self._inject("fence-producer", aim)

    def kill_app(self, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Kills the lab's `command`, and starts it again."""
        self._inject("kill-app", aim, seconds)

    def stop_app(self, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Sends SIGTERM to the lab's `command`, and starts it again."""
        self._inject("stop-app", aim, seconds)

    def pause_app(self, *, seconds: float | None = None, **aim: Unpack[Aim]) -> None:
        """Freezes the lab's `command`, and wakes it after its replacement has started."""
        self._inject("pause-app", aim, seconds)

    def bad_input(self, **aim: Unpack[Aim]) -> None:
        """Writes a record that cannot be parsed to the lab's `input`."""
        self._inject("bad-input", aim)

    def aborted_input(self, **aim: Unpack[Aim]) -> None:
        """Writes records to the lab's `input` in a transaction, and aborts it."""
        self._inject("aborted-input", aim)

    def heal(self) -> None:
        """Ends all faults."""
        self.fault("heal")
