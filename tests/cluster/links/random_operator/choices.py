"""Which step comes next.

Steps that are drawn evenly seldom get past the first failover. So the operator mixes them with the step that the guide
would take next, and with episodes, which put random steps into the moments at which a link cannot see its source.
"""

from collections.abc import Callable

from tests.cluster.links.random_operator import link_steps, site_steps
from tests.cluster.links.random_operator.model import APPLICATION, INPUT, OUTPUT, names
from tests.cluster.links.random_operator.settled_checks import settle
from tests.cluster.links.random_operator.sites import GROUPS, QUEUE, Site
from tests.cluster.links.random_operator.world import World
from tests.support.harness.wire import share

Step = Callable[..., bool]

CHANGES: dict[Step, int] = {
    site_steps.create_topic: 4, site_steps.delete_topic: 3, site_steps.add_partition: 2, site_steps.delete_records: 4,
    site_steps.change_config: 2, site_steps.stray_write: 2, site_steps.stray_consumer: 2, site_steps.delete_group: 1,
    site_steps.toggle_transaction: 1, site_steps.grant: 2, site_steps.revoke: 4, site_steps.auto_create_topic: 1,
}
COMMANDS: dict[Step, int] = {
    link_steps.create: 1, link_steps.delete: 1, link_steps.alter: 2, link_steps.pause: 3, link_steps.resume: 2,
    link_steps.promote: 3, link_steps.cancel_promotion: 1, link_steps.plan_failover: 2, link_steps.fail_over: 3,
    link_steps.reverse: 2, link_steps.cancel_reversal: 1, link_steps.copy_back: 2, link_steps.read_plans: 1, settle: 3,
    link_steps.recopy: 1,
}
FAULTS: dict[Step, int] = {
    site_steps.stop: 2, site_steps.restart_node: 4, site_steps.back_up: 2, site_steps.restore: 2,
    site_steps.back_up_metadata: 1, site_steps.restore_metadata: 1,
}


def take(w: World, step: Step, site: Site, *arguments: object) -> bool:
    if not site.is_up and step is not site_steps.start:
        return False
    had_effect = step(w, site, *arguments)
    w.report.counts[f"step {step.__name__}: {'effect' if had_effect else 'no effect'}"] += 1
    return had_effect


def take_any(w: World, steps: dict[Step, int], site: Site) -> None:
    take(w, w.rng.choices(list(steps), list(steps.values()))[0], site)


def carry_on(w: World, site: Site) -> None:
    """The site's clients and administrators go on for a moment."""
    w.work(site, w.rng.randint(1, 3))
    for _ in range(w.rng.randint(0, 2)):
        take_any(w, CHANGES, site)


def lose_source(w: World, standby: Site) -> None:
    take(w, site_steps.stop, standby.other)
    if not take(w, site_steps.start, standby) and w.chance(0.3):
        take(w, site_steps.restart_node, standby)
    take(w, link_steps.fail_over, standby, [])


def follow_guide(w: World) -> None:
    """Takes the next step towards a standby that mirrors the active site. If it does, the sites swap their roles."""
    for site in w.sites:
        take(w, site_steps.start, site)
        if site in w.load.hanging and w.chance(0.6):
            take(w, site_steps.toggle_transaction, site)
    if not w.active.view.writable:
        w.active = w.active.other
    standby = w.active.other
    if not standby.view.link:
        take(w, link_steps.create, standby)
    stale = [name for name in standby.view.in_state("local", "promoted", "reversing")
             if w.active.view.state(name) == "promoted" and w.model.owner.get(name) is w.active]
    if stale:
        if w.chance(0.15):
            take(w, link_steps.pause, standby, [])
        if not take(w, link_steps.reverse, standby, []):
            for name in stale:
                if not take(w, link_steps.reverse, standby, [name]) and w.chance(0.7):
                    take(w, site_steps.delete_topic, standby, name)
                    take(w, link_steps.recopy, standby, [name])
    elif w.chance(0.45):
        lose_source(w, standby)
    else:
        if standby.view.in_state("paused") or standby.view.link.get("state") == "paused":
            take(w, link_steps.resume, standby, [])
        if stopped := standby.view.in_state("stopped"):
            take(w, link_steps.fail_over, standby, stopped)
        carry_on(w, w.active)
        take(w, link_steps.promote, standby, [])


def fall_behind(w: World, standby: Site) -> bool:
    if not (mirrors := standby.view.in_state("mirroring")):
        return False
    name = OUTPUT if OUTPUT in mirrors and w.chance(0.4) else w.rng.choice(mirrors)
    if w.chance(0.25):
        take(w, site_steps.stop, standby)
    else:
        take(w, link_steps.pause, standby, [name] if w.chance(0.7) else [])
    carry_on(w, standby.other)
    if name in standby.other.view.topics and w.chance(0.5):
        take(w, w.rng.choice([site_steps.delete_records, site_steps.add_partition]), standby.other, name)
    take(w, settle, standby)
    if w.chance(0.6):
        lose_source(w, standby)
        return True
    take(w, site_steps.start, standby)
    take(w, link_steps.resume, standby, [])
    take(w, settle, standby)
    take(w, site_steps.restart_node, standby)
    return take(w, settle, standby)


