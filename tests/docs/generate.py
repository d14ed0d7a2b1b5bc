"""Rewrites the generated tables of the manual from what the binary reports. `./dev docs` runs it."""

import argparse
import re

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


def current_pages(product):
    """Yields each page that has a generated table, with the text that it should have."""
    for page, name, table in TABLES:
        begin, end = f"<!-- begin generated {name}: run ./dev docs -->", f"<!-- end generated {name} -->"
        head, rest = (ROOT / page).read_text().split(begin)
        _, tail = rest.split(end)
        yield page, "\n".join([head + begin, "", *table(product), "", end + tail])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fluxmq", required=True)
    for page, text in current_pages(ask(parser.parse_args().fluxmq)):
        (ROOT / page).write_text(text)


if __name__ == "__main__":
    main()
