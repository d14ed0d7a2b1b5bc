"""One test or build, in a forked process with its own process group, log file and temporary folder."""

import atexit
import contextlib
import faulthandler
import json
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
# The linters and the simulators need less CPU time if glibc and mimalloc ask the kernel for huge pages.
HUGE_PAGES = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864", "MIMALLOC_LARGE_OS_PAGES": "1"}


@dataclass
class Result:
    outcome: str
    checks: int = 0
    reason: str = ""


@dataclass(eq=False)
class Job:
    name: str
    work: Callable[[], Result]  # runs in the forked process
    log: Path
    command: str  # repeats the job
    marks: set[str]
    timeout_s: float
    needs: list["Job"] = field(default_factory=list)
    prepare: Callable[[], None] = lambda: None  # runs before `work`, while the process has one thread
    result: Result | None = None
    wall_s: float = 0
    cpu_s: float = 0

    def start(self, idle):
        """With `idle`, the job gets only the CPU time that other processes leave unused."""
        self.folder = Path(tempfile.mkdtemp(prefix="fluxmq-"))
        self.folder.chmod(0o1777)  # Some tests run a node as another user.
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self.began = time.monotonic()
        sys.stdout.flush()
        self.pid = os.fork()
        if self.pid == 0:
            try:
                self._isolate(idle)
                result = self.work()
                (self.folder / "result.json").write_text(json.dumps(vars(result)))
            except SystemExit as stop:
                print(stop)
            except BaseException:
                traceback.print_exc()
            finally:
                atexit._run_exitfuncs()  # The harness removes its loop devices and namespaces there.
                os._exit(0)

    def _isolate(self, idle):
        atexit._clear()
        os.setpgid(0, 0)  # A new session would also get its own share of the CPU, even at idle priority.
        with open(os.devnull) as nothing, open(self.log, "w") as log:
            for file, fd in ((nothing, 0), (log, 1), (log, 2)):
                os.dup2(file.fileno(), fd)
        sys.stdout.reconfigure(line_buffering=True)
        os.environ["TMPDIR"] = tempfile.tempdir = str(self.folder)
        os.environ["FLUXMQ_KEEP_LOGS"] = "1"
        if "computation" in self.marks:
            os.environ.update(HUGE_PAGES)
        if idle:
            os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        self.prepare()
        faulthandler.dump_traceback_later(self.timeout_s, exit=True)

    def send(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, number)

    def has_ended(self):
        """The process stays a zombie until finish(), so no other process group can take its id."""
        return os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def finish(self):
        """Kills the processes that the job has left, and reads its result."""
        os.kill(self.pid, signal.SIGKILL)
        self.send(signal.SIGKILL)
        usage = os.wait4(self.pid, 0)[2]
        self.wall_s, self.cpu_s = time.monotonic() - self.began, usage.ru_utime + usage.ru_stime
        try:
            self.result = Result(**json.loads((self.folder / "result.json").read_text()))
        except (OSError, ValueError):
            late = self.wall_s >= self.timeout_s
            self.result = Result(FAILED, reason=f"did not end within {self.timeout_s} s" if late else "")
        self._save_node_logs()
        if str(self.folder) not in Path("/proc/self/mountinfo").read_text():  # Never delete through a mount.
            shutil.rmtree(self.folder, ignore_errors=True)

    @property
    def node_logs(self):
        return self.log.with_suffix(".nodes")

    def _save_node_logs(self):
        shutil.rmtree(self.node_logs, ignore_errors=True)
        if self.result.outcome == FAILED:
            for log in [*self.folder.glob("broker-*.log"), *self.folder.glob("broker-*/broker.log")]:
                self.node_logs.mkdir(exist_ok=True)
                shutil.copy(log, self.node_logs / "-".join(log.relative_to(self.folder).parts))
