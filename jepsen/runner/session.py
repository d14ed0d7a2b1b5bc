"""One run from start to verdict: nodes, load, faults, healing, final reads, comparison, check and report."""

import json
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from jepsen.check import check_file
from jepsen.faults.catalogue import KINDS
from jepsen.report.report import write_report
from jepsen.runner import replicas, sandbox, settings
from jepsen.runner.interface import Context, Workload
from jepsen.runner.log_losses import LogLosses
from jepsen.runner.nemesis import Nemesis
from jepsen.runner.nodes import NO_ANSWER, Nodes, replace_text, why_no_disks
from jepsen.runner.plan import LOST_RECORDS, RESULTS, Plan, Step
from jepsen.runner.recorder import Recorder
from jepsen.runner.recovery import recover
from jepsen.runner.schedule import steps
from jepsen.workloads import WORKLOADS
from tests.support.harness.broker import NotReady
from tests.support.harness.netns import Network

EXIT_NOT_STARTED, EXIT_INTERRUPTED = 2, 130
ATTEMPTS = 3  # of one step, if its probe does not find it in force
UNPROVEN_MAX = 10  # faults in a row, after which the run gives up


class NotStarted(Exception):
    pass


@dataclass(frozen=True)
class Result:
    """The content of result.json."""

    build: str
    verdict: str
    operations: int
    faults: int
    anomalies: dict[str, int]
    allowed: dict[str, int]  # the losses that occurred and were allowed
    recovery_s: float  # the longest
    availability: str | None = None  # only the production profile checks it

    def __str__(self) -> str:
        return ", ".join([self.verdict, f"{self.faults} faults", f"{self.operations} operations",
                          *(f"{count} {name}" for name, count in self.anomalies.items()),
                          *(f"{count} {name} (allowed)" for name, count in self.allowed.items())])


