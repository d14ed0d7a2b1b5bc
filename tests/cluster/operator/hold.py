"""Holds a rig open for a bounded time, to try the operator by hand. Needs root.

    python3 -m tests.cluster.operator.hold --minutes 20 &
    build/operator/rig kubectl get pods      # runs any command in the rig, with its kubectl, helm and DNS
    build/operator/rig restart               # builds the operator, applies its chart again and restarts it
    build/operator/rig stop
"""

import argparse
import os
import shlex
import signal
import tempfile
import time
from pathlib import Path

from tests.cluster.operator import process
from tests.cluster.operator.rig import POLL_SECONDS, open_rig
from tests.support.harness import go
from tests.support.harness.provision import ROOT

SCRIPT = go.BUILD / "rig"
MINUTES_MAX = 240
TEMPLATE = """#!/bin/sh -e
[ "$(readlink /proc/{pid}/ns/net)" = {net} ] || {{ echo "The rig has ended." >&2; exit 1; }}
case $1 in
stop) touch {directory}/stop ;;
restart)
    (cd {root} && python3 -c 'from tests.cluster.operator.process import build; build()')
    touch {directory}/restart
    while [ -e {directory}/restart ] && [ -e /proc/{pid} ]; do sleep 1; done ;;
*) exec nsenter --target={pid} --mount --net --wd="$PWD" env KUBECONFIG={kubeconfig} PATH={programs}:"$PATH" "$@" ;;
esac
"""


def write_script(rig):
    values = {"pid": os.getpid(), "net": os.readlink("/proc/self/ns/net"), "directory": rig.directory, "root": ROOT,
              "kubeconfig": rig.plane.write_kubeconfig("hold.kubeconfig", rig.plane.token, namespace=rig.namespace),
              "programs": Path(rig.plane.programs["kubectl"]).parent}
    SCRIPT.parent.mkdir(parents=True, exist_ok=True)
    SCRIPT.write_text(TEMPLATE.format(**{key: shlex.quote(str(value)) for key, value in values.items()}))
    SCRIPT.chmod(0o700)


def serve_restart(rig):
    if (request := rig.directory / "restart").exists():
        # Helm never upgrades the CustomResourceDefinitions.
        print(rig.kubectl("apply", "--server-side", "--force-conflicts", "-f", process.CHART / "crds").stderr)
        rig.operator.install()
        request.unlink()


def hold(rig, minutes):
    write_script(rig)
    minutes, shown = min(minutes, MINUTES_MAX), set()
    rig.say(f"the rig is open for {minutes:g} minutes: {SCRIPT} COMMAND... | restart | stop")
    until = time.monotonic() + 60 * minutes
    while time.monotonic() < until and not (rig.directory / "stop").exists():
        serve_restart(rig)
        for failure in set(rig.failures()) - shown:
            rig.say(failure)
            shown.add(failure)
        time.sleep(POLL_SECONDS)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=20, help=f"at most {MINUTES_MAX} (default: %(default)s)")
    parser.add_argument("--fluxmq", type=os.path.abspath, default=ROOT / "build/release/fluxmq", metavar="BIN")
    options = parser.parse_args()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="fluxmq-rig-") as folder, open_rig(options.fluxmq, Path(folder)) as rig:
        hold(rig, options.minutes)


if __name__ == "__main__":
    main()
