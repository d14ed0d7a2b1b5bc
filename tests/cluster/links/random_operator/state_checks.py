"""The rules that hold at every moment. They are checked after each step, and do not depend on the machine's speed."""

from itertools import pairwise

from tests.cluster.links.random_operator.model import APPLICATION, INPUT, OUTPUT, Model, Report, input_of, some
from tests.cluster.links.random_operator.sites import ALL_GROUPS, QUEUE, Site, Topic, View


def learn(model: Model, site: Site, before: View) -> None:
    for name in site.view.writable:
        if before.state(name) not in ("local", "promoted", "reversing") and site.view.state(name) == "promoted":
            model.owner[name] = site
            if name in (facts := model.facts[site]).returned:
                facts.returned.remove(name)
                facts.deleted_topics.pop(name, None)
        for log in site.view.topics[name].logs:
            for (_, previous), record in pairwise(log.records.items()):
                model.predecessors[record].add(previous)


def mirrors_have_one_history(model: Model, report: Report, site: Site) -> None:
    for name in site.view.topics.keys() - site.view.writable:
        for p, log in enumerate(site.view.topics[name].logs):
            joints = [(previous, record) for (_, previous), record in pairwise(log.records.items())
                      if previous not in model.predecessors.get(record, {previous})]
            report.check("1-mirror-spliced", not joints,
                         f"{name}-{p} in {site.name} joins records that no source had in a row: {joints}")


def below_start(topic: Topic | None, other: Topic | None) -> set[str]:
    """The topic's records at offsets that the other topic has deleted."""
    pairs = zip(topic.logs, other.logs, strict=False) if topic and other else ()
    return {value for log, limit in pairs for at, value in log.records.items() if at < limit.start}


def records_stay(model: Model, report: Report, site: Site, before: View) -> None:
    for name, old in before.topics.items():
        new = site.view.topics.get(name)
        gone = old.committed() - site.view.committed(name) - model.deleted - model.saved
        # If a restored source deletes the offsets of records that it has lost, nothing is left to tell them apart.
        unseen = gone & model.held_before_restore & below_start(old, site.other.view.topics.get(name))
        if before.state(name) != "stopped":
            model.deleted |= unseen
            gone -= unseen
        report.check("1-records-dropped", not gone,
                     f"{name} in {site.name} lost records that were neither deleted nor saved: {some(gone)}")
        if new and new.id == old.id and any(log.start for log in old.logs):
            back = {value for was, now in zip(old.logs, new.logs, strict=False)
                    for at, value in now.records.items() if at < was.start}
            report.check("3-records-return", not back, f"{name} in {site.name} serves deleted records: {some(back)}")


def passed(view: View, group: str, topics: list[str]) -> set[str]:
    """The records that lie below the group's offsets."""
    return {value for (name, p), offset in view.offsets[group].items() if name in topics
            for at, value in view.topics[name].logs[p].committed.items() if at < offset}


def without_output(model: Model, view: View) -> set[str]:
    done = {input_of(value) for value in view.committed(OUTPUT) | model.deleted}
    return passed(view, APPLICATION, [INPUT]) - done - model.deleted - model.waived_output


def groups_skip_nothing(model: Model, report: Report, site: Site) -> None:
    """No warning excuses a record that the group has not read. That holds in mirrors too."""
    writable = site.view.writable
    for group in ALL_GROUPS:
        if site.view.offsets[group]:
            skipped = passed(site.view, group, list(site.view.topics)) - model.read[group] - model.deleted
            report.check("2-queue-skips-records" if group == QUEUE else "2-group-skips-records", not skipped,
                         f"{group} in {site.name} is past records that it has read in neither site: {some(skipped)}")
    if {INPUT, OUTPUT} <= set(writable):
        skipped = without_output(model, site.view)
        report.check("2-group-skips-lost-output", not skipped,
                     f"{APPLICATION} in {site.name} is past input whose output this site lacks: {some(skipped)}")


def offsets_stay(model: Model, report: Report, site: Site, before: View) -> None:
    for group in before.offsets.keys() - model.deleted_groups:
        for place, offset in before.offsets[group].items():
            old, new = before.topics.get(place[0]), site.view.topics.get(place[0])
            # To a link, an offset that a restored source has forgotten looks like one that was deleted there.
            may_follow = site.other in model.restored and (group, place) not in model.facts[site].own_offsets
            if old and new and old.id == new.id and not may_follow:
                report.check("2-offset-removed", place in site.view.offsets[group],
                             f"{group} in {site.name} had offset {offset} in {place}, and now has none")


def deletions_stay(model: Model, report: Report, site: Site) -> None:
    facts = model.facts[site]
    for name, values in facts.deleted_topics.items():
        if model.owner.get(name) is not site and site.view.state(name) == "mirroring":
            # The other site has failed over before it saw the deletion. Its topic needs a standby.
            facts.returned.add(name)
        if name in facts.returned:
            continue
        back = values & site.view.committed(name)
        report.check("3-topic-returns", not back,
                     f"{name} was promoted and deleted in {site.name}, and has its records again: {some(back)}")
    if facts.revoked:
        back = facts.revoked & site.view.principals
        report.check("3-acl-returns", not back, f"rights that were revoked in {site.name} are back: {some(back)}")


def known_to_lack(model: Model, site: Site, name: str) -> set[str]:
    """The records that a mirror lacks, although a whole round has seen the source with them."""
    topic, source = site.view.topics[name], site.other.view.topics.get(name)
    if name in model.disturbed or not source:
        return set()
    return (model.facts[site].heard.get(topic.id, set()) & source.values()) - topic.values() - model.deleted


def lag_is_honest(model: Model, report: Report, site: Site) -> None:
    for name, row in site.view.mirrors.items():
        if row["lag"] is not None and (lacks := known_to_lack(model, site, name)):
            report.check("4-lag-too-low", row["lag"] >= len(lacks),
                         f"{name} in {site.name} has the lag {row['lag']}, and lacks {some(lacks)}")


def check(model: Model, report: Report, site: Site, before: View) -> None:
    mirrors_have_one_history(model, report, site)
    records_stay(model, report, site, before)
    groups_skip_nothing(model, report, site)
    offsets_stay(model, report, site, before)
    deletions_stay(model, report, site)
    lag_is_honest(model, report, site)
