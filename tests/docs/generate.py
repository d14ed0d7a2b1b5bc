"""Rewrites the generated tables of the manual from the binary and its sources. `./dev docs` runs it."""

import argparse
import re

from tests.docs.code_tables import CODE_TABLES
from tests.docs.command_reference import command_reference
from tests.docs.product import ROOT, ask


def api_table(product):
    listed = (ROOT / "tests/cluster/compat/kafka-4.4.0-apis.txt").read_text()
    names = {int(key): name for name, key in re.findall(r"(?m)^api +(\w+) +(\d+)", listed)}
    rows = ["| Key | API | Versions |", "| --- | --- | --- |"]
    for key, (low, high) in sorted(product.apis.items()):
        rows.append(f"| {key} | {names[key]} | {low if low == high else f'{low} to {high}'} |")
    return rows


def metric_table(product):
    rows = ["| Metric | Type | Meaning |", "| --- | --- | --- |"]
    for name, (kind, text) in sorted(product.metrics.items()):
        rows.append(f"| `{name}` | {kind} | {text} |")
    return rows


TABLES = [
    ("docs/reference/cli.md", "commands", command_reference),
    ("docs/reference/compatibility.md", "apis", api_table),
    ("docs/reference/metrics.md", "metrics", metric_table),
]


def split_at_table(text, name):
    """Returns the text before a generated table, the table, and the text after it."""
    begin, end = f"<!-- begin generated {name}: run ./dev docs -->", f"<!-- end generated {name} -->"
    head, rest = text.split(begin)
    table, tail = rest.split(end)
    return head + begin + "\n\n", table, "\n\n" + end + tail


def pages_of_code_tables():
    pages = {table.page: (ROOT / table.page).read_text() for table in CODE_TABLES}
    for table in CODE_TABLES:
        head, old, tail = split_at_table(pages[table.page], table.name)
        pages[table.page] = head + "\n".join(table.rows(old)) + tail
    return pages


def current_pages(product):
    """Yields each page that has a generated table, with the text that it should have."""
    for page, name, table in TABLES:
        head, _, tail = split_at_table((ROOT / page).read_text(), name)
        yield page, head + "\n".join(table(product)) + tail
    yield from pages_of_code_tables().items()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fluxmq", required=True)
    for page, text in current_pages(ask(parser.parse_args().fluxmq)):
        (ROOT / page).write_text(text)


if __name__ == "__main__":
    main()
