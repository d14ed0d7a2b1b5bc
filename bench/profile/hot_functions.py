"""Lists the functions that the hot paths run, for broker/packaging/hot_functions.cmake."""

import re
import textwrap
from collections import defaultdict
from collections.abc import Iterable

from tests.support.harness.provision import ROOT

LIST = ROOT / "broker/packaging/hot_functions.txt"
OWN_SOURCE = re.compile(r"/((?:broker|generated|protocol|raft-meta|replication|storage)/[\w/]+\.[ch])$")


def text_of(profiles: Iterable[str]) -> str:
    """The profiles are callgrind's."""
    functions: defaultdict[str, set[str]] = defaultdict(set)
    source = None
    for profile in profiles:
        for key, value in re.findall(r"(?m)^(fl|fn)=(.*)", profile):
            if key == "fl":
                source = OWN_SOURCE.search(value)
            elif source:
                functions[source[1]].add(value.partition(".")[0])
    lines = ["# `./dev bench check --update` writes this file."]
    for path, names in sorted(functions.items()):
        lines += [f"{path} {line}" for line in textwrap.wrap(" ".join(sorted(names)), 119 - len(path))]
    return "\n".join(lines) + "\n"
