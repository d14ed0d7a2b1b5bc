"""The steps that run `fluxmq link`. Each takes a site that runs, and returns whether it had an effect."""

import json
import time
from collections.abc import Callable
from itertools import pairwise

from tests.cluster.links.random_operator import command_checks
from tests.cluster.links.random_operator.model import INPUT, OUTPUT, input_of
from tests.cluster.links.random_operator.sites import Site, offers
from tests.cluster.links.random_operator.world import Result, World

SAVE_FILE = "lost.json"
LIVE_GAP_S = 1.5  # A producer that never pauses for longer is plainly running.


def pick(w: World, site: Site) -> list[str]:
    """Mostly no names, which stands for all topics."""
    topics = sorted(site.view.topics)
    return w.rng.sample(topics, min(len(topics), w.rng.choice([0, 0, 0, 1, 1, 2])))


def maybe_interrupt(w: World) -> float | None:
    return w.rng.choice([0.02, 0.05, 0.2, 1, 3, 5.2]) if w.chance(0.2) else None


def link(w: World, site: Site, action: str, *words: str) -> Result:
    result = w.run(site, "link", action, site.link, *words)
    if result.code == 0 and action in ("create", "delete"):
        facts = w.model.facts[site]
        facts.has_link = action == "create"
        for known in (facts.deleted_topics, facts.returned, facts.unmirrored, facts.overtaken, facts.heard):
            known.clear()
    w.look()
    return result


def create(w: World, site: Site) -> bool:
    wait = ["--no-wait"] if w.chance(0.3) or not site.other.is_up else []
    return link(w, site, "create", "--source", site.other.cluster.bootstrap, "--topics", ".*", "--groups", ".*",
                "--acls", *wait).code == 0


def delete(w: World, site: Site) -> bool:
    return link(w, site, "delete", "--yes").code == 0


def alter(w: World, site: Site) -> bool:
    changes = [("--topics", ".*"), ("--topics", "orders|invoices|clicks"), ("--groups", ".*"),
               ("--groups", "billing|archive"), ("--throttle", "4KiB"), ("--throttle", "0")]
    if offers(site.binary, "link alter", "--exclude-topics"):
        changes += [("--exclude-topics", "clicks"), ("--exclude-topics", ""), ("--exclude-groups", "fraud")]
    w.model.facts[site].unmirrored.clear()
    return link(w, site, "alter", *w.rng.choice(changes)).code == 0


def pause(w: World, site: Site, topics: list[str] | None = None) -> bool:
    topics = pick(w, site) if topics is None else topics
    if (result := link(w, site, "pause", *topics)).code == 0:
        taken = [name for name in result.before.in_state("mirroring") if name in topics or not topics]
        command_checks.states_are(w, site, taken, "paused", "stopped")
    return result.code == 0


def resume(w: World, site: Site, topics: list[str] | None = None) -> bool:
    topics = pick(w, site) if topics is None else topics
    if (result := link(w, site, "resume", *topics)).code == 0:
        taken = [name for name in result.before.in_state("paused") if name in topics or not topics]
        command_checks.states_are(w, site, taken, "mirroring", "stopped")
    return result.code == 0


def recopy(w: World, site: Site, topics: list[str] | None = None) -> bool:
    if not offers(site.binary, "link", "recopy"):
        return False
    deleted = w.model.facts[site].deleted_topics
    if (code := w.run(site, "link", "recopy", site.link, *(topics or []), "--yes").code) == 0:
        for name in topics or list(deleted):
            deleted.pop(name, None)
    w.look()
    return code == 0


def move_clients(w: World, site: Site, result: Result) -> bool:
    has_promoted = bool(set(site.view.writable) - set(result.before.writable))
    if has_promoted and {INPUT, OUTPUT} <= set(site.view.writable) and w.active is not site:
        w.report.counts["move back to A" if site is w.sites[0] else "move to B"] += 1
        w.active = site
    return has_promoted


def carry_out(w: World, site: Site, words: list[str], meanwhile: Callable[[], object] | None = None) -> Result:
    if interrupt_s := maybe_interrupt(w):  # The signal may cut the plan off.
        w.warned[site] |= command_checks.warns_of_lost_output(w.run(site, *words, "--dry-run"))
    result = w.run(site, *words, "--yes", interrupt_s=interrupt_s, meanwhile=meanwhile)
    if result.code == 0 or result.is_interrupted:
        w.warned[site] |= command_checks.warns_of_lost_output(result)
    w.look()
    return result


def promote(w: World, site: Site, topics: list[str] | None = None) -> bool:
    topics = pick(w, site) if topics is None else topics
    is_too_early = w.chance(0.1)
    is_hopeless = is_too_early or not site.other.is_up or site.other in w.load.hanging
    words = ["link", "promote", site.link, *topics, "--timeout", "7s" if is_hopeless else "15s"]
    result = carry_out(w, site, words, (lambda: w.work(site.other)) if is_too_early else None)
    if result.code == 1 and "--allow-missing" in result.text and w.chance(0.8):
        result = carry_out(w, site, [*words, "--allow-missing"])
    if result.code == 0:
        command_checks.promotion(w, site, topics, result)
    elif site.view.in_state("draining") and w.chance(0.5):
        cancel_promotion(w, site)
    w.last_promotion = result
    return move_clients(w, site, result)


