"""Checks the arrows between the sub-folders of the product: includes, and calls too.

A call needs no include if the function is declared in a lower header, so the symbols of the object
files are checked as well. tests/tidy.py checks the arrows between the top-level folders.
"""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

BELOW_NETWORK = ["network", "events", "security", "context", "config"]
# Sub-folder -> the other sub-folders of its top-level folder that it may use. A row may name only
# rows below it. "." holds the files that lie directly in the top-level folder, except for main.c.
ARROWS = {
    "broker": {
        "main": ["commands", "cli"],
        "commands": ["commands/link", "commands/schema", "http", ".", "lab", "moves", "status", "cli", "links",
                     "client", "cluster", "tls", "schemas", "planner", "events", "security", "context", "config",
                     "text", "os"],
        "commands/link": ["cli", "links", "client", "config", "text", "os"],
        "commands/schema": ["cli", "client", "tls", "schemas", "config", "text", "os"],
        ".": ["tls", "handlers", "healing", "links", "cluster", "txn", "share", "groups", "registry",
              "replicas", "tier", *BELOW_NETWORK, "text", "os"],
        "lab": ["cli", "client", "schemas", "config", "text", "os"],
        "moves": ["cli", "client", "planner", "config", "text", "os"],
        "http": ["console", "registry", "tls", *BELOW_NETWORK],
        "console": ["status", "client", "tls", "schemas", "security", "context", "config", "text"],
        "status": ["client", "planner", "security", "context", "config", "text", "os"],
        "cli": ["client", "config", "text", "os"],
        "handlers": ["handlers/share", "handlers/txn", "handlers/groups", "handlers/cluster", "handlers/partitions",
                     *BELOW_NETWORK],
        "handlers/share": ["handlers/groups", "handlers/cluster", "handlers/partitions", "share", "groups", "replicas",
                           "tier", *BELOW_NETWORK],
        "handlers/txn": ["handlers/groups", "handlers/cluster", "handlers/partitions", "txn", "groups", *BELOW_NETWORK],
        "handlers/groups": ["handlers/cluster", "handlers/partitions", "txn", "share", "groups", *BELOW_NETWORK],
        "handlers/cluster": ["handlers/partitions", "links", "share", "registry", "tls", "replicas", "tier",
                             "healing", *BELOW_NETWORK, "os"],
        "handlers/partitions": ["txn", "groups", "registry", "replicas", "tier", *BELOW_NETWORK, "schemas"],
        "links": ["cluster", "client", "share", "registry", "replicas", "tier", "tls", "schemas", *BELOW_NETWORK,
                  "text", "os"],
        "client": ["tls", "schemas", "security", "config", "text", "os"],
        "cluster": ["replicas", "tier", *BELOW_NETWORK, "text"],
        "healing": ["replicas", *BELOW_NETWORK, "planner", "text"],
        "txn": ["groups", *BELOW_NETWORK],
        "share": ["replicas", "tier", *BELOW_NETWORK, "schemas"],
        "groups": BELOW_NETWORK,
        "registry": ["security", "context", "config", "schemas"],
        "replicas": ["tier", *BELOW_NETWORK],
        "tier": [*BELOW_NETWORK, "text", "os"],
        "tls": [*BELOW_NETWORK, "os"],
        "network": ["events", "security", "context", "config"],
        "events": ["security", "context", "config", "text"],
        "security": ["context", "config", "text", "os"],
        "context": ["config"],
        "config": ["text", "os"],
        "planner": [],
        "schemas": [],
        "text": [],
        "os": [],
    },
    "raft-meta": {
        "quorum": ["controller", "libraft", "transport", "fsm", "image"],
        "controller": ["transport", "fsm", "image"],
        "libraft": ["transport", "fsm", "image"],
        "transport": ["fsm"],
        "fsm": ["groups", "image"],
        "groups": ["image"],
        "image": [],
    },
    "storage": {
        "tools": ["dir", "log", "journal", "salvage", "format"],
        "dir": ["cleaner", "log", "salvage", "format"],
        "cleaner": ["log", "format"],
        "log": ["journal", "salvage", "format"],
        "journal": ["format"],
        "tier": ["format"],
        "salvage": ["format"],
        "format": [],
        "os": [],
    },
    "protocol": {
        "wire": ["base"],
        "records": ["base"],
        "base": [],
    },
}
# Each handler or command in a sub-folder includes one of these for its own declaration.
PROTOTYPES = {"handlers": "broker/handlers/handlers.h", "commands": "broker/commands/commands.h"}
MAP = "docs/internals/architecture.md"