def rewind_source(w: World, standby: Site) -> bool:
    source = standby.other
    if not standby.view.in_state("mirroring") or not take(w, site_steps.back_up, source):
        return False
    carry_on(w, source)
    take(w, settle, standby)
    if w.chance(0.7):
        take(w, w.rng.choice([link_steps.pause, site_steps.stop]), standby)
    take(w, site_steps.restore, source)
    w.work(source, w.rng.randint(0, 5))
    carry_on(w, source)
    take(w, site_steps.start, standby)
    take(w, link_steps.resume, standby, [])
    return take(w, w.rng.choice([settle, settle, link_steps.promote, link_steps.fail_over]), standby)


def forget_failover(w: World, standby: Site) -> bool:
    if not take(w, site_steps.back_up_metadata, standby) or not take(w, link_steps.fail_over, standby):
        return False
    w.work(standby, 2)
    w.work(standby.other, 4)
    take(w, site_steps.delete_records, standby.other)
    take(w, site_steps.restore_metadata, standby)
    take(w, link_steps.resume, standby, [])
    return take(w, settle, standby)


def try_group_on_mirror(w: World, standby: Site) -> bool:
    """Somebody reads a mirror under the id of a group that then goes on at the source."""
    group, place, source = GROUPS[1], (INPUT, 0), standby.other
    if not (take(w, settle, standby) and standby.view.state(INPUT) == "mirroring" and INPUT in source.view.writable):
        return False
    w.say(f"{group} reads all of {INPUT} in {standby.name}, and then one record in {source.name}")
    if not w.load.consume(standby, group, place, 1000):
        return False
    take(w, settle, standby)
    has_gone_on = w.load.consume(source, group, place, 1)
    w.look()
    take(w, link_steps.promote, standby, [])
    if has_gone_on and w.last_promotion and w.last_promotion.code == 0:
        here, there = (site.view.offsets[group].get(place, -1) for site in (standby, source))
        w.report.check("2-promotion-keeps-trial-commit", here <= there or names(w.last_promotion.text, group),
                       f"{group} stopped at {there}, goes on at {here} in {standby.name}, and is not named")
    return True


def outrun_standby(w: World, standby: Site) -> bool:
    """Groups read records that a reversal then truncates. The link back does not copy their offsets at first."""
    source = standby.other
    if standby.view.state(INPUT) != "mirroring" or INPUT not in source.view.writable:
        return False
    take(w, link_steps.pause, standby, [])
    w.work(source, 2)
    for group in (GROUPS[1], QUEUE):
        w.say(f"{group} reads all of {INPUT} in {source.name}")
        for p in range(len(source.view.topics[INPUT].logs)):
            w.load.consume(source, group, (INPUT, p), 1000)
    w.look()
    lose_source(w, standby)
    if INPUT in standby.view.writable:
        w.load.write(standby, (INPUT, 0), [""] * 3)
        w.look(standby, describe=False)
    take(w, site_steps.start, source)
    if not source.view.link:
        take(w, link_steps.create, source)
    link_steps.link(w, source, "alter", "--groups", APPLICATION)
    is_reversed = take(w, link_steps.reverse, source, [])
    take(w, settle, source)
    link_steps.link(w, source, "alter", "--groups", ".*")
    return is_reversed


def return_by_copy(w: World, standby: Site) -> bool:
    if not standby.other.view.in_state("promoted") or not standby.view.writable:
        return False
    carry_on(w, standby.other)
    return take(w, link_steps.copy_back, standby.other)


EPISODES: dict[Step, int] = {
    fall_behind: 8, rewind_source: 3, outrun_standby: 3, forget_failover: 1, try_group_on_mirror: 1,
}


def set_up(w: World) -> None:
    a, b = w.sites
    for site in w.sites:
        site_steps.start(w, site)
        if site.has_queues:  # As the consumers do, it reads a partition from the start unless it has a position.
            site.ask(lambda conn: share.set_group_configs(conn, QUEUE, {"share.auto.offset.reset": "earliest"}))
    for name in site_steps.TOPICS[:3]:
        site_steps.create_topic(w, a, name)
        site_steps.grant(w, a)
    if w.chance(0.15):
        site_steps.create_topic(w, b, site_steps.TOPICS[2])
    w.work(a, 3)
    link_steps.create(w, b)
    if w.chance(0.8):
        settle(w, b)


def operate(w: World, turns: int) -> None:
    set_up(w)
    for turn in range(turns):
        # A turn that goes another way on a second run does not shift the draws of the later ones.
        w.rng.seed(f"{w.report.seed}/{turn}")
        kind = w.rng.choices(["guide", "episode", "change", "command", "fault"], [27, 15, 26, 24, 8])[0]
        site = w.active if w.chance(0.7 if kind == "change" else 0.4) else w.active.other
        if not site.is_up and w.chance(0.7):
            take(w, site_steps.start, site)
        if kind == "guide":
            follow_guide(w)
        elif kind == "episode":
            if not w.active.other.view.in_state("mirroring"):
                take(w, site_steps.start, w.active.other)
                if w.chance(0.3):
                    take(w, return_by_copy, w.active.other)
                follow_guide(w)
            take_any(w, EPISODES, w.active.other)
        else:
            take_any(w, {"change": CHANGES, "command": COMMANDS, "fault": FAULTS}[kind], site)
        w.work(w.active if w.chance(0.9) else w.active.other)
    for step in (site_steps.start, settle):
        for site in w.sites:
            take(w, step, site)
