"""The named workloads. README.md describes them."""

from collections.abc import Callable

from jepsen.clients.agents import JAVA, LIBRDKAFKA
from jepsen.clients.settings import Group
from jepsen.runner import interface
from jepsen.workloads import keyed, share
from jepsen.workloads.acls import ForbiddenWriter
from jepsen.workloads.churn import Mover, TopicChurn
from jepsen.workloads.load import PREFIX, TOPICS, Actor
from jepsen.workloads.pipeline import Pipeline
from jepsen.workloads.processes import Member, OffsetReader, Process, Sender, Transactor, Transformer
from jepsen.workloads.schemas import Registrar, SchemaReader
from jepsen.workloads.workload import Workload

GROUPS = [Group(f"{PREFIX}classic", "classic", TOPICS[0]), Group(f"{PREFIX}consumer", "consumer", TOPICS[1])]
BOTH = (LIBRDKAFKA, JAVA)


def several(count: int, actor: Callable[[], Actor]) -> list[Actor]:
    return [actor() for _ in range(count)]


def in_both_groups(member: Callable[[str, Group], Actor], libraries: tuple[str, ...]) -> list[Actor]:
    return [*(member(library, group) for group in GROUPS for library in libraries), *map(OffsetReader, GROUPS)]


WORKLOADS: dict[str, Callable[[], interface.Workload]] = {
    "queue": lambda: Workload(several(6, Process)),
    "pipeline": lambda: Workload([Pipeline(), *several(2, Process)]),
    "groups": lambda: Workload([*in_both_groups(Member, BOTH), *several(3, Sender), Process(JAVA)]),
    "txn": lambda: Workload(several(5, Transactor)),
    "exactly-once": lambda: Workload([*in_both_groups(Transformer, BOTH), Transactor(JAVA)]),
    "compact": lambda: Workload([*several(4, Process), *several(3, keyed.KeyedWriter), keyed.KeyedReader()],
                                node_settings=keyed.NODE_SETTINGS, more_topics=[keyed.TOPIC]),
    "admin": lambda: Workload([*several(5, Process), Transactor(), TopicChurn(), Mover()]),
    "secure": lambda: Workload([ForbiddenWriter(), *in_both_groups(Transformer, (LIBRDKAFKA,)), *several(4, Process)],
                               secure=True),
    "schemas": lambda: Workload([*several(3, Process), *several(5, Registrar), SchemaReader()]),
    "share": lambda: share.workload(with_operator=False),
    "share-admin": lambda: share.workload(with_operator=True),
}