def place(path):
    """Returns (top-level folder, sub-folder) of a path such as broker/network/conn.c."""
    if path == "broker/main.c":
        return "broker", "main"
    top, *middle, _ = path.split("/")
    return top, "/".join(middle) or "."


def may_use(user, used):
    (top, folder), (other_top, other) = place(user), place(used)
    return top != other_top or folder == other or other in ARROWS[top].get(folder, [])


def sources():
    return [str(p.relative_to(ROOT)) for top in ARROWS for p in sorted((ROOT / top).rglob("*"))
            if p.suffix in (".c", ".cc", ".h") and p.parent.name != "packaging"]


def table_findings():
    for top, rows in ARROWS.items():
        order = list(rows)
        for folder, used in rows.items():
            for other in used:
                if other not in order[order.index(folder) + 1:]:
                    yield f"tests/layers.py: the arrow from {top}/{folder} to {other} does not point down"


def map_rows():
    """Returns the row of each (top-level folder, sub-folder) in the map of the architecture page."""
    head, *lines = re.search(r"(?ms)^broker/ +raft-meta/.*?(?=^```)", (ROOT / MAP).read_text())[0].splitlines()
    rows = {}
    for row, line in enumerate(lines):
        for name in re.finditer(r"\S+", line):
            top = [column[0] for column in re.finditer(r"\S+", head) if column.start() < name.start()][-1]
            rows[place(top + name[0])] = row
    return rows


def map_findings():
    """The map shows handlers/ and commands/ without their sub-folders."""
    rows = map_rows()
    arrows = {((top, folder.split("/")[0]), (top, other.split("/")[0]))
              for top, table in ARROWS.items() for folder, used in table.items() for other in [folder, *used]}
    for top, folder in sorted(rows.keys() ^ {user for user, _ in arrows}):
        yield f"{MAP}: {top}/{folder} is not both in the map and in tests/layers.py"
    for user, used in sorted(arrows):
        if user != used and user in rows and used in rows and rows[user] >= rows[used]:
            yield f"{MAP}: {'/'.join(user)} must be above {'/'.join(used)}"


def include_findings():
    for path in sources():
        top, folder = place(path)
        if folder not in ARROWS[top]:
            yield f"{path}: its folder has no row in tests/layers.py"
        for header in re.findall(r'(?m)^\s*#include "([^"]+/[^"]+)"', (ROOT / path).read_text()):
            if not may_use(path, header) and header != PROTOTYPES.get(folder.split("/")[0]):
                yield f"{path}: may not include {header}"


def unity_objects(build, path):
    """Returns the object file in which CMake has compiled the file together with others of its folder."""
    return [unit.with_name(unit.name + ".o") for unit in Path(build).glob("CMakeFiles/fluxmq*.dir/Unity/*.cxx")
            if f'/{path}"' in unit.read_text()]


def symbols_of(objects):
    """Returns the (name, kind) pairs of each object file. nm runs once, because it starts slowly."""
    symbols = {str(path): [] for path in objects}
    if symbols:
        command = ["nm", "--extern-only", "--portability", "--print-file-name", *symbols]
        for line in subprocess.check_output(command, text=True).splitlines():
            path, _, entry = line.rpartition(": ")
            symbols[path].append(entry.split()[:2])
    return symbols


def call_findings(build):
    folders = sorted(Path(build).glob("CMakeFiles/fluxmq*.dir"))
    object_of, defined_in, used = {}, {}, []
    for path in sources():
        if path.endswith(".h"):
            continue
        objects = [o for folder in folders if (o := folder / f"{path}.o").exists()]
        objects = objects or [o for o in unity_objects(build, path) if o.exists()]
        if objects:  # If a file has moved to another library, its old object file is still there.
            object_of[path] = str(max(objects, key=lambda o: o.stat().st_mtime))
        else:
            yield f"{path}: {build} has no object file of it"
    symbols = symbols_of(object_of.values())
    for path, object_file in object_of.items():
        for symbol, kind in symbols[object_file]:
            if kind == "U":
                used.append((path, symbol))
            elif kind in "TDRB":
                defined_in[symbol] = path
    for path, symbol in used:
        if symbol in defined_in and not may_use(path, defined_in[symbol]):
            yield f"{path}: may not use {symbol} of {defined_in[symbol]}"


def findings(build=None):
    """Without a build folder, only the includes are checked."""
    return [*table_findings(), *map_findings(), *include_findings(), *(call_findings(build) if build else [])]


if __name__ == "__main__":
    found = findings(*sys.argv[1:2])
    print("\n".join([*found, f"layers: {len(found)} findings"]))
    sys.exit(1 if found else 0)
