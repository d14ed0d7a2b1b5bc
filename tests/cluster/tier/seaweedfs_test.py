"""The S3 client works with SeaweedFS, with and without TLS. A note gives the client's MiB for each second of its CPU.

That figure means something only if $FLUXMQ_S3_DRIVER names a build without sanitizers.
"""

import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.tier import scenarios
from tests.cluster.tier.driver import Driver, Result
from tests.cluster.tier.scenarios import MIB
from tests.support.harness.certificates import Authority
from tests.support.harness.object_store import ObjectStore

pytestmark = [pytest.mark.slow, pytest.mark.build("asan", "s3_driver")]


def rates(s3: Driver) -> str:
    def rate(result: Result) -> int:
        return round(256 / (result.expect().cpu_us / 1e6))

    put = s3.put("rate", random.Random(2).randbytes(16 * MIB), repeat=16)
    return f"PUT {rate(put)}, ranged GET {rate(s3.get_range('rate', 4 * MIB, 4 * MIB, repeat=64))}"


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_seaweedfs(scheme: str, tmp_path: Path, record_property: Callable[[str, str], None]) -> None:
    ca = Authority(tmp_path)
    identity = ca.issue("/CN=store", hosts=["127.0.0.1"]) if scheme == "https" else None
    with ObjectStore(tmp_path / "store", identity) as store, Driver() as s3:
        s3.open(store.url, ca=ca.certificate, backoff_ms=0)
        scenarios.objects_come_back(s3)
        scenarios.one_of_several_writers_creates_an_object(s3)
        scenarios.listings_are_complete(s3)
        assert abs(s3.list_keys("k").entries[0][3] / 1000 - time.time()) < 3600
        record_property("note", f"MiB for each second of CPU over {scheme}: {rates(s3)}")

        s3.clock_offset_ms = 5 * 3600_000
        assert round(s3.get("k").expect("CLOCK_SKEW", "ahead of").skew_ms / 3600_000) == 5
        s3.clock_offset_ms = 0
        scenarios.wrong_settings_are_named(s3, store.url, ca=ca.certificate)

        s3.open(store.url, ca=ca.certificate).get("k").expect()
        store.kill()
        s3.get("k").expect("UNREACHABLE")
        store.start()
        assert s3.get("k").expect().content == b"1"
