"""Builds for 64-bit ARM, and runs the result under qemu-user.

Emulation shows the instructions, the unsigned char and the layout of data. It shows neither weak memory ordering nor
speed, because it runs with the ordering of this machine.
"""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.platforms import mixed
from tests.cluster.platforms.old_glibc_test import check_symbols, old_loader
from tests.runner.selection import c_programs
from tests.support.harness.checks import check
from tests.support.harness.cluster import Cluster
from tests.support.harness.provision import CACHE, ROOT

BUILD = ROOT / "build/arm64"
# The oldest kind of core: it has the CRC32 instructions, and lacks the atomic ones of ARMv8.1.
QEMU = ["qemu-aarch64", "-cpu", "cortex-a53", "-L", "/usr/aarch64-linux-gnu"]
LIBRARIES = CACHE / "libraries-aarch64/usr/lib/aarch64-linux-gnu"
# The unit tests load cmocka and OpenSSL's legacy provider.
WITH_LIBRARIES = [*QEMU, "-E", f"LD_LIBRARY_PATH={LIBRARIES}", "-E", f"OPENSSL_MODULES={LIBRARIES}/ossl-modules"]
PROGRAMS = [name for name, kind in c_programs().items() if kind != "fuzz"]
# Every processor that qemu emulates has the instructions, so their absence is simulated.
NO_CAPABILITIES = "unsigned long getauxval(unsigned long type) { (void)type; return 0; }"

pytestmark = pytest.mark.slow


@pytest.mark.build("arm64", "crc32c_test")
@pytest.mark.parametrize("has_instructions", [True, False])
def test_crc(tmp_path, has_instructions):
    trace, hiding = tmp_path / "trace", tmp_path / "hiding.so"
    subprocess.run(["aarch64-linux-gnu-gcc", "-shared", "-o", hiding, "-xc", "-"], input=NO_CAPABILITIES, text=True,
                   check=True)
    hide = [] if has_instructions else ["-E", f"LD_PRELOAD={hiding}"]
    said = subprocess.check_output([*WITH_LIBRARIES, *hide, "-d", "in_asm", "-D", trace, BUILD / "crc32c_test"],
                                   stderr=subprocess.STDOUT, text=True)
    tested = re.search(r"armv8-crc32 +tested", said) is not None
    executed = "IN: crc_armv8" in trace.read_text()  # qemu names each function whose code it translates.
    assert (tested, executed) == (has_instructions, has_instructions)


@pytest.mark.build("arm64", *PROGRAMS)
def test_unit_tests():
    def run(program):
        return subprocess.run([*WITH_LIBRARIES, BUILD / program], cwd=ROOT, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", check=False)

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for program, done in zip(PROGRAMS, pool.map(run, PROGRAMS), strict=True):
            check(done.returncode == 0, f"{program} passes", done.stdout[-2000:])


@pytest.mark.build("arm64", "fluxmq")
def test_symbols():
    check_symbols(BUILD / "fluxmq")


@pytest.mark.build("arm64", "fluxmq")
@pytest.mark.parametrize("glibc", ["current", "2.28"])
def test_cluster_of_both_processors(fluxmq, glibc):
    """qemu-user has neither kernel AIO nor io_uring."""
    arm = mixed.Platform(QEMU + (old_loader("aarch64") if glibc == "2.28" else []), BUILD / "fluxmq")
    with Cluster(fluxmq=fluxmq, registry=True) as c:
        mixed.exercise(c, arm, mixed.Platform([], fluxmq))