def cancel_promotion(w: World, site: Site) -> bool:
    if not offers(site.binary, "link promote", "--cancel"):
        return False
    if (result := link(w, site, "promote", "--cancel", "--yes")).code == 0:
        command_checks.states_are(w, site, result.before.in_state("draining"), "mirroring", "stopped", "promoted")
    return result.code == 0 and bool(result.before.in_state("draining"))


def plan_failover(w: World, site: Site) -> bool:
    if (result := link(w, site, "failover", "--dry-run", "--json")).code == 0:
        command_checks.failover_figures(w, site, result)
    command_checks.dry_run(w, site, result)
    return result.code == 0


def fail_over(w: World, site: Site, topics: list[str] | None = None) -> bool:
    topics = pick(w, site) if topics is None else topics
    plan_failover(w, site)
    result = carry_out(w, site, ["link", "failover", site.link, *topics])
    if result.code == 0:
        command_checks.states_are(w, site, command_checks.taken(site, topics, result), "promoted")
        if not topics and result.before.writable != site.view.writable:
            command_checks.failover_names_unmirrored(w, site, result)
    return move_clients(w, site, result)


def reverse(w: World, site: Site, topics: list[str] | None = None) -> bool:
    topics = pick(w, site) if topics is None else topics
    truncate = ["--truncate", "--save", SAVE_FILE] if w.chance(0.8) else []
    live = w.rng.choice(site.view.writable) if site.view.writable and w.chance(0.15) else None
    attempts = [time.monotonic()]

    def keep_writing() -> None:
        if live:
            w.load.produce(site, live, w.rng)
            attempts.append(time.monotonic())

    if live:
        w.say(f"a producer keeps writing to {live} in {site.name}")
    elif truncate and offers(site.binary, "link reverse", "--quiet-time"):
        truncate += ["--quiet-time", "1s"]
    keep_writing()
    result = w.run(site, "link", "reverse", site.link, *topics, *truncate, "--yes", "--timeout",
                   "10s" if site.other.is_up else "2s", interrupt_s=maybe_interrupt(w), meanwhile=keep_writing)
    attempts.append(time.monotonic())
    if (file := site.folder / SAVE_FILE).exists():
        w.model.saved |= {json.loads(line)["value"] for line in file.read_text().splitlines() if line.endswith("}")}
    w.metadata_backups.pop(site, None)
    w.look()
    if command_checks.warns_of_lost_output(result) and site.view.state(INPUT) not in ("mirroring", "paused"):
        w.model.waived_output |= {input_of(value) for value in w.model.saved & result.before.committed(OUTPUT)}
    if live and truncate and max(b - a for a, b in pairwise(attempts)) < LIVE_GAP_S:
        w.report.check("1-live-topic-truncated", site.view.state(live) in ("local", "promoted", "reversing"),
                       f"{live} in {site.name} became a mirror under a running producer")
    if result.code == 0 and truncate and offers(site.binary, "", "salvage"):
        # Otherwise `status` would exit with 1 for these entries, whatever it knows about the link.
        w.run(site, "salvage", "drop", "--all", "--cause", "link", "--yes")
    return site.view.writable != result.before.writable


def cancel_reversal(w: World, site: Site) -> bool:
    if (result := link(w, site, "reverse", "--cancel", "--yes")).code == 0:
        command_checks.states_are(w, site, result.before.in_state("reversing"), "local", "promoted")
    return result.code == 0 and bool(result.before.in_state("reversing"))


def copy_back(w: World, site: Site) -> bool:
    if not site.other.is_up:
        return False
    promoted = site.view.in_state("promoted")
    topics: list[str] = []
    has_copied = False
    for is_last in (False, False, True):
        options = ["--surplus", "read"] if w.chance(0.8) else []
        if interrupt_s := w.rng.uniform(5, 5.6) if not is_last and w.chance(0.4) else None:
            options += ["--throttle", "1KiB"]
        result = w.run(site, "link", "copy-back", site.link, *topics, "--to", site.other.cluster.bootstrap, *options,
                       "--yes", interrupt_s=interrupt_s)
        for name in promoted:  # The operator has asked for their records.
            w.model.facts[site.other].deleted_topics.pop(name, None)
        if OUTPUT not in (topics or promoted):  # Otherwise the plan's warning does not apply.
            w.warned[site.other] |= command_checks.warns_of_lost_output(result)
        w.look()
        command_checks.copy_back(w, site, topics or promoted, result)
        has_copied |= result.code == 0
        if not promoted or (result.code == 0 and w.chance(0.7)):
            break
        if result.code != 0 and not result.is_interrupted:
            topics = [name for name in promoted if name in (INPUT, OUTPUT)]
    return has_copied


def read_plans(w: World, site: Site) -> bool:
    w.run(site, "status")
    w.run(site, "link", "describe", site.link)
    result = link(w, site, w.rng.choice(["promote", "failover", "reverse"]), "--dry-run", "--timeout", "7s")
    command_checks.dry_run(w, site, result)
    return result.code == 0
