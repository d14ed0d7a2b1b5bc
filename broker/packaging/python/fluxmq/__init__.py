"""Starts a fluxmq cluster for a test, and injects faults. Only the module pytest_plugin needs pytest."""

from .lab import Lab, LabError, Verdict

__all__ = ["Lab", "LabError", "Verdict"]
