"""Writes the console's files as C, so that the binary holds them: embed.py OUT.c FILE..."""

import sys
from pathlib import Path

TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}


def literal(data: bytes) -> str:
    lines = (data[at:at + 32] for at in range(0, len(data), 32))
    return "\n".join('"' + "".join(f"\\{byte:03o}" for byte in line) + '"' for line in lines)


def entry(path: Path) -> str:
    data = path.read_bytes()
    url = "/" if path.name == "index.html" else f"/console/{path.name}"
    return f'{{"{url}", "{TYPES[path.suffix]}; charset=utf-8",\n{literal(data)},\n{len(data)}}},\n'


def main() -> None:
    out, *files = map(Path, sys.argv[1:])
    out.write_text('#include "broker/console/console_assets.h"\n\nconst struct console_asset console_assets[] = {\n'
                   + "".join(map(entry, sorted(files))) + "{0}};\n")


if __name__ == "__main__":
    main()
