#!/usr/bin/env python3
"""libraries.py BINARY LINK_MAP -- lists the libraries in a binary, with their packages and versions.

The linker's map names the static libraries that contributed code. The versions are those of this machine's Debian
packages, so run this where the binary was built.
"""

import re
import subprocess
import sys
from pathlib import Path

# These are compiled from their headers, so the linker never sees them.
HEADER_ONLY = [Path("/usr/include/xxhash.h")]


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def static_libraries(link_map: Path) -> list[Path]:
    """The build's own archives have relative paths."""
    return sorted({Path(name).resolve() for name in re.findall(r"(?m)^(/[^(\n]+\.a)\(", link_map.read_text())})


def shared_libraries(binary: str) -> list[Path]:
    return sorted(Path(name) for name in re.findall(r"(/.+) \(0x", output("ldd", binary)))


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
    # fetch_libraft.sh leaves its copy outside of any package.
    description = file.parent / "pkgconfig" / f"{file.stem.removeprefix('lib')}.pc"
    if not description.exists():
        sys.exit(f"libraries.py: cannot tell the version of {file}: no package owns it, and {description} is missing")
    return ["-", output("pkg-config", "--modversion", str(description)).strip()]


def jsoncons_row(build: Path) -> list[str]:
    """jsoncons_fetch.sh leaves these headers outside of any package, so the version comes from one of them."""
    folder = Path(re.findall(r"(?m)^JSONCONS_INCLUDE:\w+=(.*)$", (build / "CMakeCache.txt").read_text())[0])
    header = folder / "jsoncons/config/version.hpp"
    numbers = re.findall(r"(?m)^#define JSONCONS_VERSION_(?:MAJOR|MINOR|PATCH) (\d+)", header.read_text())
    return ["jsoncons", "header", owners([header]).get(header, "-"), ".".join(numbers)]


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, link_map = sys.argv[1], Path(sys.argv[2])
    linked = {"static": static_libraries(link_map), "header": HEADER_ONLY, "shared": shared_libraries(binary)}
    if not linked["static"]:
        sys.exit(f"libraries.py: {link_map} names no static library; link the binary with GNU ld")
    packages = owners([file for files in linked.values() for file in files])
    rows = [["LIBRARY", "LINKED", "PACKAGE", "VERSION"]]
    rows += [[file.name, how, *package_and_version(file, packages.get(file))]
             for how, files in linked.items() for file in files]
    rows.append(jsoncons_row(link_map.parent))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    print(output(binary, "--version"))
    for row in rows:
        print("  ".join(map(str.ljust, row, widths)).rstrip())
    print("\nThe shared libraries are not in the packages. Their versions are those of the build machine.")


if __name__ == "__main__":
    main()
