#!/usr/bin/env python3
"""libraries.py BINARY LINK_MAP -- lists the libraries in a binary, with their packages and versions.

The linker's map names the static libraries that contributed code. The versions are those of this machine's Debian
packages, or of those that the build has unpacked, so run this where the binary was built.
"""

import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

OS_RELEASE = Path("/etc/os-release")
GCC_LIBRARIES = ("libgcc.a", "libgcc_eh.a", "libstdc++.a")


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def static_libraries(link_map: Path) -> list[Path]:
    """The build's own archives have relative paths."""
    return sorted({Path(name).resolve() for name in re.findall(r"(?m)^(/[^(\n]+\.a)\(", link_map.read_text())})


def shared_libraries(binary: Path) -> list[str]:
    return sorted(re.findall(r"Shared library: \[(.*)\]", output("readelf", "--dynamic", str(binary))))


def cached_setting(build: Path, name: str) -> str:
    return str(re.findall(rf"(?m)^{name}:\w+=(.*)$", (build / "CMakeCache.txt").read_text())[0])


@dataclass(frozen=True)
class Package:
    name: str
    version: str
    source: str  # the name that Debian's advisories use
    system: str  # as in debian-12


def system_of(os_release: Path) -> str:
    fields = dict(re.findall(r'(?m)^(\w+)="?([^"\n]*)', os_release.read_text()))
    return f"{fields.get('ID', 'linux')}-{fields.get('VERSION_ID', 'unstable')}"


def unpacked_package(file: Path) -> Package | None:
    """cross_libraries.sh and fetch_openssl.sh list what they unpack in a file owners.txt."""
    for root in file.parents:
        if (root / "owners.txt").exists():
            line = rf"(?m)^(\S+) (\S+) (\S+) /{re.escape(str(file.relative_to(root)))}$"
            if found := re.search(line, (root / "owners.txt").read_text()):
                return Package(found[1], found[2], found[3],
                               system_of(root / "os-release" if (root / "os-release").exists() else OS_RELEASE))
    return None


def owners(files: list[Path]) -> dict[Path, Package]:
    """Maps each file that comes from a Debian package to that package."""
    packages = {file: package for file in files if (package := unpacked_package(file.resolve()))}
    # /lib is a link to /usr/lib, and dpkg may know a file by either path.
    paths = {name: file for file in files if file not in packages
             for name in (str(file.resolve()), str(file.resolve()).removeprefix("/usr"))}
    if not paths or not shutil.which("dpkg-query"):
        return packages
    search = subprocess.run(["dpkg-query", "--search", *paths], capture_output=True, text=True, check=False)
    for owner, name in re.findall(r"(?m)^([^\s,]+): (/.*)$", search.stdout):
        fields = output("dpkg-query", "--show", "--showformat=${Package} ${Version} ${source:Package}\n", owner).split()
        for file in files:
            if file.resolve() == paths[name].resolve():
                packages[file] = Package(fields[0], fields[1], fields[2], system_of(OS_RELEASE))
    return packages


def package_and_version(file: Path, package: Package | None, build: Path) -> list[str]:
    if package:
        return [package.name, package.version]
    if file.name in GCC_LIBRARIES:
        return ["-", output(cached_setting(build, "CMAKE_CXX_COMPILER"), "-dumpfullversion").strip()]
    # fetch_libraft.sh leaves its copy outside of any package.
    description = file.parent / "pkgconfig" / f"{file.stem.removeprefix('lib')}.pc"
    if not description.exists():
        sys.exit(f"libraries.py: cannot tell the version of {file}: no package owns it, and {description} is missing")
    return ["-", output("pkg-config", "--modversion", str(description)).strip()]


def jsoncons_row(build: Path) -> list[str]:
    """jsoncons_fetch.sh leaves these headers outside of any package, so the version comes from one of them."""
    folder = Path(cached_setting(build, "JSONCONS_INCLUDE"))
    header = folder / "jsoncons/config/version.hpp"
    numbers = re.findall(r"(?m)^#define JSONCONS_VERSION_(?:MAJOR|MINOR|PATCH) (\d+)", header.read_text())
    package = owners([header]).get(header)
    return ["jsoncons", "header", *([package.name, package.version] if package else ["-", ".".join(numbers)])]


def listing(binary: Path, link_map: Path) -> str:
    build = link_map.parent
    xxhash = Path(cached_setting(build, "XXHASH_HEADER"))  # The linker never sees it.
    linked = {"static": static_libraries(link_map), "header": [xxhash]}
    if not linked["static"]:
        sys.exit(f"libraries.py: {link_map} names no static library; link the binary with GNU ld")
    if "libprotobuf_deferred.a(" in link_map.read_text():  # protobuf.cmake links a copy.
        linked["static"].append(Path(cached_setting(build, "static_protobuf_protobuf")).resolve())
    packages = owners([file for files in linked.values() for file in files])
    rows = [["LIBRARY", "LINKED", "PACKAGE", "VERSION"]]
    rows += [[file.name, how, *package_and_version(file, packages.get(file), build)]
             for how, files in linked.items() for file in files]
    rows.append(jsoncons_row(build))
    glibc = output("dpkg-query", "--show", "--showformat=${Version}\n", "libc6").split()[0]
    rows += [[name, "shared", "libc6", glibc] for name in shared_libraries(binary)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    commit = (build / "generated/commit.h").read_text().split('"')[1]
    return "\n".join([f"fluxmq {cached_setting(build, 'CMAKE_PROJECT_VERSION')} (commit {commit})\n",
                      *("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows),
                      "\nThe shared libraries are not in the packages. Their versions are the build machine's.\n"])


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    print(listing(Path(sys.argv[1]), Path(sys.argv[2])), end="")
