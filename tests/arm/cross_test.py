"""Cross-compiles the unit test of CRC32C for 64-bit ARM, and runs it under qemu-user.

It runs twice: with the CRC32 instructions, and with a C library that says that the processor lacks them.
"""

import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
GCC = "aarch64-linux-gnu-gcc"
SOURCES = ["tests/unit/protocol/crc32c_test.c", "protocol/records/crc32c.c", "protocol/base/check.c"]
# Every processor that qemu emulates has the instructions, so their absence is simulated.
NO_CAPABILITIES = "unsigned long __wrap_getauxval(unsigned long type) { (void)type; return 0; }"

pytestmark = [pytest.mark.slow, pytest.mark.packages("gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross", "qemu-user")]


@pytest.mark.parametrize("has_instructions", [True, False])
def test_crc(tmp_path, has_instructions):
    test, trace = tmp_path / "crc32c_test", tmp_path / "trace"
    build = [GCC, "-O2", "-static", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-I.", "-Itests/arm", "-o", test]
    hide = [] if has_instructions else ["-Wl,--wrap=getauxval", "-xc", "-"]
    subprocess.run([*build, *SOURCES, *hide], input=NO_CAPABILITIES, text=True, cwd=ROOT, check=True)
    qemu = ["qemu-aarch64", "-cpu", "cortex-a53", "-d", "in_asm", "-D", trace]
    said = subprocess.check_output([*qemu, test], text=True, cwd=tmp_path)
    tested = re.search(r"armv8-crc32 +tested", said) is not None
    executed = "IN: crc_armv8" in trace.read_text()  # qemu names each function whose code it translates.
    assert (tested, executed) == (has_instructions, has_instructions)


@pytest.mark.build("release", "fluxmq")
def test_tree_compiles():
    """Compiles the product's C files with this machine's library headers. It links nothing."""
    build = ROOT / "build/release"
    native = subprocess.check_output(["gcc", "-print-multiarch"], text=True).strip()
    headers = ["-isystem", build / "generated", "-idirafter", "/usr/include", "-idirafter", f"/usr/include/{native}"]
    entries = [entry for entry in json.loads((build / "compile_commands.json").read_text())
               if entry["file"].endswith(".c")
               and Path(entry["file"]).relative_to(ROOT).parts[0] not in ("tests", "bench")]
    for entry in entries:
        flags = [word for word in shlex.split(entry["command"]) if word.startswith(("-D", "-I", "-W", "-std"))]
        subprocess.run([GCC, *flags, *headers, "-U_FORTIFY_SOURCE", "-S", "-o", "-", entry["file"]],
                       stdout=subprocess.DEVNULL, check=True)
    print(f"arm: all {len(entries)} C files of the product compile")
