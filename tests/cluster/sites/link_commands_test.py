"""Runs the `fluxmq link` commands of the guides to a second site and to a migration, in the order of their pages."""

import re
import shlex
import subprocess
from pathlib import Path

import pytest

from tests.cluster.links.go_back_test import commit, committed
from tests.support.harness.cluster_links import PATIENCE, Link, batches, produce, two_clusters
from tests.support.harness.wait import eventually

pytestmark = pytest.mark.slow

GUIDES = Path(__file__).resolve().parents[3] / "docs"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "super.users": "User:ANONYMOUS"}


class Guide:
    """The hosts a1, a2, a3 and kafka are the old cluster. The others, and the default address, are the new one."""

    def __init__(self, page, old, new, folder):
        self.old, self.new, self.folder = old, new, folder
        self.lines = re.findall(r"(?m)^ *fluxmq ((?:link|topic delete) .*)$", (GUIDES / page).read_text())

    def run(self, *actions):
        for action in actions:
            line = re.sub(r"\b(a\d|kafka):9092", self.old.bootstrap, self.lines.pop(0))
            words = shlex.split(re.sub(r"\bb\d:9092", self.new.bootstrap, line))
            assert words[1] == action
            words += [] if "--bootstrap" in words else ["--bootstrap", self.new.bootstrap]
            done = subprocess.run([self.new.nodes[1].binary, *words], cwd=self.folder, stdin=subprocess.DEVNULL,
                                  capture_output=True, text=True, timeout=PATIENCE, check=False)
            assert done.returncode == 0, (words, done.stdout, done.stderr)


@pytest.mark.parametrize("is_planned", [False, True])
def test_second_site(options, tmp_path, is_planned):
    with two_clusters(options.fluxmq) as (a, b):
        guide = Guide("links/failover.md", a, b, tmp_path)
        a.create("orders", 1, 1)
        produce(a, "orders", [b"first"])
        guide.run("check", "create", "describe")
        Link(b, a, "site-a").wait_caught_up(["orders"])
        if is_planned:
            del guide.lines[:2]
            guide.run("promote")
        else:
            a.kill(1)
            guide.run("failover", "failover")
            del guide.lines[0]
            a.start()
            produce(a, "orders", [b"surplus"])
        assert produce(b, "orders", [b"second"]) == 1
        guide.run("create", "reverse", "reverse", "promote")
        assert is_planned or "surplus" in (tmp_path / "lost.json").read_text()
        assert produce(a, "orders", [b"third"]) == 2
        guide.run("reverse")
        link = Link(b, a, "site-a")
        link.wait_caught_up(["orders"])
        assert not link.differences("orders")

        # In a drill, production goes on in A.
        link.json("failover", "--yes")
        produce(b, "orders", [b"test", b"test"])
        commit(b, "g", "orders", 5)
        assert produce(a, "orders", [b"fourth"]) == 3
        commit(a, "g", "orders", 2)
        guide.run("delete", "recopy")
        link.wait_caught_up(["orders"])
        assert not link.differences("orders") and not guide.lines
        assert eventually(lambda: committed(b, "g", "orders") == 2, PATIENCE, 0.1)


def test_way_in_and_back(options, tmp_path):
    with two_clusters(options.fluxmq, source_properties=AUTHORIZER, target_properties=AUTHORIZER) as (old, new):
        guide = Guide("deploy/migrate-from-kafka.md", old, new, tmp_path)
        for topic in ("orders", "payments"):
            old.create(topic, 1, 1)
            produce(old, topic, [b"first"])
        guide.run("check", "create", "describe", "promote", "promote")
        assert produce(new, "orders", [b"second"]) == 1
        guide.lines.append(guide.lines.pop(0))  # The way back needs the link.
        guide.run("copy-back", "copy-back", "delete")
        assert len(batches(old, "orders")) == 2 and not guide.lines
