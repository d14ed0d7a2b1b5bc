"""The pytest plugin that selects tests, provides what their marks ask for, and runs each one as a job.

pytest-xdist is not used, because it can neither run a test alone or at idle priority, nor give it a fresh process.
"""

import os
import re
import shlex
import signal
import sys
from functools import partial

import pytest

from tests.cluster.monitoring import servers
from tests.runner import namespaces, options, quick, schedule
from tests.runner.job import FAILED, PASSED, SKIPPED, Job, Result
from tests.runner.report import Report
from tests.runner.selection import has_mark, name_of, select
from tests.support.harness import checks, go, provision, toolchains

TIMEOUT_S, SLOW_TIMEOUT_S = 900, 7200
UNLISTED_MARKS = {"parametrize", "options", "timeout", "usefixtures"}


def arguments_of(items, mark):
    return list(dict.fromkeys(word for item in items for found in item.iter_markers(mark) for word in found.args))


def builds_of(item):
    """Returns a tuple for each build that the test needs: a preset, and then its targets."""
    builds = [mark.args for mark in item.iter_markers("build")]
    return [("release",), *builds] if "fluxmq" in item.fixturenames else builds


def run_build(preset, targets):
    provision.build(preset, *targets)
    return Result(PASSED)


def enter_sandbox(item):
    if has_mark(item, "root") and os.geteuid() != 0:
        item.add_marker(pytest.mark.skip("it needs root"))
    elif kinds := arguments_of([item], "namespaces"):
        try:
            namespaces.enter(kinds)
        except OSError as error:
            item.add_marker(pytest.mark.skip(f"it cannot have its own namespaces: {error}"))


