"""The request of a Flower study: what the ServerApp would send, noted at the submitter."""

import json
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Final

from compute.flower.child import HostReply
from compute.flower.host import STRATEGIES, unpack_arrays
from compute.studies.kinds.flower.options import FlowerOptions
from compute.studies.rows import RowNeeds
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid

ROUNDS_MAX: Final = 120
VALUES_MAX: Final = 12_000_000
ARRAYS_BYTES_MAX: Final = 44 << 20
"""As base64, they fit into a result, beside the metrics."""
ROUNDS_KEY: Final = "num-server-rounds"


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
    """The settings from version 2 on."""

    TAG = "FlowerRequest"

    stopped_at: Annotated[str, Size(0, 512)] = ""
    """The file and line where the ServerApp starts its strategy, if more code may follow."""
    has_more_phases: bool = False
    """Whether that code uses the Grid."""

    def explain_skipped(self) -> list[str]:
        """Warn of the part of the ServerApp that no study runs."""
        if not self.stopped_at:
            return []
        if self.has_more_phases:
            return [
                "The result has only the first phase of the app. The ServerApp uses its Grid again "
                f"after {self.stopped_at}, but a study runs nothing after the first strategy. Run "
                "each further phase as its own study, which starts from model.safetensors."
            ]
        return [
            f"The ServerApp's code after the start of its strategy ({self.stopped_at}) does not "
            "run in a study. The final weights are in model.safetensors."
        ]


def make_request(options: FlowerOptions) -> tuple[FlowerRequest, bytes]:
    """Run the ServerApp until it starts its strategy. The start weights become the attachment.

    Raises Invalid(`flower_unsupported`), and as `InstalledApp.call`.
    """
    app, rounds = options.app, options.rounds
    changes = dict(options.run_config or {})
    if rounds and ROUNDS_KEY in app.read().defaults:
        changes[ROUNDS_KEY] = rounds
    order = {"action": "record", "run": 1, "site": 0, "sites": options.sites, "run_config": changes}
    order |= {"rounds": rounds, "rounds_max": ROUNDS_MAX}
    with TemporaryDirectory(prefix="aios-flower-") as scratch:
        places = Path(scratch), Path(scratch, "output")
        reply = app.call(order, HostReply(0, b"", b"", b""), *places)
    plan = json.loads(reply.fields)
    values = sum(array.size for array in unpack_arrays(reply.arrays).values())
    if not 1 <= plan["rounds"] <= ROUNDS_MAX:
        why = f"a study has 1 to {ROUNDS_MAX} rounds, not {plan['rounds']}; give --rounds"
        raise Invalid("flower_unsupported", why)
    if not 0 < values <= VALUES_MAX or len(reply.arrays) > ARRAYS_BYTES_MAX:
        why = f"the start weights need 1 to {VALUES_MAX:,} values in {ARRAYS_BYTES_MAX >> 20} MiB"
        raise Invalid("flower_unsupported", f"{why}, not {values:,} in {len(reply.arrays) >> 20}")
    strategy = plan["rounds"], plan["strategy"], round((plan["momentum"] or 0) * 1e6)
    sent = json.dumps(changes), plan["messages"], len(reply.arrays), tuple(plan["ignored"])
    return FlowerRequest(*(app.hash, *strategy, *sent, *plan["skipped"])), reply.arrays


def needs(settings: FlowerSettings) -> RowNeeds:
    try:
        parts = [json.loads(text) for text in (settings.run_config, settings.messages)]
    except (ValueError, RecursionError):
        parts = [None]
    if settings.strategy not in STRATEGIES or not all(isinstance(it, dict) for it in parts):
        raise Invalid("study_malformed", "the settings are not those of a Flower app")
    return RowNeeds((), app=settings.app)
