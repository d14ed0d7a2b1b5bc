"""packages.py BUILD -- packs the release binary of a build folder, and prints the paths of the files that it writes.

CPack makes the tarball, the .deb and the RPM, as packaging.cmake describes. The wheel holds the tarball's binary,
and the package in python/.

The libraries are part of the binary, so a new build of the same version must count as an upgrade. Its revision is
therefore the time of the build, or SOURCE_DATE_EPOCH.
"""

import base64
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import zipfile
from pathlib import Path

from broker.packaging import components, libraries

WHEEL_DESCRIPTION = """\
Metadata-Version: 2.1
Name: fluxmq
Version: {version}
Summary: A message broker that speaks the Kafka protocol
License: Apache-2.0
Requires-Python: >=3.8

This wheel installs the program `fluxmq`, and the pytest fixture `fluxmq_lab`, which gives a test a cluster with faults.
"""
PYTHON = Path(__file__).with_name("python")


def needed_glibc(binary: Path) -> tuple[int, int]:
    """Returns the oldest glibc whose loader accepts the binary."""
    table = subprocess.check_output(["readelf", "--version-info", "--wide", binary], text=True)
    return 2, max(map(int, re.findall(r"Name: GLIBC_2\.(\d+)", table)))


def wheel_files(tarball: Path, name: str) -> dict[str, bytes]:
    """Takes the binary, its list of components and the notices from the tarball."""
    files = {}
    with tarfile.open(tarball) as archive:
        for member in archive:
            path = member.name.partition("/")[2]
            notice = re.fullmatch(r"share/doc/fluxmq/(?:licenses/(.+)|(LICENSE|THIRD-PARTY\.md))", path)
            if member.isfile() and (content := archive.extractfile(member)):
                if path == "bin/fluxmq":
                    files[f"{name}.data/scripts/fluxmq"] = content.read()
                elif path == "share/fluxmq/fluxmq.cdx.json":
                    files[f"{name}.dist-info/sboms/fluxmq.cdx.json"] = content.read()  # PEP 770
                elif notice:
                    files[f"{name}.dist-info/licenses/{notice[1] or notice[2]}"] = content.read()
    return files


def write_wheel(tarball: Path, glibc: tuple[int, int], revision: str) -> None:
    _, version, _, machine = tarball.name.removesuffix(".tar.gz").split("-")
    version += f"+{revision}"  # A requirement such as ==1.0.0 still matches.
    name, tag = f"fluxmq-{version}", f"py3-none-manylinux_{glibc[0]}_{glibc[1]}_{machine}"
    files = wheel_files(tarball, name)
    for source in [*sorted(PYTHON.glob("fluxmq/*.py")), PYTHON / "fluxmq/py.typed"]:
        files[f"fluxmq/{source.name}"] = source.read_bytes()
    files[f"{name}.dist-info/entry_points.txt"] = b"[pytest11]\nfluxmq_lab = fluxmq.pytest_plugin\n"
    files[f"{name}.dist-info/METADATA"] = WHEEL_DESCRIPTION.format(version=version).encode()
    files[f"{name}.dist-info/WHEEL"] = (
        f"Wheel-Version: 1.0\nGenerator: fluxmq\nRoot-Is-Purelib: false\nTag: {tag}\n".encode())
    record = ""
    for path, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        record += f"{path},sha256={digest},{len(content)}\n"
    files[f"{name}.dist-info/RECORD"] = f"{record}{name}.dist-info/RECORD,,\n".encode()
    with zipfile.ZipFile(tarball.with_name(f"{name}-{tag}.whl"), "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if "/scripts/" in path else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)


def pack(build: Path, folder: Path) -> list[Path]:
    binary = build / "fluxmq"
    glibc = needed_glibc(binary)
    shutil.rmtree(folder, ignore_errors=True)
    revision = time.strftime("%Y%m%d%H%M%S", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH") or time.time())))
    bundled = components.upstream_versions(build / "generated/fluxmq.cdx.json")
    settings = [f"CPACK_DEBIAN_PACKAGE_DEPENDS=passwd, libc6 (>= {glibc[0]}.{glibc[1]})",
                f"CPACK_DEBIAN_PACKAGE_RELEASE={revision}", f"CPACK_RPM_PACKAGE_RELEASE={revision}",
                "CPACK_RPM_PACKAGE_PROVIDES=" + ", ".join(f"bundled({n}) = {v}" for n, v in bundled.items())]
    with tempfile.TemporaryDirectory() as scratch:  # rpmbuild refuses a path with a space, which the clone's may have.
        done = subprocess.run(["cpack", "-B", f"{scratch}/out", *(word for s in settings for word in ("-D", s))],
                              cwd=build, capture_output=True, text=True, umask=0o022, check=False)
        if done.returncode:
            sys.exit(f"packages.py: cpack failed:\n{done.stdout}{done.stderr}")
        shutil.copytree(f"{scratch}/out", folder, ignore=shutil.ignore_patterns("_CPack_Packages"))
    (tarball,) = folder.glob("*.tar.gz")
    write_wheel(tarball, glibc, revision)
    listing = libraries.listing(binary, build / "fluxmq.map")
    tarball.with_name(tarball.name.replace(".tar.gz", ".libraries.txt")).write_text(listing)
    files = sorted(folder.iterdir())
    sums = folder / "SHA256SUMS"
    sums.write_text("".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files))
    return [*files, sums]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    print(*pack(Path(sys.argv[1]).resolve(), Path(sys.argv[1], "packages").resolve()), sep="\n")
