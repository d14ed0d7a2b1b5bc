#!/usr/bin/env python3
"""libraries.py BINARY LINK_MAP -- lists the libraries in a binary, with their packages and versions.

The linker's map names the static libraries that contributed code. The versions are those of this machine's Debian
packages, or of those that cross_libraries.sh has unpacked, so run this where the binary was built.
"""

import re
import subprocess
import sys
from pathlib import Path


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def static_libraries(link_map: Path) -> list[Path]:
    """The build's own archives have relative paths."""
    return sorted({Path(name).resolve() for name in re.findall(r"(?m)^(/[^(\n]+\.a)\(", link_map.read_text())})


def shared_libraries(binary: Path) -> list[str]:
    return sorted(re.findall(r"Shared library: \[(.*)\]", output("readelf", "--dynamic", str(binary))))


def cached_setting(build: Path, name: str) -> str:
    return str(re.findall(rf"(?m)^{name}:\w+=(.*)$", (build / "CMakeCache.txt").read_text())[0])


def owners(files: list[Path]) -> dict[Path, str]:
    """Maps each file that a Debian package has installed to that package."""
    # /lib is a link to /usr/lib, and dpkg may know a file by either path.
    paths = {name: file for file in files for name in (str(file.resolve()), str(file.resolve()).removeprefix("/usr"))}
    search = subprocess.run(["dpkg-query", "--search", *paths], capture_output=True, text=True, check=False)
    found = re.findall(r"(?m)^([^\s,]+): (/.*)$", search.stdout)
    return {paths[name]: package for package, name in found}


def package_and_version(file: Path, package: str | None) -> list[str]:
    if package:
        return output("dpkg-query", "--show", "--showformat=${Package} ${Version}", package).split()
    for root in file.parents:
        if (root / "owners.txt").exists():
            unpacked = rf"(?m)^(\S+ \S+) /{re.escape(str(file.relative_to(root)))}$"
            if found := re.search(unpacked, (root / "owners.txt").read_text()):
                return found[1].split()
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
    return ["jsoncons", "header", owners([header]).get(header, "-"), ".".join(numbers)]


def listing(binary: Path, link_map: Path) -> str:
    build = link_map.parent
    # xxHash is compiled from its header, so the linker never sees it.
    xxhash = Path(cached_setting(build, "zstd_INCLUDEDIR"), "xxhash.h")
    linked = {"static": static_libraries(link_map), "header": [xxhash]}
    if not linked["static"]:
        sys.exit(f"libraries.py: {link_map} names no static library; link the binary with GNU ld")
    if "libprotobuf_deferred.a(" in link_map.read_text():  # protobuf.cmake links a copy.
        linked["static"].append(Path(cached_setting(build, "static_protobuf_protobuf")).resolve())
    packages = owners([file for files in linked.values() for file in files])
    rows = [["LIBRARY", "LINKED", "PACKAGE", "VERSION"]]
    rows += [[file.name, how, *package_and_version(file, packages.get(file))]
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
