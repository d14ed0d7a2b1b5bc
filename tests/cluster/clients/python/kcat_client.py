"""kcat under the commands `version` and `follow` of tests/cluster/README.md.

kcat takes one start offset, so each partition has a process of its own.
"""
import contextlib
import json
import os
import re
import selectors
import subprocess

import commands


def as_bytes(text):
    return None if text is None else text.encode(errors="surrogateescape")


def note(notes, start, text, failover):
    """Takes a line that kcat printed: a record, the end of the partition, or an error."""
    if text.startswith("{"):
        m = json.loads(text)
        headers = m.get("headers", [])
        notes.record(m["topic"], commands.record_line(
            m["partition"], m["offset"], m["ts"], m["tstype"] == "logappend", as_bytes(m["key"]),
            as_bytes(m["payload"]), zip(headers[::2], map(as_bytes, headers[1::2]), strict=True)))
    elif end := re.match(r"% Reached end of topic .* at offset (\d+)", text):
        notes.position(start["topic"], start["partition"], int(end[1]))
    elif text.startswith("% ERROR") and not (failover and "Broker transport failure" in text):
        raise RuntimeError(text)


class Client:
    def version(self):
        return {"version": re.search(r"Version (\S+)", subprocess.check_output(["kcat", "-V"], text=True))[1]}

    def follow(self, bootstrap, group, starts, committed, fetch_bytes, out, until, failover=False):
        notes = commands.Following(out, until)
        common = ["kcat", "-C", "-J", "-u", "-b", bootstrap, "-m", "30", "-X", "auto.offset.reset=error",
                  "-X", f"isolation.level={commands.isolation(committed)}",
                  "-X", f"max.partition.fetch.bytes={fetch_bytes}", "-X", f"fetch.wait.max.ms={notes.FETCH_WAIT_MS}"]
        with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
            for start in starts:
                process = stack.enter_context(subprocess.Popen(
                    [*common, "-t", start["topic"], "-p", str(start["partition"]), "-o", str(start["offset"])],
                    stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE))
                stack.callback(process.kill)
                for stream in (process.stdout, process.stderr):
                    selector.register(stream, selectors.EVENT_READ, (start, bytearray(), stream is process.stderr))
            while notes.goes_on():
                for key, _ in selector.select(notes.POLL_MS / 1000):
                    start, pending, is_stderr = key.data
                    chunk = os.read(key.fd, 1 << 16)
                    if not chunk and is_stderr:
                        raise RuntimeError(f"kcat has quit on {start['topic']}-{start['partition']}")
                    *lines, pending[:] = (pending + chunk).split(b"\n")
                    for line in lines:
                        note(notes, start, line.decode(errors="surrogateescape"), failover)


commands.serve(Client(), lambda _: None)
