"""The status of a pod and of its containers, in the form in which a kubelet reports it."""

from datetime import UTC, datetime

from tests.cluster.containers.network import HOST


def now():
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class Status:
    def __init__(self, spec):
        self.phase, self.address, self.start_time = "Pending", None, now()
        reason = "PodInitializing" if spec.get("initContainers") else "ContainerCreating"
        self.init, self.main = ([{"name": container["name"], "image": container["image"], "imageID": "",
                                  "ready": False, "started": False, "restartCount": 0, "lastState": {},
                                  "state": {"waiting": {"reason": reason}}}
                                 for container in spec.get(kind, [])] for kind in ("initContainers", "containers"))
        self.containers = {status["name"]: status for status in self.init + self.main}
        self.conditions = {}

    def enter(self, name, state, details):
        status = self.containers[name]
        if "terminated" in status["state"]:
            status["lastState"] = status["state"]
        status.update(state={state: details}, ready=False, started=False)
        return status

    def waiting(self, name, reason, message):
        self.enter(name, "waiting", {"reason": reason, "message": message})

    def running(self, name, container_id):
        status = self.enter(name, "running", {"startedAt": now()})
        status["restartCount"] += "containerID" in status
        status.update(containerID=f"chroot://{container_id}", imageID=status["image"])
        if status in self.main:
            self.phase = "Running"

    def terminated(self, name, code, message):
        status = self.containers[name]
        self.enter(name, "terminated", {
            "exitCode": code, "reason": "Error" if code else "Completed", "message": message, "finishedAt": now(),
            "startedAt": status["state"]["running"]["startedAt"], "containerID": status["containerID"]})
        status["ready"] = code == 0 and status in self.init

    def finish(self):
        succeeded = all(status["state"].get("terminated", {}).get("exitCode") == 0 for status in self.main)
        self.phase = "Succeeded" if succeeded else "Failed"

    @property
    def is_ready(self):
        return all(status["ready"] for status in self.main)

    def patch(self):
        """Returns the fields that the kubelet owns."""
        for kind, holds in {"PodReadyToStartContainers": bool(self.address) and self.phase in ("Pending", "Running"),
                            "Initialized": self.phase == "Running" or all(status["ready"] for status in self.init),
                            "ContainersReady": self.is_ready, "Ready": self.is_ready}.items():
            if self.conditions.get(kind, {}).get("status") != str(holds):
                self.conditions[kind] = {"type": kind, "status": str(holds), "lastTransitionTime": now()}
        return {"phase": self.phase, "hostIP": HOST, "startTime": self.start_time,
                "conditions": list(self.conditions.values()), "initContainerStatuses": self.init,
                "containerStatuses": self.main,
                **({"podIP": self.address, "podIPs": [{"ip": self.address}]} if self.address else {})}
