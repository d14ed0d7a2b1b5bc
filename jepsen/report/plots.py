"""Draws the latency and the throughput of a history as SVG, with the faults shaded.

The size of a plot does not grow with the history: operations that fall on one spot are drawn once.
"""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from html import escape

from jepsen.checker.history import History, Operation

WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 1000, 250, 60, 980, 20, 225
DOT = 3
BUCKETS_MAX = 200
SHADES_MAX = 2000
# The colours stay distinct for colour-blind readers.
OUTCOMES = {"ok": ("#0072b2", "succeeded"), "info": ("#e69f00", "unknown outcome"), "fail": ("#a4133c", "failed")}
SHADE = "#d5d8dc"
LATENCY_TICKS = ("10 µs", "0.1 ms", "1 ms", "10 ms", "100 ms", "1 s", "10 s", "100 s")  # from 10^4 ns on


@dataclass
class Span:
    name: str
    details: str
    start_ns: int
    end_ns: int


def fault_spans(history: History, end_ns: int) -> list[Span]:
    """A proven fault lasts until its own `stop-` event, or until a `heal` event."""
    spans: list[Span] = []
    active: dict[str, list[Span]] = {}
    for event in history.nemesis:
        name = event.f.removeprefix("start-").removeprefix("stop-")
        if not event.is_fault:
            for ended in [name] if name in active else list(active) if name.startswith("heal") else []:
                for span in active.pop(ended):
                    span.end_ns = event.in_force_ns or event.asked_ns
        elif event.in_force_ns is not None:
            spans.append(Span(name, str(event.value), event.asked_ns, end_ns))
            active.setdefault(name, []).append(spans[-1])
    return spans[:SHADES_MAX]


def round_up(value: float) -> float:
    """Returns the next of 1, 2, 5, 10, 20 and so on."""
    power = 10.0 ** math.floor(math.log10(value))
    return next(factor * power for factor in (1, 2, 5, 10) if factor * power >= value)


@dataclass
class Frame:
    """What both plots share: the time axis and the faults."""

    end_ns: int
    spans: Sequence[Span]

    def x(self, time_ns: float) -> float:
        return LEFT + (RIGHT - LEFT) * time_ns / self.end_ns

    @staticmethod
    def y(fraction: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * min(max(fraction, 0), 1)

    def svg(self, title: str, ticks: Sequence[str], marks: Iterable[str]) -> str:
        parts, free_x = [], 0.0
        for span in self.spans:
            x = self.x(span.start_ns)
            parts.append(f'<rect x="{x:.1f}" y="{TOP}" width="{max(self.x(span.end_ns) - x, 1):.1f}" '
                         f'height="{BOTTOM - TOP}" fill="{SHADE}" opacity=".7">'
                         f"<title>{escape(span.name)}: {escape(span.details[:200])}</title></rect>")
            if x >= free_x:  # a label that would overlap the one before it is left out
                parts.append(f'<text x="{x:.1f}" y="{TOP - 6}">{escape(span.name[:20])}</text>')
                free_x = x + 7 * len(span.name[:20]) + 6
        for i, tick in enumerate(ticks):
            y = self.y(i / (len(ticks) - 1))
            parts.append(f'<path d="M{LEFT} {y:.0f}H{RIGHT}" stroke="#0002"/>'
                         f'<text x="{LEFT - 6}" y="{y + 4:.0f}" text-anchor="end">{tick}</text>')
        step_ns = round_up(self.end_ns / 12)
        parts += [f'<text x="{self.x(i * step_ns):.0f}" y="{BOTTOM + 18}" text-anchor="middle">{i * step_ns / 1e9:g} s'
                  "</text>" for i in range(int(self.end_ns / step_ns) + 1)]
        return (f'<h2>{title}</h2><svg viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="{title}">'
                + "".join([*parts, *marks]) + "</svg>")


def latency(frame: Frame, operations: Sequence[Operation]) -> str:
    spots: dict[str, set[tuple[int, int]]] = {kind: set() for kind in OUTCOMES}
    for op in operations:
        fraction = (math.log10(op.time_ns - op.invoked_ns + 1) - 4) / (len(LATENCY_TICKS) - 1)
        spots[op.type].add((int(frame.x(op.invoked_ns) / DOT), int(frame.y(fraction) / DOT)))
    return frame.svg("Latency", LATENCY_TICKS, (
        f'<path stroke="{OUTCOMES[kind][0]}" stroke-width="{DOT if kind == "ok" else DOT + 2}" stroke-linecap="round" '
        f'd="{"".join(f"M{x * DOT} {y * DOT}h0" for x, y in sorted(found))}"/>' for kind, found in spots.items()))


def throughput(frame: Frame, operations: Sequence[Operation]) -> str:
    bucket_ns = round_up(frame.end_ns / BUCKETS_MAX)
    counts = Counter((op.type, int(op.time_ns / bucket_ns)) for op in operations)
    per_s = 1e9 / bucket_ns
    tick = round_up(max(counts.values(), default=1) * per_s / 4)
    marks = []
    for kind, (colour, _) in reversed(OUTCOMES.items()):
        points = " ".join(f"{frame.x((i + 0.5) * bucket_ns):.1f},{frame.y(counts[kind, i] * per_s / tick / 4):.1f}"
                          for i in range(int(frame.end_ns / bucket_ns)))
        marks.append(f'<polyline fill="none" stroke="{colour}" stroke-width="1.5" points="{points}"/>')
    return frame.svg("Operations per second", [f"{i * tick:g}" for i in range(5)], marks)


def draw(history: History) -> str:
    operations = [op for op in history.operations if op.is_telling]
    end_ns = max([1000, *(op.time_ns for op in history.operations),
                  *(event.in_force_ns or event.asked_ns for event in history.nemesis)])
    frame = Frame(end_ns, fault_spans(history, end_ns))
    legend = "".join(f'<span><b style="color:{colour}">■</b> {text}</span>'
                     for colour, text in (*OUTCOMES.values(), (SHADE, "a fault is in force")))
    return (latency(frame, operations) + throughput(frame, operations)
            + f'<p class="legend">{legend}Empty polls are left out.</p>')
