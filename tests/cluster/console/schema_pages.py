"""The steps of browser_test.py that concern the schema registry. `t` is a Tab."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

from tests.cluster.console import fixture, schemas
from tests.cluster.console.fixture import MARKUP
from tests.support.harness import checks
from tests.support.harness.checks import check
from tests.support.harness.registry import Registry

SUBJECTS, VERSIONS = 10000, 120

# Returns the first pair of seeded random lists whose difference is wrong or is not the shortest.
CHECK_DIFFERENCES = """async () => {
    const {difference} = await import("./console/diff.js");
    let seed = 1;
    const random = (n) => (seed = seed * 48271 % 2147483647) % n;
    const list = (length, kinds) => Array.from({length}, () => String(random(kinds)));
    function shortest(a, b) {
        let row = Array(b.length + 1).fill(0);
        for (const line of a) {
            const next = [0];
            b.forEach((other, y) => next.push(line === other ? row[y] + 1 : Math.max(next[y], row[y + 1])));
            row = next;
        }
        return a.length + b.length - 2 * row[b.length];
    }
    function edits(a, b) {
        const {parts, isCoarse} = difference(a, b);
        const patched = parts.flatMap((p, i) => a.slice(parts[i - 1]?.[1] ?? 0, p[0]).concat(b.slice(p[2], p[3])))
            .concat(a.slice(parts.at(-1)?.[1] ?? 0));
        const count = parts.reduce((n, p) => n + p[1] - p[0] + p[3] - p[2], 0);
        return patched.join() === b.join() && {isCoarse, count};
    }
    for (let i = 0; i < 5000; i++) {
        const a = list(random(25), 1 + random(6)), b = list(random(25), 1 + random(6));
        if (edits(a, b).count !== shortest(a, b)) return [a, b];
    }
    const unique = Array.from({length: 100000}, (_, i) => String(i));
    const spread = edits(unique, unique.map((line, i) => i % 10 === 5 ? "changed" : line));
    if (spread.count !== 20000 || spread.isCoarse) return ["many small changes", spread];
    if (!edits(list(500000, 2), list(500000, 2)).isCoarse) return ["no unique line"];
    return edits(list(100000, 50000), list(100000, 50000)) ? null : ["random lines"];
}"""


def words(*parts):
    return re.compile(r"\s+".join(parts))


def region(t, name):
    return t.page.get_by_role("region", name=name, exact=True)


def has_no_markup(t, what):
    check(t.main.locator("img, script").count() == 0, f"{what}: no element came of it")


def subjects(t, ids):
    t.open("schemas")
    t.shows("a subject has its format, version and id", words("payloads-value", "default", "live", "JSON Schema", "1",
                                                              str(ids.profile)))
    t.shows("a subject has its context", words("orders-value", r"\.staging", "live", "Avro"))
    t.shows("a soft-deleted subject is listed", words("retired", "default", "soft-deleted", "Avro"))
    t.page.get_by_role("link", name="<img").click()
    t.shows("a hostile subject leads to its page", '"float"', region(t, "Schema"))
    t.shows("its name is text", MARKUP + "/../?#%zz+\\u202e", t.page.locator("h1"))
    has_no_markup(t, "a subject")
    for name in (str(ids.click), ids.click_guid):
        t.open("schemas")
        t.page.get_by_label("Id or GUID").fill(name)
        t.page.keyboard.press("Enter")
        t.shows(f"the schema {name} is found", "message Click {", region(t, "Schema"))
    for path in ("subjects/none", "subjects/money/7", "subjects/money/1/7", "ids/999999"):
        t.open("schemas/" + path)
        t.shows(f"{path} gets a sentence", "it does not exist")
    t.open("schemas/subjects/retired")
    t.shows("a soft-deleted subject has its text", re.compile('is soft-deleted.*"double"', re.S))
    t.open("schemas/subjects/%3A.staging%3Aorders-value")
    region(t, "Schema").get_by_role("link", name="1", exact=True).click()
    t.shows("an id is read in its context", re.compile(r'Schema 1.*\.staging.*"boolean"', re.S))


def one_subject(t, ids):
    t.open("schemas/subjects/payloads-value")
    t.shows("JSON keeps its order and its numbers", re.compile('"9".*"1".*"maximum": 18446744073709551615', re.S))
    t.open("schemas/subjects/orders-value")
    t.shows("a subject has its settings", words("Compatibility", "FULL_TRANSITIVE", "Mode", "READWRITE"))
    t.shows("its latest version is shown", re.compile(f"Version 4.*{schemas.BIG}.*onerror", re.S), region(t, "Schema"))
    has_no_markup(t, "a doc")
    t.shows("its versions have ids and GUIDs", [words("4", "live"), words("3", "live", "Avro", str(ids.order),
            "[0-9a-f-]{36}"), words("2", "live"), words("1", "soft-deleted", "Avro")], t.rows("Versions"))
    t.shows("its metadata is shown", '"owner": "billing"', region(t, "Metadata and rules"))
    t.page.get_by_role("link", name="money, version 1").click()
    t.shows("a reference leads to a version with its referrers",
            ["orders-value, version 3", "orders-value, version 4"], t.rows("Referenced by"))


def differences(t):
    t.open("schemas/subjects/orders-value")
    t.page.get_by_role("link", name="since version 2").click()
    t.shows("an added field is one added line", re.compile(r"1 added\s*0 removed"), region(t, "Schema"))
    t.shows("it is that field", ['"name": "total"'], region(t, "Schema").locator("ins"))
    t.shows("a new reference is a change", ["shop.Money: money, version 1"], region(t, "References").locator("ins"))
    t.page.get_by_label("Compare from version").fill("4")
    t.page.get_by_label("Compare to version").fill("1")
    t.page.keyboard.press("Enter")
    t.shows("any two versions are compared", ["onerror", '"total"', '"state"'], region(t, "Schema").locator("del"))
    has_no_markup(t, "a difference")
    t.open("schemas/subjects/orders-value/1/2")
    t.shows("the change within a line is marked", ['"doc"'], t.main.locator("ins mark"))
    t.shoot("difference")
    t.open("schemas/subjects/orders-value/2/2")
    t.shows("a version equals itself", "have the same text")
    wrong = t.page.evaluate(CHECK_DIFFERENCES)
    check(wrong is None, "differences are correct, and those of short texts are the shortest", wrong)


def topics(t, c):
    t.open("topics/orders/schemas")
    t.shows("a topic without validation says so", words("Values", "off", "The broker accepts any value"))
    names = t.rows("Subjects").get_by_role("link").all_inner_texts()
    check(names == ["orders-key", "orders-shop.Click", "orders-value", "orders-value"], "it has its subjects", names)
    c.create("checked", configs={"confluent.key.schema.validation": "true", "value.schema.validation.mode": "full",
                                 "confluent.schema.validation.context.name": ".staging"})
    t.open("topics/checked/schemas")
    t.shows("a topic shows its validation",
            re.compile(r"by id.*checked-key in the context .staging.*full.*checked-value", re.S))
    t.shoot("validation")
    with Registry(c.nodes[1]) as r:
        value = schemas.frame(r.register(":.staging:checked-value", '"boolean"')) + b"\1"
        check(value[:5] == schemas.frame(r.register("checked-value", '"string"')), "two contexts have the same id")
    fixture.produce(c, "checked", 0, [(None, value, [])])
    t.open("topics/checked/records")
    t.shows("a record is decoded in its topic's context", "true", t.page.locator(".record > summary"))
    t.page.locator(".record > summary").click()
    t.page.get_by_role("link", name="schema 1").click()
    t.shows("its link leads to that context", '"boolean"', region(t, "Schema"))


def records(t, ids):
    t.open("topics/orders/records/1/oldest")
    rows = t.page.locator(".record")
    t.shows("the list has decoded keys and values", words('"order-1"', f'{{"id":{schemas.BIG}'), rows.first)
    for summary in t.page.locator(".record > summary").all():
        summary.click()
    t.shows("all formats are decoded, and a failure has its bytes and its reason", [
        re.compile(f'Avro, schema {ids.order}.*"id": {schemas.BIG},', re.S),
        re.compile(f'Protobuf, schema {ids.click}.*"page": "/cart"', re.S),
        re.compile(f'Protobuf, schema {ids.click_guid}.*"page": "/cart"', re.S),
        re.compile('JSON Schema, .*"1": 18446744073709551615', re.S),
        re.compile("Not decoded.*note.*00000000", re.S),
        re.compile("no schema 999999.*61 62 63", re.S)], rows)
    has_no_markup(t, "a decoded value")
    rows.first.get_by_text("Raw bytes").first.click()
    t.shows("the raw bytes are still there", "00 00 00 00 01 0e 6f 72", rows.first)
    t.shoot("decoded", full_page=True)
    t.page.get_by_role("link", name=f"schema {ids.click}", exact=True).click()
    t.shows("a record links to its schema", ["orders-shop.Click, version 1"], t.rows("Subjects"))


def browse(t, c, ids):
    subjects(t, ids)
    one_subject(t, ids)
    differences(t)
    topics(t, c)
    records(t, ids)


def few_rights(t):
    t.open("schemas")
    t.shows("she sees her subjects", ["orders-key", "orders-value", "payloads-value"], t.rows("All subjects"))
    t.open("schemas/subjects/payloads-value")
    t.shows("she reads their schemas", "18446744073709551615")
    t.open("topics/orders/schemas")
    t.shows("without a topic's configs, she still gets its subjects", re.compile("no right.*orders-key", re.S))
    t.open("topics/orders/records/1/oldest")
    t.shows("her records are decoded", '"order-1"')


def timed_open(t, what, path):
    t.open("acls")
    devtools = t.page.context.new_cdp_session(t.page)
    devtools.send("Performance.enable", {"timeDomain": "threadTicks"})
    t.open(path)
    t.page.evaluate("new Promise(done => requestAnimationFrame(() => setTimeout(done)))")
    metrics = {m["name"]: m["value"] for m in devtools.send("Performance.getMetrics")["metrics"]}
    devtools.detach()
    checks.say(f"{what}, #/{path} takes {metrics['TaskDuration']:.2f} s of CPU time in the page")


def large_texts(t, c):
    """Each text has nearly 1 MiB. Two have 170,000 short lines in different orders, and two have one long line."""
    with Registry(c.nodes[1]) as r:
        r.put("/config/large", {"compatibility": "NONE"})
        for step in (1, 7):
            r.register("large", json.dumps({"examples": [i * step % 99991 for i in range(170000)]},
                                           separators=(",", ":")), "JSON")
        for word in ("before", "after"):
            r.register("large", {"description": "lorem " * 85000 + word + " ipsum" * 85000}, "JSON")
    for path in ("1", "1/2", "3", "3/4"):
        timed_open(t, "with texts of 1 MiB", "schemas/subjects/large/" + path)
        shown = t.main.locator(".listing > *").count()
        check(0 < shown <= 1000, "only a piece of a long text is in the document", shown)
        t.page.get_by_role("button", name="Show more").click()
        check(t.main.locator(".listing > *").count() > shown, "the next piece can be shown")


def many_subjects(t, c):
    def register(part):
        with Registry(c.nodes[1]) as r:
            for i in range(part, SUBJECTS, 16):
                r.register(f"service-{i}-value", '"string"')
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(register, range(16)))
    with Registry(c.nodes[1]) as r:
        for i in range(VERSIONS):
            r.register("service-9999-value", {"type": "string", "revision": i})
    timed_open(t, f"with {SUBJECTS} subjects", "schemas")
    t.shows("10,000 subjects are paged", re.compile(r"1–50 of 10,0\d\d"))
    t.page.get_by_label("Filter: All subjects").fill("ice-9999")
    t.shows("the last one is found, with its details", [words("live", "Avro", str(VERSIONS + 1))],
            t.rows("All subjects"))
    t.page.get_by_role("link", name="service-9999-value").click()
    region(t, "Versions").get_by_role("button", name="Next").click()
    t.shows("the next page of versions gets its details", words(str(VERSIONS - 49), "live", "Avro"),
            t.rows("Versions").first)
