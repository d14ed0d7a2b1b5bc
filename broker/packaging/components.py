"""Writes the list of the libraries in the binary, as a C header and as a CycloneDX file.

    components build FOLDER VERSION FILE=VERSION...   writes libraries.h and fluxmq.cdx.json for those files
    components add LIST FILE...                       adds the packages of these files to a CycloneDX file

If a Debian package owns a file, the list has the package's version, which also counts the fixes that Debian has added.
"""

import json
import re
import sys
from pathlib import Path
from typing import Any
from urllib.parse import quote

from broker.packaging.libraries import Package, owners

Component = dict[str, str]

# The projects whose name is not that of their file without "lib".
PROJECTS = {"ssl|crypto": "openssl", "z": "zlib", "uv.*": "libuv", "event.*": "libevent", "pcre2.*": "pcre2",
            "uring": "liburing", r"stdc\+\+": "libstdc++", "absl.*": "abseil", "version": "jsoncons"}


def project_of(file: Path) -> str:
    stem = file.stem.removeprefix("lib")
    return next((name for pattern, name in PROJECTS.items() if re.fullmatch(pattern, stem)), stem)


def packaged(name: str, package: Package) -> Component:
    vendor = package.system.partition("-")[0]
    return {"type": "library", "name": name, "version": package.version,
            "purl": f"pkg:deb/{vendor}/{quote(package.name)}@{quote(package.version, safe=':~')}"
                    f"?distro={package.system}&upstream={quote(package.source)}"}


def bundled(versions: dict[Path, str]) -> list[Component]:
    packages = owners(list(versions))
    found: dict[str, Component] = {}
    for file, version in sorted(versions.items(), key=lambda item: bool(item[1])):  # A known version wins.
        name = project_of(file)
        found[name] = packaged(name, packages[file]) if file in packages else {
            "type": "library", "name": name, "version": version or "unknown",
            "purl": f"pkg:generic/{quote(name)}@{quote(version or 'unknown')}"}
    return [found[name] for name in sorted(found)]


def write_if_changed(path: Path, text: str) -> None:
    if not path.exists() or path.read_text() != text:
        path.write_text(text)


def write_for_build(folder: Path, version: str, arguments: list[str]) -> None:
    versions: dict[Path, str] = {}
    for file, _, known in (argument.rpartition("=") for argument in arguments):
        versions[Path(file)] = known or versions.get(Path(file), "")
    libraries = bundled(versions)
    rows = "".join(f"{{{json.dumps(c['name'])}, {json.dumps(c['version'])}}}, " for c in libraries)
    write_if_changed(folder / "libraries.h", f"#define FLUXMQ_LIBRARIES {rows}\n")
    program = {"type": "application", "name": "fluxmq", "version": version,
               "licenses": [{"license": {"id": "Apache-2.0"}}]}
    write_if_changed(folder / "fluxmq.cdx.json", json.dumps(
        {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": program},
         "components": libraries}, indent=1) + "\n")


def add_packages(path: Path, files: list[Path]) -> None:
    packages = owners(files)
    if unknown := [str(file) for file in files if file not in packages]:
        sys.exit(f"components: no Debian package owns {', '.join(unknown)}")
    document: dict[str, Any] = json.loads(path.read_text())
    for package in sorted(set(packages.values()), key=lambda p: p.name):
        if (component := packaged(package.name, package)) not in document["components"]:
            document["components"].append(component)
    path.write_text(json.dumps(document, indent=1) + "\n")


def upstream_versions(path: Path) -> dict[str, str]:
    """Returns each library's version without Debian's epoch, suffixes and revision."""
    return {c["name"]: re.sub(r"^\d+:|[+~.]?(dfsg|ds).*|-.*", "", c["version"])
            for c in json.loads(path.read_text())["components"]}


if __name__ == "__main__":
    if sys.argv[1:2] == ["build"] and len(sys.argv) > 4:
        write_for_build(Path(sys.argv[2]), sys.argv[3], sys.argv[4:])
    elif sys.argv[1:2] == ["add"] and len(sys.argv) > 3:
        add_packages(Path(sys.argv[2]), [Path(word) for word in sys.argv[3:]])
    else:
        sys.exit(__doc__)
