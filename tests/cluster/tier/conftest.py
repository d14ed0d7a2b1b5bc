"""The fixtures of the tests of the S3 client and of tiered clusters."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.tier.driver import Driver
from tests.cluster.tier.faulty_store import FaultyStore
from tests.cluster.tier.mock_store import MockStore
from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.support.harness.object_store import ObjectStore


@pytest.fixture
def store() -> Iterator[MockStore]:
    with MockStore() as mock:
        yield mock


@pytest.fixture
def s3(store: MockStore) -> Iterator[Driver]:
    """A client of `store`, with static credentials."""
    with Driver() as driver:
        yield driver.open(store.url)


@pytest.fixture
def bucket() -> Iterator[FaultyStore]:
    """The store of the clusters that `start_tiered` starts."""
    with FaultyStore() as mock:
        yield mock


@pytest.fixture
def seaweedfs(tmp_path: Path) -> Iterator[ObjectStore]:
    """A real store, for start_tiered(store=seaweedfs). The test needs the mark `slow`."""
    with ObjectStore(tmp_path / "seaweedfs") as real:
        yield real


@pytest.fixture
def start_tiered(fluxmq: str, bucket: FaultyStore) -> Iterator[Callable[..., TieredCluster]]:
    """A function that starts a TieredCluster. All clusters that it starts share `bucket`, unless they get a store."""
    with ExitStack() as stack:
        def start(nodes: int = 1, properties: dict[str, Any] | None = None, store: Any = bucket,
                  **options: Any) -> TieredCluster:
            cluster = stack.enter_context(TieredCluster(store, nodes, properties, **{"fluxmq": fluxmq} | options))
            cluster.start()
            return cluster
        yield start


@pytest.fixture
def tiered(start_tiered: Callable[..., TieredCluster]) -> TieredCluster:
    """One running node with `bucket` as its store."""
    return start_tiered()
