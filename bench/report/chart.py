"""Draws the README's chart as SVG. It needs no library, so a test can tell whether the file is current."""

import math
from dataclasses import dataclass
from html import escape

from bench.runner.figures import FLUXMQ, KAFKA

COLORS = {FLUXMQ: "#1f83c4", KAFKA: "#e69f00"}
COLUMNS, WIDTH, HEIGHT, MARGIN = 3, 284, 108, 18  # The width and the height are those of a panel.
NAME_WIDTH, LONGEST_BAR = 52, 132
# The chart has a background of its own, so it is readable even where a viewer ignores this style.
DARK = "@media (prefers-color-scheme: dark) { .page { fill: #161b22; stroke: #3d444d } text { fill: #e6edf3 } }"


@dataclass(frozen=True)
class Panel:
    title: str
    higher_is_better: bool
    bars: dict[str, tuple[float, str]]  # each server's value and label


def text(x: float, y: float, content: str, more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{more}>{escape(content)}</text>'


def drawn(panel: Panel, x: int, y: int) -> list[str]:
    """The bars begin at zero and have a linear scale. A bar is at least one pixel long."""
    direction = f"{'Higher' if panel.higher_is_better else 'Lower'} is better"
    parts = [text(x, y + 14, panel.title, ' font-size="14" font-weight="bold"'),
             text(x, y + 31, direction, ' font-size="11" opacity="0.75"')]
    longest = max(value for value, _ in panel.bars.values()) or 1
    for row, (server, (value, label)) in enumerate(panel.bars.items()):
        top, length = y + 41 + 24 * row, max(LONGEST_BAR * value / longest, 1)
        bar = f'<rect x="{x + NAME_WIDTH}" y="{top}" width="{length:.1f}" height="18" fill="{COLORS[server]}"/>'
        parts += [text(x, top + 14, server), bar, text(x + NAME_WIDTH + length + 6, top + 14, label)]
    return parts


def svg(panels: list[Panel]) -> str:
    width = MARGIN + WIDTH * min(len(panels), COLUMNS)
    height = MARGIN + HEIGHT * math.ceil(len(panels) / COLUMNS)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">',
        f"<style>{DARK}</style>",
        f'<rect class="page" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="6" fill="#ffffff" '
        'stroke="#d1d9e0"/>',
    ]
    for place, panel in enumerate(panels):
        parts += drawn(panel, MARGIN + WIDTH * (place % COLUMNS), MARGIN + HEIGHT * (place // COLUMNS))
    return "\n".join([*parts, "</svg>\n"])
