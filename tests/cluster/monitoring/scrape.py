"""Reads a node's /metrics."""

import re
import urllib.request

SAMPLE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


class Scrape:
    def __init__(self, broker):
        with urllib.request.urlopen(f"http://127.0.0.1:{broker.metrics_port}/metrics", timeout=60) as response:
            self.text = response.read().decode()
        matches = (SAMPLE.fullmatch(line) for line in self.text.splitlines() if not line.startswith("#"))
        self.samples = [(m[1], dict(LABEL.findall(m[2] or "")), float(m[3])) for m in matches]

    def series(self, name):
        return [(labels, value) for other, labels, value in self.samples if other == name]

    def value(self, name, **labels):
        """Returns the value of the series with exactly these labels, or None."""
        wanted = {key: str(value) for key, value in labels.items()}
        return next((value for found, value in self.series(name) if found == wanted), None)

    def sum(self, name):
        return sum(value for _, value in self.series(name))

    def has_duplicates(self):
        return len({(name, *sorted(labels.items())) for name, labels, _ in self.samples}) < len(self.samples)
