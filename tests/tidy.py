#!/usr/bin/env python3
"""Checks what the compiler cannot: who includes whom, who calls the system, what is mutable.

  * A folder includes only folders to its left (docs/internals/architecture.md).
  * A sub-folder includes and calls only those below it (layers.py). The calls are checked if a
    build folder is given as the argument.
  * Only the files named here call the system or include its headers.
  * No mutable file-scope or function-static data but in main.c: several nodes live in one process.
  * Layout: 100 columns, no tabs, no trailing space; clang-format decides the rest.
  * TODO needs an issue number.
  * A rule's tag has one definition (tags.py).

Prints what it counted; exits 1 when something is found.
"""
import functools
import os
import re
import shutil
import subprocess
import sys

import layers
import tags

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

# folder -> folders it may include (itself always)
HOUSE = {
    "protocol": [],
    "storage": ["protocol"],
    "replication": ["protocol", "storage"],
    "raft-meta": ["protocol"],
    "broker": ["protocol", "storage", "replication", "raft-meta"],
}
GENERATED = {"commit.h", "libraries.h", "messages.h", "meta_command.pb-c.h", "meta_group.pb-c.h",
             "meta_directory.pb-c.h", "meta_schema.pb-c.h", "meta_snapshot.pb-c.h"}
PROTO_ROOMS = {"raft-meta", "broker"}

# The doors to the system. Everything else goes through protocol/base/env.h.
SYSTEM_FILES = {
    "broker/os/env_uv.c", "broker/os/env_uv.h", "broker/commands/server_process.c",
    "broker/http/http_connections.c", "broker/os/http_connection.c", "broker/os/audit_file.c",
    "broker/os/s3_client.c", "broker/os/s3_credentials.c", "broker/os/s3_key_source.c", "broker/os/s3_store.c",
    "broker/config/ip_address.c", "broker/os/process_metrics.c", "broker/cli/terminal.c", "broker/text/units.c",
    "broker/os/clock.c", "broker/os/interrupt.c", "broker/client/connection.c", "broker/client/security.c",
    "broker/client/settings.c", "broker/cli/profiles.c", "broker/tls/system_trust.c", "broker/packaging/old_glibc.c",
    "broker/security/kerberos_acceptor.c", "broker/security/kerberos_library.c", "broker/security/kerberos_login.c",
    "broker/cli/output_pipe.c",
    # These three use the calendar of <time.h>, and not its clocks.
    "broker/cli/times.c", "broker/schemas/avro_time.c", "broker/os/http_time.c",
    "broker/status/gather.c", "broker/status/transactions.c", "broker/client/spread.c",
    "broker/lab/arguments.c", "broker/lab/control.c", "broker/lab/directory.c", "broker/lab/feeder.c",
    "broker/lab/lab.c", "broker/lab/lab_app.c", "broker/lab/lab_watch.c", "broker/lab/nodes.c", "broker/lab/ports.c",
    "broker/lab/process.c", "broker/lab/process.h", "broker/lab/relay.c", "broker/lab/shell.c",
    "broker/commands/archive.c", "broker/commands/backup.c", "broker/commands/dump.c",
    "broker/commands/files.c", "broker/commands/format.c",
    "broker/commands/health.c", "broker/commands/predecessor.c", "broker/commands/recover.c",
    "broker/commands/repair.c", "broker/commands/verify.c",
    "broker/http/http_jobs.c", "broker/http/http_listener.c", "broker/http/http_listener.h",
    "broker/console/console_hosts.c", "broker/console/console_probe.c",
    "broker/lab/feed.c", "broker/lab/report_file.c", "broker/lab/timeline.c",
    "storage/os/disk_posix.c", "storage/os/disk_posix.h", "storage/os/disk_pages.c", "storage/os/disk_listing.c",
    "storage/os/disk_gate.c",
    "raft-meta/libraft/raft_aio.c", "raft-meta/libraft/raft_disk_uv.c", "raft-meta/libraft/raft_disk_uv.h",
    "raft-meta/libraft/raft_descriptors.c", "raft-meta/libraft/raft_no_space.c",
}
SYSTEM_FILES_GLOB = re.compile(r"broker/os/(cli|env_uv)_\w+\.[ch]$")
SYSTEM_HEADERS = re.compile(
    r"#include <(unistd|fcntl|pthread|uv|time|netdb|signal|semaphore|dirent|poll|threads|"
    r"sys/(socket|mman|stat|uio|types|time|random|file|vfs|statvfs|resource|sendfile)|"
    r"arpa/\w+|netinet/\w+)\.h>")
