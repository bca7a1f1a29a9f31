"""What a trial is told, and what it finds. Both pass between processes as JSON."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

VIOLATIONS_SHOWN: Final = 3
INTERIM: Final = "findings.json"
"""Among the logs of a long trial: what it has found so far."""
REACHES_END: Final = "the trial reaches its end"


@dataclass(frozen=True, slots=True)
class TrialOrder:
    trial: str
    seconds: float
    """Length of one phase of the measurement, or of the soak."""
    logs: str
    """Folder for the logs. It stays."""
    release: str | None = None
    """Folder with the source of an earlier release, for the trial `upgrade`."""
    models: str = ""
    """Cache of Hugging Face, for the trials `workers` and `confidential`."""


@dataclass(slots=True)
class TrialFindings:
    trial: str
    seconds: float
    checks: dict[str, str] = field(default_factory=dict)
    """For each invariant, how it was violated. Empty if it holds."""
    figures: dict[str, Any] = field(default_factory=dict)
    """Each name ends with its unit. None: there was nothing to measure."""
    series: dict[str, list[Any]] = field(default_factory=dict)
    """Samples and rows, for plots and tables."""
    machine: dict[str, Any] = field(default_factory=dict)
    took_s: float = 0.0

    @property
    def has_passed(self) -> bool:
        return bool(self.checks) and not any(self.checks.values())

    def check(self, invariant: str, violations: Sequence[str] = ()) -> None:
        """Record that it was checked. An earlier violation of the same invariant stays."""
        more = len(violations) - VIOLATIONS_SHOWN
        told = [*violations[:VIOLATIONS_SHOWN], *([f"and {more} more"] if more > 0 else [])]
        self.checks[invariant] = self.checks.get(invariant) or "; ".join(told)

    def add(self, series: str, row: Any) -> None:
        self.series.setdefault(series, []).append(row)
