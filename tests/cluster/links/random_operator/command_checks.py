"""What a command's output and exit code claim, compared with the sites after it."""

import json
import re
from collections import Counter

from tests.cluster.links.random_operator.model import APPLICATION, names, some
from tests.cluster.links.random_operator.sites import ALL_GROUPS, Site
from tests.cluster.links.random_operator.state_checks import below_start, known_to_lack
from tests.cluster.links.random_operator.world import Result, World

CLOCK_SLACK_S = 1.0  # COMPLETE-AS-OF is put together from two clocks and two responses.


def warns_of_lost_output(result: Result) -> bool:
    """Whether a plan names the application with a number, in a line or under a heading that speaks of skipping."""
    lines, heading = [], ""
    for line in result.text.splitlines():
        heading = heading if re.match(r" |\S+  ", line) else line  # An item or a table's row follows its heading.
        warns = "skip" in heading + line or (result.words[1] == "promote" and "lacks their output" in line)
        if warns and re.search(r"\d", line):
            lines.append(line)
    return any(names(line, APPLICATION) for line in lines)


def states_are(w: World, site: Site, topics: list[str], *states: str) -> None:
    for name in topics:
        w.report.check("4-success-without-effect", site.view.state(name) in states,
                       f"the command exited with 0, and {name} in {site.name} is {site.view.state(name)}")


def taken(site: Site, topics: list[str], result: Result) -> list[str]:
    """What a promotion or failover makes writable. It may leave out a topic that the source deleted, and name it."""
    left = [name for name in site.view.in_state("stopped")
            if "deleted" in site.view.mirrors[name]["reason"] and names(result.text, name) and not topics]
    return [name for name in topics or result.before.mirrors
            if result.before.state(name) != "promoted" and name not in left]


def dry_run(w: World, site: Site, result: Result) -> None:
    for name in result.before.in_state("local", "promoted", "mirroring", "paused"):
        w.report.check("4-dry-run-changes", site.view.state(name) in (result.before.state(name), "stopped"),
                       f"after a dry run, {name} in {site.name} is {site.view.state(name)}")


def promotion(w: World, site: Site, topics: list[str], result: Result) -> None:
    """Exit code 0 says that this site has everything, apart from what the command has named."""
    source, view = result.other_before, site.view
    planned = taken(site, topics, result)
    states_are(w, site, planned, "promoted")
    for name in topics or [name for name in source.writable if view.selects("topic", name)]:
        lacks = source.committed(name) - view.committed(name) - w.model.deleted
        if name in planned and result.before.state(name) == "mirroring":
            if name in w.model.disturbed and "old records" in result.text:  # A restore has undone a deletion.
                lacks -= below_start(source.topics.get(name), view.topics[name])
            w.report.check("1-promotion-loses-records", not lacks, f"{name} in {site.name} lacks {some(lacks)}")
            promoted_topic(w, site, name, result)
        elif view.state(name) == "promoted":
            if lacks and view.mirrors[name]["failed_over"] and w.model.owner.get(name) is site:
                w.report.check("4-promotion-hides-failover", names(result.text, name),
                               f"{name} in {site.name} was failed over and lacks {some(lacks)}")
        elif lacks and planned and name not in w.model.facts[site].deleted_topics:
            w.report.check("4-promotion-misses-topic", names(result.text, name),
                           f"{name} is {view.state(name)} in {site.name}, lacks {some(lacks)}, and is not named")
    for name, values in w.model.facts[site.other].deleted_topics.items():
        if planned and not topics and view.selects("topic", name) and name in set(view.writable) - set(source.topics):
            is_back = bool(values & view.committed(name))
            w.report.check("3-failback-keeps-deleted-topic", names(result.text, name) or not is_back,
                           f"{name} was deleted in {site.other.name}, is in {site.name}, and is not named")


def promoted_topic(w: World, site: Site, name: str, result: Result) -> None:
    source, view = result.other_before, site.view
    if name not in source.writable:
        return
    theirs, ours = source.topics[name].logs, view.topics[name].logs
    w.report.check("4-promotion-misses-partition", len(ours) == len(theirs),
                   f"{name} has {len(ours)} of {len(theirs)} partitions in {site.name}")
    for p, (there, here) in enumerate(zip(theirs, ours, strict=False)):
        if there.start:
            w.report.check("3-promotion-keeps-deleted-records", min(here.records, default=there.start) >= there.start,
                           f"{name}-{p} starts at {here.start} in {site.name}, and at {there.start} in its source")
        for group in ALL_GROUPS:
            wanted, found = source.offsets[group].get((name, p)), view.offsets[group].get((name, p))
            if wanted is not None and view.selects("group", group):
                w.report.check("2-promotion-misses-offset", found is not None or names(result.text, group),
                               f"{group} has no offset for {name}-{p} in {site.name}, and {wanted} in its source")
    for user in w.model.facts[site.other].revoked:
        if w.model.grants[user] == name and view.link["copies_acls"]:
            w.report.check("3-promotion-keeps-revoked-acl", user not in view.principals or names(result.text, user),
                           f"the right of {user} was revoked in {site.other.name}, and holds in {site.name}")


def failover_figures(w: World, site: Site, result: Result) -> None:
    for row in json.loads(result.stdout)["topics"]:
        name = row["name"]
        if lacks := known_to_lack(w.model, site, name):
            w.report.check("4-missing-too-low", row["missing_records"] is None or row["missing_records"] >= len(lacks),
                           f"MISSING of {name} in {site.name} is {row['missing_records']}, and it lacks {some(lacks)}")
        lacks = result.other_before.committed(name) - site.view.topics[name].values() - w.model.deleted
        if lacks and row["complete_time_ms"] is not None and name not in w.model.disturbed:
            older = {value for value in lacks if (write := w.model.writes.get(value)) and write.site is site.other
                     and write.time < row["complete_time_ms"] / 1000 - CLOCK_SLACK_S}
            w.report.check("4-complete-too-late", not older,
                           f"{name} in {site.name} lacks records from before its COMPLETE-AS-OF: {some(older)}")


def failover_names_unmirrored(w: World, site: Site, result: Result) -> None:
    for name in result.other_before.writable:
        is_known = result.other_before.topics[name].id in w.model.facts[site].unmirrored
        if is_known and site.view.state(name) == "local" and site.view.selects("topic", name):
            w.report.check("4-failover-hides-topic", names(result.text, name),
                           f"{name} was never mirrored in {site.name}, and the plan does not name it")


def copy_back(w: World, site: Site, topics: list[str], result: Result) -> None:
    target = site.other.view
    for name in topics:
        if name not in target.writable or name in w.model.disturbed:
            continue
        copies = Counter(value for log in target.topics[name].logs for value in log.committed.values())
        cuts = {row["partition"]: row["cut"] or 0 for row in result.before.mirrors[name]["partitions"]}
        new = {value for p, log in enumerate(result.before.topics[name].logs)
               for at, value in log.committed.items() if at >= cuts.get(p, 0)}
        repeated = {value for value in new if copies[value] > 1}
        w.report.check("copy-back-repeats", not repeated, f"{name} in {site.other.name} repeats {some(repeated)}")
        if result.code == 0:
            lacks = new - copies.keys() - w.model.deleted
            w.report.check("4-copy-back-incomplete", not lacks, f"{name} in {site.other.name} lacks {some(lacks)}")
