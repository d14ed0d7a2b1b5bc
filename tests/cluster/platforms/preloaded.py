"""Runs nodes with a library of tests/support/preload that plays another platform."""

import subprocess

from tests.support.harness.provision import ROOT


class Preloaded:
    """Give `environment` to a Broker or a Cluster. The library and its notes are kept in `directory`."""

    def __init__(self, name, directory):
        library, self._notes = directory / f"{name}.so", directory / "notes"
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-Wall", "-Wextra", "-Werror", "-I", ROOT, "-o", library,
                        ROOT / f"tests/support/preload/{name}.c"], check=True)
        self._notes.mkdir()
        self.environment = {"LD_PRELOAD": str(library), "PRELOAD_NOTES": str(self._notes)}

    def notes(self):
        """The events that any of the processes has noted so far."""
        return {path.name for path in self._notes.iterdir()}
