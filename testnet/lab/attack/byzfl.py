"""Combines updates with the rules of ByzFL (arXiv:2505.24802), in a process of its own.

It is a library of robust aggregation rules in floating point. AIOS never imports it.
"""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Self

import numpy as np

from compute.exact.quantize import ONE, Float64s, Int32s, quantize
from p2p_aios.errors import Unavailable
from p2p_aios.system.children import child_environment
from p2p_aios.system.process import ONE_THREAD
from testnet.lab.bench import peers

# Without its dependencies: they are for its own training and its plots.
PACKAGES: Final = ("byzfl==0.0.11", "numpy==2.4.6", "scipy==1.17.1", "--no-deps")
RULES: Final = {
    "byzfl-trimmed-mean": "TrMean",
    "byzfl-median": "Median",
    "byzfl-geometric-median": "GeometricMedian",
    "byzfl-multi-krum": "MultiKrum",
    "byzfl-centered-clipping": "CenteredClipping",
}
"""Our names for its rules. Each gets what these preparations make of the updates."""
PREPARATIONS: Final = ("ARC", "NNM")
"""Its strongest combination: ARC shortens the longest updates. Then NNM replaces each one by the
mean of its neighbours."""
PeerStep = tuple[str, dict[str, Any]]
"""Name of a rule or preparation of ByzFL, and its arguments."""
_NEED_HOSTILE: Final = ("ARC", "NNM", "TrMean", "MultiKrum")
_PROGRAM: Final = Path(*peers.__path__) / "byzfl_rules.py"


class Byzfl:
    """The process. It ends with the `with` block."""

    def __init__(self, python: str | Path) -> None:
        """python: that of an environment with PACKAGES."""
        self._process = subprocess.Popen(
            [python, "-P", _PROGRAM],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=child_environment() | ONE_THREAD,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._process:
            self._process.kill()

    def combine(self, rule: str, hostile: int, updates: Int32s) -> Int32s:
        """One update, (d,), from several, (n, d), with 24 fractional bits.

        rule: a key of RULES. hostile: number of hostile updates. Raises as `apply`.
        """
        names = (*PREPARATIONS, RULES[rule])
        steps = [(name, {"f": hostile} if name in _NEED_HOSTILE else {}) for name in names]
        return quantize(self.apply(steps, updates / ONE))

    def apply(self, steps: Sequence[PeerStep], updates: Float64s) -> Float64s:
        """Apply preparations and then a rule to updates of shape (n, d); the result is (d,).

        Raises Unavailable(`peer_failed`).
        """
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        asked = json.dumps({"steps": steps, "shape": updates.shape})
        self._process.stdin.write(asked.encode() + b"\n" + updates.tobytes())
        self._process.stdin.flush()
        size = updates[0].nbytes
        found = self._process.stdout.read(size)
        if len(found) < size:
            raise Unavailable("peer_failed", f"byzfl cannot apply {steps[-1][0]} to these updates")
        return np.frombuffer(found, np.float64)
