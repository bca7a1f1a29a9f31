"""The settings of versions 1 and 2: what the ServerApp would send, noted at the submitter."""

import json
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Any, Final

from compute.flower.child import HostReply
from compute.flower.hosted.plans import PLAIN_STRATEGIES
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
    """The settings of version 2."""

    TAG = "FlowerRequest"

    stopped_at: Annotated[str, Size(0, 512)] = ""
    """The file and line where the ServerApp starts its strategy, if more code may follow."""
    has_more_phases: bool = False
    """Whether that code uses the Grid."""

    def explain_skipped(self) -> list[str]:
        return explain_skipped(self.stopped_at, self.has_more_phases)


def explain_skipped(stopped_at: str, has_more_phases: bool) -> list[str]:
    """Warn of the part of the ServerApp that no study runs."""
    if not stopped_at:
        return []
    if has_more_phases:
        return [
            "The result has only the first phase of the app. The ServerApp uses its Grid again "
            f"after {stopped_at}, but a study runs nothing after the first strategy. Run "
            "each further phase as its own study, which starts from model.safetensors."
        ]
    return [
        f"The ServerApp's code after the start of its strategy ({stopped_at}) does not "
        "run in a study. The final weights are in model.safetensors."
    ]


def order_server(options: FlowerOptions, action: str, rounds_max: int) -> dict[str, Any]:
    """Make the order with which `compute.flower.host` runs the ServerApp."""
    changes = dict(options.run_config or {})
    if options.rounds and ROUNDS_KEY in options.app.read().defaults:
        changes[ROUNDS_KEY] = options.rounds
    order = {"action": action, "run": 1, "site": 0, "sites": options.sites, "run_config": changes}
    return order | {"rounds": options.rounds, "rounds_max": rounds_max}


def make_request(options: FlowerOptions) -> tuple[FlowerRequest, bytes]:
    """Run the ServerApp until it starts its strategy. The start weights become the attachment.

    Raises Invalid(`flower_unsupported`), and as `InstalledApp.call`.
    """
    try:
        return _record_request(options)
    except Invalid as fault:
        if fault.code != "flower_unsupported":
            raise
        why = f"before version 3, {fault.message}"
        raise Invalid("flower_unsupported", why) from None


def _record_request(options: FlowerOptions) -> tuple[FlowerRequest, bytes]:
    if options.start_from is not None:
        raise Invalid("flower_unsupported", "a study cannot have --start-from")
    app = options.app
    order = order_server(options, "record", ROUNDS_MAX) | {"bytes_max": ARRAYS_BYTES_MAX}
    with TemporaryDirectory(prefix="aios-flower-") as scratch:
        places = Path(scratch), Path(scratch, "output")
        reply = app.call(order, HostReply(0, b"", b"", b""), *places)
    plan, changes = json.loads(reply.fields), order["run_config"]
    values, size = plan["values"], len(reply.arrays) or plan["bytes"]
    if not 1 <= plan["rounds"] <= ROUNDS_MAX:
        why = f"a study has 1 to {ROUNDS_MAX} rounds, not {plan['rounds']}; give --rounds"
        raise Invalid("flower_unsupported", why)
    if not 0 < values <= VALUES_MAX or size > ARRAYS_BYTES_MAX:
        why = f"the start weights need 1 to {VALUES_MAX:,} values in {ARRAYS_BYTES_MAX >> 20} MiB"
        raise Invalid("flower_unsupported", f"{why}, not {values:,} in {size >> 20}")
    request = FlowerRequest(
        app.hash,
        plan["rounds"],
        plan["strategy"],
        round((plan["momentum"] or 0) * 1e6),
        json.dumps(changes),
        plan["messages"],
        len(reply.arrays),
        tuple(plan["ignored"]),
        *plan["skipped"],
    )
    return request, reply.arrays


def needs(settings: FlowerSettings) -> RowNeeds:
    if settings.strategy not in PLAIN_STRATEGIES:
        raise settings_malformed()
    read_object(settings.run_config)
    read_object(settings.messages)
    return RowNeeds((), app=settings.app)


def read_object(text: str) -> dict[str, Any]:
    """Read JSON of the settings. Raises Invalid(`study_malformed`)."""
    try:
        found = json.loads(text)
    except ValueError, RecursionError:
        found = None
    if not isinstance(found, dict):
        raise settings_malformed()
    return found


def settings_malformed() -> Invalid:
    return Invalid("study_malformed", "the settings are not those of a Flower app")
