"""`./dev test`: runs pytest, from a virtual environment in the cache, on the files that the command line names."""

import glob
import os
import sys
from pathlib import Path

from tests.runner import command_line, quick
from tests.support.harness import provision


def main(words):
    request = command_line.parse(words)
    if request.help and not request.names:
        command_line.parser.print_help()
        return 0
    tools = provision.venv("tests", "tests/runner/requirements.txt")
    if Path(sys.prefix).resolve() != tools.parent.resolve():
        os.execv(tools / "python", [tools / "python", "-m", "tests.runner", *words])

    import pytest

    from tests.runner import plugin, selection

    request.names = [full for name in request.names for full in selection.expand(name)]
    try:
        files = selection.files_named(quick.NAMES if request.quick else request.names,
                                      sorted(glob.glob("tests/**/*_test.py", recursive=True)))
    except pytest.UsageError as error:
        command_line.parser.exit(2, f"dev: {error}\n")
    code = pytest.main(files, [plugin.Runner(request)])
    return 2 if code == pytest.ExitCode.USAGE_ERROR else code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
