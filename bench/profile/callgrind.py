"""Counts the instructions of a running node with valgrind's callgrind."""

from collections import Counter
from pathlib import Path

from tests.support.harness.wire import kafka as wire

THREAD = "the whole thread"
LIST_GROUPS = 16
# valgrind counts `rep movsb` once for each byte, so a large memcpy would hide everything else.
NO_STRING_INSTRUCTIONS = ("GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x10000000"
                          ":glibc.cpu.x86_rep_stosb_threshold=0x10000000")


def instructions_by_function(profile: str) -> Counter[str]:
    """The instructions in all calls of each function, with what it called. THREAD has the total."""
    counts: Counter[str] = Counter()
    callee = ""
    lines = iter(profile.splitlines())
    for line in lines:
        if line.startswith("cfn="):
            callee = line.removeprefix("cfn=")
        elif line.startswith("calls="):  # The next line has a position and the cost of those calls.
            counts[callee] += sum(map(int, next(lines).split()[1:2]))
        elif line.startswith("totals:"):
            counts[THREAD] = int(line.split()[1])
    return counts


class Callgrind:
    """The node must have one worker. A ListGroups request makes callgrind write and reset that thread's counts."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.last_profile = ""
        self.wrapper = ["env", NO_STRING_INSTRUCTIONS, "valgrind", "--quiet", "--tool=callgrind", "--vgdb=no",
                        "--separate-threads=yes", "--separate-recs=1", "--compress-strings=no", "--compress-pos=no",
                        "--dump-line=no", "--toggle-collect=_int_malloc", "--toggle-collect=_int_free",
                        "--toggle-collect=stepped_clock_wait", "--collect-atstart=yes",
                        "--dump-before=handle_list_groups", f"--callgrind-out-file={folder}/counts"]

    def take(self, conn: wire.Connection) -> Counter[str]:
        """What the worker has executed since the previous call."""
        conn.call(LIST_GROUPS, 0, b"")
        dumps = list(self.folder.glob("counts.*"))
        if len(dumps) != 1:
            raise LookupError("callgrind found no function handle_list_groups. The binary must not be stripped.")
        self.last_profile = dumps[0].read_text(errors="replace")
        dumps[0].unlink()
        return instructions_by_function(self.last_profile)
