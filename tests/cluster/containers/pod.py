"""Runs one pod from its start to its deletion: its init containers, and then its one container."""

import contextlib
import http.client
import json
import signal
import time

from tests.cluster.containers.control_plane import STRATEGIC_MERGE, ApiError
from tests.cluster.containers.image import Container
from tests.cluster.containers.pod_inputs import Inputs, Unavailable, expand
from tests.cluster.containers.pod_status import Status
from tests.cluster.containers.probes import Probes

MISSING_IMAGE = "fluxmq:missing"  # cannot be pulled
CRASHING_IMAGE = "fluxmq:crashing"  # Jobs and init containers work, but a node exits at its start.
TICK_SECONDS = 0.25
BACK_OFF_SECONDS = 10  # A real kubelet begins with this, and doubles it.
SIGNAL_SECONDS = 3  # Process 1 ignores SIGTERM until it has set up its signals.
MESSAGE_BYTES_MAX, LOG_TAIL_BYTES, LOG_TAIL_LINES = 4096, 2048, 80


class Deleted(Exception):
    """The pod is being deleted, and none of its containers runs."""


class VolumeLost(Exception):
    """The pod must start again with its volumes, as after a restart of its machine."""


class Pod:
    """`model` is the pod's latest object. One thread runs the pod."""

    def __init__(self, kubelet, model, number):
        self.kubelet, self.plane, self.model, self.number = kubelet, kubelet.plane, model, number
        self.name, self.uid, self.spec = model["metadata"]["name"], model["metadata"]["uid"], model["spec"]
        self.namespace = f"/api/v1/namespaces/{model['metadata']['namespace']}"
        self.path = f"{self.namespace}/pods/{self.name}"
        self.address = kubelet.network.bridge.address(number)
        self.directory = kubelet.directory / self.uid
        self.is_server = self.spec["restartPolicy"] == "Always"
        self.inputs, self.status, self.reported = Inputs(self), Status(self.spec), None
        self.container = self.running = None  # the latest main container, and whichever container runs now
        self.volumes, self.waits_for = {}, ""
        self.is_gone = self.has_ended = self.was_ready = self.has_old_files = False

    @property
    def is_deleted(self):
        return self.is_gone or "deletionTimestamp" in self.model["metadata"]

    @property
    def has_lost_volume(self):
        return any(path.name in self.kubelet.storage.lost for path in self.volumes.values())

    def get(self, path, port=9644, timeout=5):
        """Returns the status, or 0 without a response, and the text."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self.address, port, timeout=timeout)) as conn:
                conn.request("GET", path)
                response = conn.getresponse()
                return response.status, response.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, ""

    def kill(self):
        """Kills the running container. That does not count as a crash."""
        if container := self.running:
            container.kill()

    def report(self):
        self.was_ready |= self.status.is_ready
        patch = {"metadata": {"uid": self.uid}, "status": self.status.patch()}
        if (text := json.dumps(patch)) != self.reported and not self.is_gone:
            self.reported = text
            try:
                self.plane.call("PATCH", f"{self.path}/status", patch, STRATEGIC_MERGE)
            except ApiError:
                if (current := self.plane.find(self.path)) and current["metadata"]["uid"] == self.uid:
                    raise

    def pause(self, seconds):
        """Waits while no container runs."""
        until = time.monotonic() + seconds
        while not self.is_deleted:
            if self.has_lost_volume:
                raise VolumeLost
            if time.monotonic() >= until:
                return
            self.report()
            time.sleep(TICK_SECONDS)
        raise Deleted

    def mount_volumes(self):
        self.volumes = {}
        while True:
            try:
                self.volumes = {volume["name"]: self.inputs.prepare(volume) for volume in self.spec.get("volumes", [])}
                self.waits_for = ""
                return
            except Unavailable as missing:
                self.waits_for = str(missing)
            self.pause(2)

    def refresh_files(self):
        """If a Secret or ConfigMap is gone, its volume keeps the old files."""
        if self.has_old_files:
            self.has_old_files = False
            for volume in self.spec.get("volumes", []):
                if volume["name"] in self.inputs.written:
                    with contextlib.suppress(Unavailable):
                        self.inputs.prepare(volume)

    def pull(self, spec):
        reason = "ErrImagePull"
        while spec["image"] == MISSING_IMAGE or not self.kubelet.can_pull(self, spec["image"]):
            self.status.waiting(spec["name"], reason, f'failed to pull image "{spec["image"]}": not found')
            self.pause(2)
            reason = "ImagePullBackOff"
        return self.kubelet.images.get(spec["image"], self.kubelet.image)

    def variables(self, spec):
        while True:
            try:
                return self.inputs.variables(spec)
            except Unavailable as missing:
                self.status.waiting(spec["name"], "CreateContainerConfigError", str(missing))
            self.pause(2)

    def must_crash(self, spec):
        return spec["image"] == CRASHING_IMAGE and self.is_server and spec in self.spec["containers"]

    def start(self, spec):
        image, variables = self.pull(spec), self.variables(spec)
        self.refresh_files()
        context = {**self.spec["securityContext"], **spec.get("securityContext", {})}
        command, arguments = ([expand(word, variables) for word in spec.get(key, [])] for key in ("command", "args"))
        if self.must_crash(spec):
            command, arguments = [], ["this-image-is-broken"]
        message, mounts = self.directory / "termination-log", spec.get("volumeMounts", [])
        message.write_text("")
        message.chmod(0o666)
        paths = {mount["mountPath"]: self.volumes[mount["name"]] / mount.get("subPath", "") for mount in mounts}
        paths.update({spec["terminationMessagePath"]: message, "/etc/resolv.conf": self.directory / "resolv.conf",
                      "/etc/hosts": self.directory / "hosts"})
        return Container(image, self.kubelet.network, self.number, self.name, arguments, variables, paths,
                         (context.get("runAsUser", image.user[0]), context.get("runAsGroup", image.user[1])),
                         command, [mount["mountPath"] for mount in mounts if mount.get("readOnly")])

    def termination_message(self, spec, code):
        message = (self.directory / "termination-log").read_bytes()[-MESSAGE_BYTES_MAX:]
        if code and not message and spec["terminationMessagePolicy"] == "FallbackToLogsOnError":
            message = b"".join(self.running.output()[-LOG_TAIL_BYTES:].splitlines(True)[-LOG_TAIL_LINES:])
        return message.decode(errors="replace")

    def begin_stop(self, failed_probe):
        """Returns the time at which the container is killed."""
        if not self.is_deleted:
            self.kubelet.note_crash(f"the {failed_probe} of {self.name} has failed")
        elif self.is_server and self.running is self.container:
            self.kubelet.before_stop(self)
        self.running.send(signal.SIGTERM)
        return time.monotonic() + self.model["metadata"].get("deletionGracePeriodSeconds",
                                                             self.spec["terminationGracePeriodSeconds"])

    def supervise(self, spec):
        """Returns when the container has ended. Its result says whether the container was asked to stop."""
        probes, began, kill_at = Probes(spec, self.get), time.monotonic(), None
        while not self.running.ends_within(TICK_SECONDS):
            if self.has_lost_volume or self.kubelet.is_closed:
                self.kill()
            elif self.is_gone or (kill_at and time.monotonic() > kill_at):
                if self.is_server:
                    self.kubelet.note_crash(f"{self.name} was deleted by force, or did not stop in its grace period")
                self.kill()
            elif not kill_at and (self.is_deleted or probes.fatal) and time.monotonic() > began + SIGNAL_SECONDS:
                kill_at = self.begin_stop(probes.fatal)
            else:
                self.refresh_files()
                if self.running is self.container:
                    probes.run_due()
                    self.status.containers[spec["name"]].update(probes.flags)
                self.report()
        return kill_at is not None

    def run_once(self, spec):
        """Returns the exit code."""
        self.running = container = self.start(spec)
        if is_main := spec in self.spec["containers"]:
            self.container = container
        self.status.running(spec["name"], container.process.pid)
        was_stopped = self.supervise(spec)
        code = container.exit_code()
        self.status.terminated(spec["name"], code, self.termination_message(spec, code))
        self.running = None
        is_intended = container.was_killed or self.must_crash(spec)
        if self.is_server and not is_intended and (code or (is_main and not was_stopped)):
            self.kubelet.note_crash(f"the container {spec['name']} of {self.name} has exited with {code}: "
                                    + container.output()[-LOG_TAIL_BYTES:].decode(errors="replace"))
        return code

    def run_with_restarts(self, spec):
        """Returns whether the container has succeeded. The first restart has no back-off."""
        never_ends, back_off = self.is_server and spec in self.spec["containers"], 0
        self.pause(0)
        while self.run_once(spec) or never_ends:
            if self.spec["restartPolicy"] == "Never":
                return False
            self.pause(1)
            while back_off or self.name in self.kubelet.kept_down:
                self.status.waiting(spec["name"], "CrashLoopBackOff", "back-off restarting failed container")
                self.pause(back_off or 1)
                back_off = 0
            back_off = BACK_OFF_SECONDS
        return True

    def run_containers(self):
        (main,) = self.spec["containers"]
        self.mount_volumes()
        while self.name in self.kubelet.kept_down:
            self.pause(1)
        if self.is_server and not self.status.address:
            self.kubelet.before_start(self)
        for path in self.volumes.values():
            self.kubelet.storage.mount(path)
        self.status.address = self.address
        self.report()
        for spec in [*self.spec.get("initContainers", []), main]:
            if not self.run_with_restarts(spec):
                return

    def write_hosts(self):
        """As under a real kubelet, a pod finds its own full name without the DNS."""
        subdomain, namespace = self.spec.get("subdomain"), self.model["metadata"]["namespace"]
        full = f"{self.name}.{subdomain}.{namespace}.svc.cluster.local " if subdomain else ""
        (self.directory / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {full}{self.name}\n")

    def run(self):
        self.directory.mkdir()
        self.write_hosts()
        (self.directory / "resolv.conf").write_text(self.kubelet.network.resolver(self.model["metadata"]["namespace"]))
        try:
            while not self.has_ended:
                with contextlib.suppress(VolumeLost):
                    self.run_containers()
                    self.has_ended = True
        except Deleted:
            pass
        finally:
            self.kill()
            self.has_ended = True
            self.kubelet.network.detach(self.number)
        self.status.finish()
        self.report()
        while not self.is_deleted:
            time.sleep(2 * TICK_SECONDS)
        if not self.is_gone:
            self.plane.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}},
                            tolerate=[404, 409])
