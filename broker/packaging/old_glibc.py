#!/usr/bin/env python3
"""old_glibc.py OUT SOURCE_LIBRARY PATTERN -- writes OUT.c and OUT.map, the sources of a stand-in for a part of glibc.

The linker binds each call to the newest version of the function that this machine has. glibc also keeps every older
version. The stand-in offers only the version that was the newest in glibc 2.28, for each function of SOURCE_LIBRARY
whose name matches PATTERN. It is used only for linking.
"""

import re
import subprocess
import sys
from pathlib import Path

OLDEST_GLIBC = (2, 28)

Version = tuple[int, ...]


def old_functions(library: str, pattern: str) -> dict[str, Version]:
    table = subprocess.check_output(["readelf", "--wide", "--dyn-syms", library], text=True)
    found: dict[str, Version] = {}
    for name, number in re.findall(r"(?m) I?FUNC .* \d+ (\w+)@@?GLIBC_([\d.]+)$", table):
        version = tuple(map(int, number.split(".")))
        if re.fullmatch(pattern, name) and version <= OLDEST_GLIBC:
            found[name] = max(version, found.get(name, version))
    return found


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    out, library, pattern = sys.argv[1:]
    functions = old_functions(library, pattern)
    if not functions:
        sys.exit(f"old_glibc.py: {library} has no function that matches {pattern}")
    Path(f"{out}.c").write_text("".join(f"void {name}(void) {{}}\n" for name in sorted(functions)))
    with open(f"{out}.map", "w") as script:
        for version in sorted(set(functions.values())):
            names = "".join(f" {name};" for name in sorted(functions) if functions[name] == version)
            print(f"GLIBC_{'.'.join(map(str, version))} {{{names} }};", file=script)


if __name__ == "__main__":
    main()
