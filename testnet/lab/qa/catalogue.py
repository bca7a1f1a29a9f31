"""The scenarios, and the trials of each. Every trial has a new chain on new hosts."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final

from testnet.lab.qa.clinics import tell_clinics
from testnet.lab.qa.confidential import tell_confidential
from testnet.lab.qa.faults import kills, partition, wipe
from testnet.lab.qa.results import TrialFindings
from testnet.lab.qa.soak.story import run_soak
from testnet.lab.qa.speed import measure_finality, measure_throughput
from testnet.lab.qa.story import tell_story
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.upgrade import upgrade_release
from testnet.lab.qa.workers import tell_workers

TrialRun = Callable[[Testbed], Awaitable[None]]

WITH_RELEASE: Final = "upgrade"
"""The scenario, and its trial, that needs an earlier release."""
WITH_SQUID: Final = "private"
SOAK: Final = "soak"
"""The scenario, and its trial, that runs only if it is named."""
WITH_MODEL: Final = ("workers", "confidential")
SCENARIOS: Final[Mapping[str, Mapping[str, TrialRun]]] = {
    "throughput": {"throughput": measure_throughput},
    "finality": {
        f"finality-{size}": partial(measure_finality, validators=size) for size in (4, 7, 13)
    },
    "delay": {f"delay-{ms}": partial(measure_finality, delay_ms=ms) for ms in (20, 100)},
    "loss": {
        f"loss-{percent}": partial(measure_finality, delay_ms=20, loss_percent=percent)
        for percent in (1, 5)
    },
    "partition": {"partition": partition},
    "kills": {"kills": kills},
    "wipe": {
        "wipe": partial(wipe, from_checkpoint=False),
        "wipe-checkpoint": partial(wipe, from_checkpoint=True),
    },
    "story": {"story": tell_story},
    "workers": {"workers": tell_workers},
    "confidential": {"confidential": tell_confidential},
    WITH_SQUID: {WITH_SQUID: tell_clinics},
    WITH_RELEASE: {WITH_RELEASE: upgrade_release},
    SOAK: {SOAK: run_soak},
}
TRIALS: Final = {name: run for trials in SCENARIOS.values() for name, run in trials.items()}


def results_of(scenario: str, results: Sequence[TrialFindings]) -> list[TrialFindings]:
    return [result for result in results if result.trial in SCENARIOS[scenario]]