class Runner:
    __name__ = "fluxmq"  # the plugin's name

    def __init__(self, request):
        self.request = request
        self.kafka = request.kafka
        self.given = {}  # for each module, the options from the command line
        self.old_releases = {}  # for the arguments of each mark old_release, the binary
        self.reports = []  # in a test's process: its setup, call and teardown

    def pytest_collection_modifyitems(self, session, items):
        if not session.testsfailed:
            items[:] = select(items, quick.NAMES if self.request.quick else self.request.names, self.request.long)
            if self.request.rest:
                done = set(select(items, quick.NAMES, long=False))
                items[:] = [item for item in items if item not in done]
            self.given = options.given_options(dict.fromkeys(item.module for item in items), self.request.test_words)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session):
        if session.testsfailed or session.config.option.collectonly:
            return None  # pytest reports what it has collected, and runs nothing.
        if self.request.help:
            for module in self.given:
                print(f"\n{os.path.relpath(module.__file__)}\n\n{options.parser_of(module).format_help()}", end="")
            print("\n`./dev test --help` lists the options of the runner.")
        elif self.request.list:
            for item in session.items:
                marks = sorted({mark.name for mark in item.iter_markers()} - UNLISTED_MARKS)
                print(f"{name_of(item):90} {' '.join(marks)}".rstrip())
        else:
            session.testsfailed = self.run(session.items, session.config.rootpath / "build/test-logs")
        return True

    def run(self, items, logs):
        sys.stdout.reconfigure(line_buffering=True)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            # A shell starts a background command with SIGINT ignored, but the tests send it to their children.
            if number == signal.SIGINT or signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, signal.default_int_handler)
        self.provide(items)
        builds = {} if self.request.no_build else self.build_jobs(items, logs)
        jobs = [*builds.values(), *(self.test_job(item, builds, logs) for item in items)]
        report = Report(jobs, each_test=bool(self.request.names) or self.request.quick)
        print(f"Running {len(items)} tests and {len(builds)} builds. Their output goes to {os.path.relpath(logs)}.")
        try:
            schedule.run_all(jobs, self.request.parallel, report.on_end)
        except KeyboardInterrupt:
            pytest.exit(f"interrupted after {sum(job.wall_s > 0 for job in jobs)} of {len(jobs)} jobs had started", 130)
        return report.summarize(logs)

    def provide(self, items):
        """Downloads come first, so that a missing network is reported at once."""
        presets = {build[0] for item in items for build in builds_of(item)}
        for preset in presets:
            provision.install("--preset", preset)
        if self.request.quick:
            provision.install(*quick.PACKAGES)
            toolchains.python_packages(toolchains.Cache())
        elif "release" in presets:
            provision.install_clients()
            os.environ["PATH"] = go.search_path()  # Debian 12's Go is too old for the Go clients.
        provision.install(*arguments_of(items, "packages"))
        for path in arguments_of(items, "requirements"):
            provision.venv("tests", path)
        if any(has_mark(item, "kafka") for item in items):
            self.kafka = self.kafka or provision.kafka_jars()
        if not self.request.names and not self.request.quick and "release" in presets:
            print("Installing the clients that are missing.")
            toolchains.install_all()
            servers.install()  # now, because two runs of apt at once would fail
        for level in {mark.args for item in items for mark in item.iter_markers("old_release")}:
            self.old_releases[level] = self.request.old or provision.old_release(provision.release_commit(*level))

    def build_jobs(self, items, logs):
        """Returns one job for each preset, the release first."""
        builds = [build for item in items for build in builds_of(item)]
        jobs = {}
        for preset in sorted({build[0] for build in builds}, key=lambda name: (name != "release", name)):
            targets = sorted({t for b in builds if b[0] == preset for t in b[1:]})
            if (preset,) in builds:  # A named target of the release build may be one that `all` leaves out.
                targets = ["all", *targets] if preset == "release" and targets else []
            jobs[preset] = Job(f"build {preset}", partial(run_build, preset, targets), logs / f"build-{preset}.log",
                               shlex.join(["./dev", "build-preset", preset, *targets]), {"compiler"}, SLOW_TIMEOUT_S)
        return jobs

    def test_job(self, item, builds, logs):
        name, marks = name_of(item), {mark.name for mark in item.iter_markers()}
        timeouts = [*arguments_of([item], "timeout"), SLOW_TIMEOUT_S if marks & {"slow", "computation"} else TIMEOUT_S]
        if "slow" in marks and "light" not in marks:  # Slow tests are sized for a whole machine.
            marks.add("alone")
        file, _, test = name.partition("::")
        binaries = [f"--{key}={path}" for key in ("fluxmq", "old", "kafka") if (path := getattr(self.request, key))]
        foreign = options.parser_of(item.module).parse_known_args(self.request.test_words)[1]
        words = [word for word in self.request.test_words if word not in foreign]
        words += ["--no-build"] if self.request.no_build else []
        log = logs / file / (re.sub(r"[^\w.]+", "-", test).strip("-")[:200] + ".log")
        return Job(name, partial(self.run_test, item), log, shlex.join(["./dev", "test", name, *words, *binaries]),
                   marks, timeouts[0], [builds[b[0]] for b in builds_of(item) if builds], partial(enter_sandbox, item))

    # ---- in the process of a test ----

    def run_test(self, item):
        item.ihook.pytest_runtest_protocol(item=item, nextitem=None)
        count = checks.passed + checks.failed
        failures = [report.longreprtext for report in self.reports if report.failed]
        skips = [report.longrepr[2].removeprefix("Skipped: ") for report in self.reports if report.skipped]
        if failures or checks.failed:
            print(*failures, sep="\n")
            return Result(FAILED, count, f"({checks.failed} of {count} checks)" if checks.failed else "")
        if skips and os.environ.get("CI"):
            return Result(FAILED, count, f"(CI allows no skip: {skips[0]})")
        notes = " ".join(f"({text})" for name, text in item.user_properties if name == "note")
        return Result(SKIPPED, count, f"({skips[0]})") if skips else Result(PASSED, count, notes)

    def pytest_runtest_logreport(self, report):
        self.reports.append(report)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self):
        """Keeps pytest's dots out of the logs."""
        return "", "", ""
