"""Remembers which commands of clang-tidy have passed, by a hash of all that each verdict depends on."""

import functools
import hashlib
import json
import os
import shlex
import subprocess
import tempfile
import time
from pathlib import Path

KEPT_S = 30 * 24 * 3600


def compile_commands(root, build, names):
    """For a header or a file that this build leaves out, clang-tidy borrows the flags of another file."""
    known = {entry["file"]: entry["command"] for entry in json.loads((build / "compile_commands.json").read_text())}
    fallback = next(command for file, command in known.items() if file.endswith(".c"))
    commands = {}
    for name in names:
        words = shlex.split(known.get(str(root / name), fallback))
        commands[name] = words[:words.index("-o")]
    return commands


def included_files(root, build, commands):
    """Returns every file that the compiler reads for each source. A source that does not compile has no entry."""
    entries = [{"directory": str(build), "file": str(root / name),
                "arguments": [*words, *(["-xc"] if name.endswith(".h") else []), "-c", str(root / name)]}
               for name, words in commands.items()]
    with tempfile.NamedTemporaryFile("w", suffix=".json") as database:
        json.dump(entries, database)
        database.flush()
        scan = subprocess.run(["clang-scan-deps-14", "--format=experimental-full", "--compilation-database",
                               database.name], capture_output=True, text=True, check=False)
    return {str(Path(unit["input-file"]).relative_to(root)): sorted({os.path.normpath(f) for f in unit["file-deps"]})
            for unit in json.loads(scan.stdout or "{}").get("translation-units", [])}


class Verdicts:
    """`names` are the files whose findings count. The hashes do not depend on where the clone is."""

    def __init__(self, root, build, names, folder):
        self.root, self.folder, self.counted = root, folder, {str(root / name) for name in names}
        self.flags = compile_commands(root, build, names) if names else {}
        self.included = included_files(root, build, self.flags) if names else {}
        self.tool = subprocess.check_output(["dpkg-query", "--show", "clang-tidy-14"], text=True)
        self.digest = functools.cache(self.read_digest)
        folder.mkdir(parents=True, exist_ok=True)
        for stamp in folder.iterdir():
            if stamp.stat().st_mtime < time.time() - KEPT_S:
                stamp.unlink(missing_ok=True)

    @staticmethod
    def read_digest(path):
        return hashlib.sha256(Path(path).read_bytes()).hexdigest()

    def stamp(self, command, digest):
        name, words = command[-1], list(map(str, command))
        if "--line-filter" in words:  # It names every counted file, but only the included ones matter.
            del words[words.index("--line-filter") + 1]
        files = [(file, file in self.counted, digest(file))
                 for file in (str(self.root / ".clang-tidy"), *self.included[name])]
        inputs = repr([self.tool, words, self.flags[name], sorted(map(self.portable, files))])
        return self.folder / hashlib.sha256(self.portable(inputs).encode()).hexdigest()

    def portable(self, value):
        return str(value).replace(str(self.root), "")

    def has_passed(self, command):
        if command[-1] not in self.included or not (stamp := self.stamp(command, self.digest)).exists():
            return False
        stamp.touch()
        return True

    def remember(self, command):
        """If a file was edited while clang-tidy ran, it is not known which version has passed."""
        if command[-1] in self.included:
            stamp = self.stamp(command, self.digest)
            if stamp == self.stamp(command, self.read_digest):
                stamp.touch()
