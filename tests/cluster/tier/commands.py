"""What the tests of `fluxmq tier` share."""

import json
from typing import Any

from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

OWNER = "fluxmq/owner"


def out(c: TieredCluster, *words: str) -> str:
    done = c.cli(*words)
    assert done.returncode == 0, (words, done.stdout, done.stderr)
    return done.stdout


def result(c: TieredCluster, *words: str) -> Any:
    return json.loads(out(c, *words, "--json"))


def refuses(c: TieredCluster, text: str, *words: str, code: int = 1) -> str:
    """Returns what the command has printed before it gave up."""
    done = c.cli(*words)
    assert done.returncode == code and text in done.stderr, (words, done.returncode, done.stdout, done.stderr)
    return done.stdout


def status(c: TieredCluster, *words: str) -> Any:
    done = c.cli("tier", "status", *words, "--json")
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert done.returncode == (0 if report["well"] else 1) and report["well"] == (not report["findings"]), report
    return report


def findings(c: TieredCluster, kind: str, *words: str) -> list[str]:
    return [finding["text"] for finding in status(c, *words)["findings"] if finding["kind"] == kind]


def await_finding(c: TieredCluster, kind: str, text: str = "") -> None:
    patiently(lambda: any(text in found for found in findings(c, kind)), c.patience, 0.1, f"the finding {kind}: {text}")


def await_uploads(c: TieredCluster, topic: str, above: int = -1) -> list[int]:
    """Waits until all is well, only active segments are left to upload and the heads are stored. Returns the ends."""
    def ends() -> list[int] | None:
        report = status(c, topic)
        rows = report["partitions"]
        if not report["well"] or rows[0]["tiered_end_offset"] <= above or any(
                active_segment(c, row) > row["tiered_end_offset"] for row in rows):
            return None
        heads = {p["partition"]: p["end_offset"] for folder in result(c, "tier", "list")["folders"]
                 if folder["folder"] == rows[0]["folder"] for p in folder["partitions"]}
        tiered = [row["tiered_end_offset"] for row in rows]
        return tiered if tiered == [heads.get(row["partition"], 0) for row in rows] else None
    return patiently(ends, c.patience, 0.1, f"the uploads of {topic}")


def active_segment(c: TieredCluster, row: Any) -> int:
    folder = f"/{row['topic']}-{row['partition']}/"
    return max((int(path[-24:-4]) for path in c.nodes[row["leader"]].segments() if folder in path), default=0)


def inherit(c: TieredCluster, topic: str, written: dict[int, int], end: int, partition: int = 0) -> None:
    """Asserts that the partition ends at `end`, and has the batches of `written` below it."""
    c.written[topic, partition] = {base: crc for base, crc in written.items() if base < end}
    patiently(lambda: c.offset(topic, wire.LATEST, partition) == end, c.patience, 0.05, f"the end offset {end}")
    c.check_readable(topic, partition)
