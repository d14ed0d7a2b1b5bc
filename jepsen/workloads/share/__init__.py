"""The workloads `share` and `share-admin`. checker/queues.py judges their record."""

from jepsen.clients.agents import JAVA, LIBRDKAFKA
from jepsen.workloads.load import PREFIX, Actor
from jepsen.workloads.processes import Process
from jepsen.workloads.share import topics
from jepsen.workloads.share.group import ShareGroup
from jepsen.workloads.share.members import LibraryMember, RawMember
from jepsen.workloads.share.random_operator import RandomOperator
from jepsen.workloads.share.writers import KeyedWriter, TransactionalWriter, Writer
from jepsen.workloads.workload import Workload


def workload(with_operator: bool) -> Workload:
    raw, libraries, rewound = (f"{PREFIX}share-{name}" for name in ("raw", "libraries", "rewound"))
    groups = [ShareGroup([RawMember(raw) for _ in range(5)], "latest"),
              ShareGroup([LibraryMember(libraries, library) for library in (LIBRDKAFKA, JAVA)], "earliest")]
    actors: list[Actor] = [Process(), Process(), Writer(), TransactionalWriter(), TransactionalWriter(), KeyedWriter()]
    if with_operator:
        groups.append(ShareGroup([RawMember(rewound, is_final=False) for _ in range(2)], "earliest"))
        actors.append(RandomOperator([raw, libraries, rewound], rewound))
    for group in groups:
        actors += [*group.members, group]
    return Workload(actors, node_settings=topics.NODE_SETTINGS, more_topics=[*topics.QUEUES, topics.STATE])
