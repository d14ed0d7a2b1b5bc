"""The HTTP probes of one run of a container."""

import time

STARTUP, LIVENESS, READINESS = "startupProbe", "livenessProbe", "readinessProbe"


class Probes:
    def __init__(self, container, get):
        self.container, self.get = container, get
        self.ports = {port.get("name"): port["containerPort"] for port in container.get("ports", [])}
        self.due = {kind: time.monotonic() + container[kind].get("initialDelaySeconds", 0)
                    for kind in (STARTUP, LIVENESS, READINESS) if kind in container}
        self.failures = dict.fromkeys(self.due, 0)
        self.passes = {STARTUP: STARTUP not in container, LIVENESS: True, READINESS: READINESS not in container}
        self.fatal = None  # the probe whose failure ends the container

    @property
    def flags(self):
        return {"started": self.passes[STARTUP], "ready": self.passes[STARTUP] and self.passes[READINESS]}

    def run_due(self):
        for kind, due in self.due.items():
            if due <= time.monotonic() and (kind == STARTUP) != self.passes[STARTUP]:
                self.run(kind, self.container[kind])

    def run(self, kind, probe):
        self.due[kind] = time.monotonic() + probe["periodSeconds"]
        port = probe["httpGet"]["port"]
        status, _ = self.get(probe["httpGet"]["path"], self.ports.get(port, port), probe["timeoutSeconds"])
        self.failures[kind] = 0 if status == 200 else self.failures[kind] + 1
        if status == 200:
            self.passes[kind] = True
        elif self.failures[kind] >= probe["failureThreshold"]:
            self.passes[kind] = False
            if kind != READINESS:
                self.fatal = kind
