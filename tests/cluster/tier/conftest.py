"""The fixtures of the tests of the S3 client."""

from collections.abc import Iterator

import pytest

from tests.cluster.tier.driver import Driver
from tests.cluster.tier.mock_store import MockStore


@pytest.fixture
def store() -> Iterator[MockStore]:
    with MockStore() as mock:
        yield mock


@pytest.fixture
def s3(store: MockStore) -> Iterator[Driver]:
    """A client of `store`, with static credentials."""
    with Driver() as driver:
        yield driver.open(store.url)