SYSTEM_CALLS = re.compile(
    r"(?<![\w.>])(open|close|pread|pwrite|mmap|munmap|fsync|fdatasync|socket|recv|sendmsg|time|"
    r"gettimeofday|clock_gettime|rand|random|srand|getpid|usleep|nanosleep|sleep|getenv|fopen)\(")
# Includes of <raft.h> stay in these, so that the library can be exchanged.
RAFT_FILES = re.compile(r"raft-meta/\w+/raft_(node_internal|io_guard|transport|wire|disk_uv)\.[ch]$")

# Where a thread goes on after a signal: the handler is given nothing else to know it by.
STATIC_DATA = re.compile(r"^\s*(?:static\s+)(?!.*\bconst\b|_Thread_local sigjmp_buf\b)(?!inline)[\w\s\*]+\b\w+(\[[^\]]*\])*\s*(=|;)")

findings = []


@functools.cache
def relative(path):
    return os.path.relpath(path, ROOT)


def found(path, line, text):
    findings.append("%s:%d: %s" % (relative(path), line, text))


def sources():
    for room in list(HOUSE) + ["tests"]:
        for folder, dirs, names in os.walk(os.path.join(ROOT, room)):
            dirs[:] = [d for d in dirs if d not in ("__pycache__", "node_modules")]
            for name in sorted(names):
                if name.endswith((".c", ".h", ".cc")):
                    yield room, os.path.join(folder, name)


def check_includes(room, path, number, line):
    m = re.match(r'\s*#include "([^"]+)"', line)
    if not m or room == "tests":
        return
    target = m.group(1)
    if target in GENERATED:
        if target.startswith("meta_") and room not in PROTO_ROOMS:
            found(path, number, "%s is raft-meta's" % target)
        return
    other = target.split("/")[0]
    if other != room and other not in HOUSE[room]:
        found(path, number, "%s may not include %s (%s)" % (room, other, target))


def check_system(room, path, number, line):
    rel = relative(path)
    if room == "tests" or rel in SYSTEM_FILES or SYSTEM_FILES_GLOB.search(rel):
        return
    if SYSTEM_HEADERS.search(line):
        found(path, number, "includes a system header: go through protocol/base/env.h")
    code = re.sub(r'"(\\.|[^"\\])*"', '""', line)
    m = SYSTEM_CALLS.search(code)
    if m:
        found(path, number, "calls %s(): go through protocol/base/env.h" % m.group(1))
    if re.search(r'#include <raft\.h>|#include <raft/', line) and not RAFT_FILES.search(rel):
        found(path, number, "includes <raft.h>")


def strip_comments(text):
    def blank(m):
        return re.sub(r"[^\n]", " ", m.group(0))
    return re.sub(r"/\*.*?\*/|//[^\n]*", blank, text, flags=re.S)


def check_file(room, path):
    with open(path, encoding="utf-8") as f:
        text = f.read()
    for number, line in enumerate(text.split("\n"), 1):
        if "\t" in line:
            found(path, number, "a tab")
        if line != line.rstrip():
            found(path, number, "trailing space")
        if len(line) > 100:
            found(path, number, "%d columns" % len(line))
        if re.search(r"\bTODO\b(?!\(#\d+\))", line):
            found(path, number, "TODO without an issue number: TODO(#12)")
    for number, line in enumerate(strip_comments(text).split("\n"), 1):
        check_includes(room, path, number, line)
        check_system(room, path, number, line)
        if room != "tests" and not path.endswith("broker/main.c") and STATIC_DATA.match(line):
            found(path, number, "mutable static data: several nodes live in one process")


def check_format(paths):
    tool = shutil.which("clang-format-14")
    if not tool:
        print("tidy: clang-format-14 is not installed: layout not checked")
        return
    for start in range(0, len(paths), 40):
        run = subprocess.run([tool, "--dry-run", "--Werror"] + paths[start:start + 40],
                             stderr=subprocess.PIPE, text=True, cwd=ROOT)
        for line in run.stderr.split("\n"):
            m = re.match(r"(.+?):(\d+):\d+: error: code should be clang-formatted", line)
            if m:
                found(os.path.join(ROOT, m.group(1)), int(m.group(2)), "clang-format")


def main():
    paths = []
    for room, path in sources():
        paths.append(path)
        check_file(room, path)
    check_format(paths)
    findings.extend(layers.findings(*sys.argv[1:2]))
    findings.extend(tags.findings(tags.sources()))
    for line in sorted(set(findings)):
        print(line)
    print("tidy: %d files, %d findings" % (len(paths), len(set(findings))))
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
