"""The settings of versions 1 and 2, and their question to each site's app."""

from dataclasses import dataclass, field
from typing import Annotated, Final

from compute.flower.hosted.records import NamedArrays
from compute.flower.metrics import METRIC_LAYOUT
from compute.studies.algorithm import refuse_measuring
from compute.studies.kinds.flower.phases import PHASES
from compute.studies.kinds.flower.plan import explain_skipped
from compute.studies.ring import SumLayout
from p2p_aios.codec.limits import Range, Size

ROUNDS_MAX: Final = 120
ARRAYS_BYTES_MAX: Final = 44 << 20
"""As base64, they fit into a result, beside the metrics."""


@dataclass(frozen=True, slots=True)
class FlowerSettings:
    TAG = "FlowerSettings"

    app: Annotated[str, Size(64, 64)]
    """The hash of its files."""
    rounds: Annotated[int, Range(1, ROUNDS_MAX)]
    strategy: Annotated[str, Size(1, 32)]
    momentum_ppm: Annotated[int, Range(0, 999_999)]
    run_config: Annotated[str, Size(2, 8192)]
    """JSON of what differs from the app's own."""
    messages: Annotated[str, Size(2, 16384)]
    """JSON for `compute.flower.host`: the config of each round. The last one holds from then on."""
    start_bytes: Annotated[int, Range(1, ARRAYS_BYTES_MAX)]
    ignored: Annotated[tuple[Annotated[str, Size(1, 64)], ...], Size(0, 8)] = ()
    """Options of the strategy that have no effect."""


@dataclass(frozen=True, slots=True)
class FlowerRequest(FlowerSettings):
    """The settings of version 2."""

    TAG = "FlowerRequest"

    stopped_at: Annotated[str, Size(0, 512)] = ""
    """The file and line where the ServerApp starts its strategy, if more code may follow."""
    has_more_phases: bool = False
    """Whether that code uses the Grid."""

    def explain_skipped(self) -> list[str]:
        return explain_skipped(self.stopped_at, self.has_more_phases)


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

    measure = refuse_measuring
