"""The fixture `fluxmq_lab`. pytest finds this module by the wheel's entry point."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import Any

import pytest

from .lab import Lab


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "fluxmq_lab(**options): the arguments of fluxmq.Lab for the fixture fluxmq_lab")


@pytest.fixture
def fluxmq_lab(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    """A new fluxmq cluster, with its faults as methods. KAFKA_BOOTSTRAP_SERVERS names it during the test."""
    options: dict[str, Any] = {}
    for mark in request.node.iter_markers("fluxmq_lab"):  # The closest mark comes first.
        if mark.args:
            raise TypeError("the mark fluxmq_lab takes only keyword arguments")
        options = {**mark.kwargs, **options}
    with Lab(**options) as lab:
        for name, value in lab.environment.items():
            monkeypatch.setenv(name, value)
        yield lab
        sys.stderr.write(lab.log())  # pytest shows it if the test has failed.
