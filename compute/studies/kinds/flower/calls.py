"""The question of versions 1 and 2 that calls each site's app."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field

from compute.flower.hosted.records import NamedArrays, pack_arrays
from compute.flower.metrics import METRIC_LAYOUT, measure_metrics
from compute.studies.kinds.flower.phases import PHASES
from compute.studies.kinds.flower.settings import FlowerSettings
from compute.studies.ring import SumLayout
from compute.studies.rows import SiteRows
from p2p_aios.errors import require


@dataclass(frozen=True, slots=True)
class CallApp:
    """As a question, it gives the metrics of `PHASES`."""

    TAG = "CallApp"

    settings: FlowerSettings
    number: int
    """Of the round that is trained. One after the last only evaluates."""
    arrays: NamedArrays = field(compare=False, repr=False)

    @property
    def layout(self) -> SumLayout:
        return METRIC_LAYOUT * len(PHASES)

    def measure(self, rows: SiteRows) -> Sequence[int]:
        return self.run(rows)[2]

    def run(self, rows: SiteRows) -> tuple[float, bytes, list[int]]:
        """Call the app. Returns the site's weight in the mean, its arrays, and its metrics."""
        settings, numbers = self.settings, zip(PHASES, (self.number - 1, self.number), strict=True)
        order = {"action": "step", "site": rows.site, "messages": settings.messages}
        order["phases"] = [pair for pair in numbers if 1 <= pair[1] <= settings.rounds]
        order["run_config"] = json.loads(settings.run_config)
        call = require(rows.app, "the site has the app")
        fields, packed = call(self.number, order, pack_arrays(self.arrays))
        replies = [json.loads(fields).get(phase, (0, {})) for phase in PHASES]
        return replies[1][0], packed, [n for reply in replies for n in measure_metrics(*reply)]


def name_arrays(given: NamedArrays, start: NamedArrays) -> NamedArrays:
    """Match a list of arrays, which has no names, by position."""
    if [*given] == [*map(str, range(len(start)))]:
        return dict(zip(start, given.values(), strict=True))
    return given
