"""The binary runs on x86-64 processors without AVX2, PCLMULQDQ or SSE4.2, which qemu-user emulates."""

import platform
import re

import pytest

from tests.cluster.platforms.written import Written
from tests.support.harness.broker import Broker
from tests.support.harness.wire import kafka as wire

pytestmark = [pytest.mark.packages("qemu-user"),
              pytest.mark.skipif(platform.machine() != "x86_64", reason="it needs the x86-64 binary")]

CODECS = {"uncompressed": wire.NONE, "gzip": wire.GZIP, "snappy": wire.SNAPPY, "lz4": wire.LZ4, "zstd": wire.ZSTD}
# The function that computes the CRC of a long batch. Westmere adds PCLMULQDQ to Nehalem's SSE4.2.
CRC_FUNCTIONS = {"qemu64": "crc_table", "Nehalem": "crc_sse42", "Westmere": "crc_sse42x3"}


def write_every_codec(node, logs):
    """A batch of many small records would take the AVX2 path. A topic with another codec compresses it again."""
    for log in logs:
        for codec in CODECS.values():
            log.write(node, records=200, value_bytes=40, compression=codec)


@pytest.mark.parametrize("processor", CRC_FUNCTIONS)
def test_serves_every_codec(fluxmq, tmp_path, processor):
    trace = tmp_path / "trace"
    logs = [Written(name) for name in ("producer", *CODECS)]
    with Broker(fluxmq=fluxmq) as node:
        with node.start().connect() as conn:
            wire.create_topics(conn, [wire.Topic(log.topic, configs={"compression.type": log.topic}) for log in logs])
        write_every_codec(node, logs)
        node.kill()

        node.wrapper = ["qemu-x86_64", "-cpu", processor, "-d", "in_asm", "-D", str(trace)]
        node.start()
        write_every_codec(node, logs)
        for log in logs:
            log.await_on(node)
        node.kill()

        node.wrapper = []
        node.start()
        for log in logs:
            log.await_on(node)
    executed = set(re.findall(r"^IN: (\w+)", trace.read_text(), re.M))  # qemu names the code that it translates.
    assert CRC_FUNCTIONS[processor] in executed
    assert not [name for name in executed if "avx2" in name or "vpclmul" in name]
