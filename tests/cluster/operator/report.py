"""Prints the state of a rig after a failure. The runner shows the end, so the most useful part comes last."""

import json
import shutil

from tests.support.harness.provision import ROOT

ITEMS_MAX, LINE_MAX = 20, 600


def section(title, lines):
    print(f"== {title}", *(str(line)[:LINE_MAX] for line in list(lines)[-ITEMS_MAX:]), sep="\n")


def describe_pod(pod):
    states = {name: (status["restartCount"], status["state"]) for name, status in pod.status.containers.items()
              if not status["ready"]}
    answer = pod.get("/in-sync") if pod.is_server and pod.running else ""
    return f"{pod.name} {pod.status.phase}{' deleted' * pod.is_deleted} {answer} {pod.waits_for} {states or ''}"


def print_state(rig, name):
    kept = ROOT / "build/test-logs/operator" / f"{name}.logs"
    shutil.rmtree(kept, ignore_errors=True)
    kept.mkdir(parents=True)
    for log in rig.directory.glob("*.log"):
        shutil.copy(log, kept)
    pods = [pod for pod in list(rig.kubelet.pods.values()) if not pod.is_gone]
    for log in [kept / f"{name}.log" for name in [*(pod.name for pod in pods), "operator"]]:
        if log.exists():
            section(log.name, log.read_text(errors="replace").splitlines())
    section("the operator's last writes", rig.operator.writes)
    events = sorted(rig.list("events"), key=lambda event: int(event["metadata"]["resourceVersion"]))
    section("events", (f"{e['involvedObject'].get('name')}: {e.get('reason')}: {e.get('message')}" for e in events))
    section("pods", map(describe_pod, pods))
    for resource in ("fluxmqusers", "fluxmqtopics", "fluxmqclusters"):
        for model in rig.list(resource)[:ITEMS_MAX]:
            status = model.get("status", {})
            conditions = [f"{c['type']}={c['status']} {c['reason']}: {c['message']}"
                          for c in status.pop("conditions", [])]
            section(f"{resource}/{model['metadata']['name']}", [json.dumps(status), *conditions])
    print(f"All logs are in {kept}")