class Session:
    def __init__(self, plan: Plan, workload: Workload, scratch: Path, folder: Path, net: Network | None = None) -> None:
        self.plan, self.workload, self.folder = plan, workload, folder
        self.began = time.monotonic()
        self.recorder = Recorder(folder)
        self.log_losses = LogLosses(self.recorder)
        needs = {need for choice in plan.faults for need in KINDS[choice.kind].needs}
        self.nodes = Nodes(plan, workload.node_settings, needs, scratch, folder, self.recorder, net)
        self.nemesis = Nemesis(self.nodes, workload, self.say)
        self.context = Context(self.nodes, self.nodes.use_tls() if workload.secure else None, self.recorder,
                               threading.Event(), folder, plan.seed, plan.rate, plan.acks, plan.topic_settings)
        self.load = threading.Thread(target=self.guarded, args=(lambda: workload.run(self.context),), daemon=True)
        self.read_everything = False

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:6.1f} s {self.recorder.operation_count:7} ops  {text}", flush=True)

    def give_up(self, reason: str) -> None:
        self.say(reason)
        self.recorder.observe("incomplete", value=reason)

    def guarded(self, work: Callable[[], None]) -> None:
        """An error of the harness must not pass for a valid run, nor hide what the history shows."""
        try:
            work()
        except Exception as e:
            traceback.print_exc()
            self.give_up(f"The harness failed: {e!r}")

    def start(self) -> None:
        self.say(f"Starting {self.plan.nodes} nodes of {self.nodes.name}, with seed {self.plan.seed}.")
        try:
            self.nodes.start()
            self.nodes.sync_disks()
            self.workload.setup(self.context)
        except NO_ANSWER as e:
            raise NotStarted(f"The run could not start: {e}") from None

    def wait_for(self, condition: Callable[[], bool]) -> bool:
        """Waits as long as operations keep succeeding."""
        count, deadline, said = -1, 0.0, time.monotonic()
        while not condition():
            now = time.monotonic()
            if self.recorder.ok_count > count:
                count, deadline = self.recorder.ok_count, now + self.plan.patience_s
            if now > deadline or not self.load.is_alive():
                self.give_up("The clients stopped succeeding, although no fault was in force.")
                return False
            if now > said + 10:
                said = now
                self.say("The load goes on.")
            time.sleep(0.05)
        return True

    def topics(self) -> Sequence[str]:
        """Their replicas must be in sync again after each fault."""
        return self.workload.topics()

    def survive(self, step: Step) -> float | None:
        """Applies one fault and heals it. Returns as recover()."""
        strike = self.nemesis.apply(step)
        seconds = recover(self.nodes, self.topics())
        for actor in self.workload.actors if seconds is not None else ():
            actor.after_fault(strike)
        return seconds

    def recovers_from(self, step: Step) -> bool:
        since_ns = self.recorder.now_ns()
        seconds = self.survive(step)
        self.log_losses.record((Path(node.log_path) for node in self.nodes.nodes.values()), since_ns)
        if seconds is None:
            self.say(f"Healed, but a node crashed twice, or recovery took more than {self.plan.patience_s:g} s.")
        else:
            self.say(f"Healed, and recovered after {seconds:.1f} s.")
        return seconds is not None

    def follow_script(self) -> None:
        """Every step must take effect at its first attempt."""
        began = time.monotonic()
        for number, step in enumerate(self.plan.script, 1):
            time.sleep(max(0, began + step.at_s - time.monotonic()))
            try:
                if not self.recovers_from(step):
                    return
            except NotReady as e:
                self.recorder.observe("stalled", value=f"In step {number}, {step.kind}: {e}")
                return
            if len(self.nemesis.proven) < number:
                self.give_up(f"Step {number}, {step.kind}, did not take effect.")
                return

    def apply_faults(self) -> None:
        plan, recorder, proven = self.plan, self.recorder, self.nemesis.proven
        end = time.monotonic() + plan.seconds

        def earned_next_fault() -> bool:
            """The faults are spread over the operations, and most operations succeed however slow the machine is."""
            share = min(1, (len(proven) + 1) / (plan.fault_count + 1))
            return (recorder.operation_count >= share * plan.operation_count and recorder.ok_count >= 50
                    and (recorder.ok_count >= 2 * recorder.failed_count or time.monotonic() > limit))

        unproven = 0
        schedule = steps(plan)
        step = next(schedule, None)
        while step:
            limit = time.monotonic() + plan.patience_s
            if not self.wait_for(earned_next_fault):
                return
            every_kind = not plan.fault_count or set(proven) >= {choice.kind for choice in plan.faults}
            if time.monotonic() >= end and len(proven) >= plan.fault_count and every_kind:
                break
            before = len(proven)
            if not self.recovers_from(step):
                return
            unproven = 0 if step.kind in proven[before:] else unproven + 1
            if unproven == UNPROVEN_MAX:
                self.give_up(f"{UNPROVEN_MAX} faults in a row did not take effect.")
                return
            if unproven % ATTEMPTS == 0:
                step = next(schedule)
        self.wait_for(lambda: time.monotonic() >= end and recorder.operation_count >= plan.operation_count)

    def finish(self) -> None:
        self.context.stop.set()
        self.load.join()
        self.say("Reading everything.")
        self.workload.final_read(self.context)
        self.read_everything = True
        self.workload.close()
        self.say("Stopping the nodes and comparing their replicas.")
        self.nodes.stop_all(self.nodes.ids)
        equal, lines = replicas.compare(self.plan.fluxmq, self.nodes)
        (self.folder / "replicas.txt").write_text("\n".join(lines) + "\n")
        if not equal:
            self.recorder.observe("replicas-differ", value="\n".join(lines[:10]))

    def close(self) -> None:
        self.context.stop.set()
        self.workload.close()
        self.nodes.kill_all(self.nodes.ids)
        plan, reason = self.plan, self.plan.why_loss_is_allowed(self.nemesis.losses)
        if reason:
            self.say(f"Acknowledged records may be lost in this run, because {reason}.")
        # Without the final reads, a record that no poll returned proves nothing.
        unread = () if self.read_everything else ("unseen", "lost-write", "torn-transaction")
        # Apache Kafka keeps offsets in a topic, which can lose its end like any other.
        lost = (*LOST_RECORDS, "committed-offset-regression") if plan.kafka else LOST_RECORDS
        self.recorder.observe("run", workload=plan.workload, faults=",".join(map(str, plan.faults)), seed=plan.seed,
                              broker=plan.broker, nodes=plan.nodes, acks=plan.acks,
                              node_settings=settings.for_report(plan.node_settings),
                              topic_settings=settings.for_report(plan.topic_settings),
                              allowed=list(lost if reason else unread))
        self.recorder.close()

    def record(self) -> None:
        try:
            self.start()
            self.load.start()
            self.guarded(self.follow_script if self.plan.script else self.apply_faults)
            self.guarded(self.finish)
        except KeyboardInterrupt:
            self.give_up("The run was interrupted.")
            raise
        finally:
            self.close()

    def build(self) -> str:
        if self.plan.kafka:
            return "Apache Kafka " + next(self.plan.kafka.glob("kafka_*.jar")).stem.partition("-")[2]
        return subprocess.check_output([self.plan.fluxmq, "--version"], text=True).strip()

    def judge(self) -> int:
        self.say("Checking the history.")
        history, verdict = check_file(self.folder)
        write_report(self.folder, history, verdict)
        if verdict.name != "valid":
            self.nodes.keep_data(self.folder)
        counts = verdict.findings.counts
        result = Result(self.build(), verdict.name, verdict.operation_count, verdict.fault_count,
                        {name: counts[name] for name in verdict.anomalies},
                        {name: counts[name] for name in LOST_RECORDS if name in verdict.allowed and counts.get(name)},
                        max(verdict.observed.recovery_s, default=0), verdict.observed.availability.name)
        replace_text(self.folder / "result.json", json.dumps(asdict(result)) + "\n")
        print("\n".join(verdict.summary()))
        return verdict.exit_code


def make_folder(plan: Plan) -> Path:
    if plan.folder:
        plan.folder.mkdir(parents=True, exist_ok=True)
        return plan.folder.resolve()
    RESULTS.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix=time.strftime(f"%Y%m%d-%H%M%S-{plan.workload}-"), dir=RESULTS))
    folder.chmod(0o755)
    return folder


def run(plan: Plan, make_session: Callable[[Plan, Workload, Path, Path], Session] = Session) -> int:
    """Returns the exit code. The last line that it prints is the result folder."""
    workload = plan.clients or WORKLOADS[plan.workload]()
    try:
        workload.prepare()
        folder = make_folder(plan)
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except OSError as e:
        print(f"The run could not start: {e}", file=sys.stderr)
        return EXIT_NOT_STARTED
    why_no_disks()  # the answers about the machine are kept, and must come from outside the sandbox
    try:
        scratch = sandbox.enter(namespaces=not sandbox.why_no_namespaces())
        tempfile.tempdir = str(scratch)
        session = make_session(plan, workload, scratch, folder)
        session.record()
        code = session.judge()
    except NotStarted as e:
        print(e, file=sys.stderr)
        code = EXIT_NOT_STARTED
    except KeyboardInterrupt:
        code = EXIT_INTERRUPTED
    print(folder, flush=True)
    return code
