"""The privacy budget of a contributor, for all its updates together. It is stored on disk.

It measures differential privacy for the replacement of one row, with zero-concentrated accounting
(Bun and Steinke, arXiv:1605.02658). A pass uses each row once. Replacing a row changes the sum of
gradients by at most 2 clips, and the noise has a deviation of `noise` clips. So a pass costs
ρ = 2 / noise². The costs of all passes are added, and ε = ρ + 2 √(ρ ln 1/δ).

The additional protection by random batches is not counted, so the true ε of the updates is lower.
What refusals reveal is not counted either, nor are passes without noise. So this is no guarantee
for all that a contributor lets out.
"""

import json
import math
from pathlib import Path
from typing import Final

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.system.files import replace_file

FILE_BYTES_MAX: Final = 1024
DELTA: Final = 1e-6
"""Probability that the limit ε does not hold."""


def epsilon_of(rho: float) -> float:
    return rho + 2 * math.sqrt(rho * math.log(1 / DELTA))


def epsilon_for(noise: float, passes: int) -> float:
    """ε of so many passes over the rows, in all rounds together. Infinite without noise."""
    return epsilon_of(_rho_of(noise, passes))


def noise_for(epsilon: float, passes: int) -> float:
    """The least noise, in thousandths, with which so many passes stay below `epsilon`, above 0."""
    tail = math.log(1 / DELTA)
    root_of_rho = epsilon / (math.sqrt(tail + epsilon) + math.sqrt(tail))
    return math.floor(1000 * math.sqrt(2 * passes) / root_of_rho + 1) / 1000


def _rho_of(noise: float, passes: int) -> float:
    return 2 * passes / noise**2 if noise else math.inf


def qualify_epsilon(epsilon: float) -> str:
    """Words that follow an ε, so that nobody takes a large one for a protection."""
    return ", which is too large to mean anything" if epsilon > 20 else ""


class PrivacyBudget:
    """The used part of the budget `epsilon_max`. Only one thread at a time may use it."""

    def __init__(self, path: Path, epsilon_max: float | None) -> None:
        """Raises Corrupt(`privacy_budget_corrupt`)."""
        self._path = path
        self._epsilon_max = epsilon_max
        self._rho = _read(path)

    @property
    def epsilon(self) -> float:
        """ε of all updates so far."""
        return epsilon_of(self._rho)

    def check(self, passes: int, noise: float) -> None:
        """Raises Invalid(`privacy_budget_spent`) unless such an update is within the budget."""
        epsilon = epsilon_of(self._rho + _rho_of(noise, passes))
        if self._epsilon_max is not None and epsilon > self._epsilon_max:
            raise Invalid(
                "privacy_budget_spent", "the privacy budget of this contributor is used up"
            )

    def spend(self, passes: int, noise: float) -> None:
        """Count an update before it is calculated. The new value is on disk when this returns.

        Raises as `check`.
        """
        self.check(passes, noise)
        rho = self._rho + _rho_of(noise, passes)
        if math.isfinite(rho):
            replace_file(self._path, json.dumps({"rho": rho}).encode())
            self._rho = rho


def _read(path: Path) -> float:
    try:
        rho = float(read_json(path, FILE_BYTES_MAX)["rho"])
        if rho >= 0:
            return rho
    except FileMissing:
        return 0.0
    except (FileUnreadable, FileMalformed, ValueError, KeyError, TypeError):
        pass
    # Starting again from zero would allow the whole budget a second time.
    raise Corrupt("privacy_budget_corrupt", f"{path} is damaged; the used budget is unknown")
