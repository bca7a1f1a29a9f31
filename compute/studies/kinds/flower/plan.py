"""The settings: what the ServerApp would send, noted at the submitter."""

import json
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Any, Final

from compute.flower.array_files import ArrayFile
from compute.flower.child import InstalledApp
from compute.flower.hosted.plans import STRATEGIES
from compute.studies.kinds.flower.options import FlowerOptions
from compute.studies.kinds.flower.public_configs import refuse_secrets, refuse_sent_secrets
from compute.studies.kinds.flower.start_from import check_range, open_earlier, replace_start
from compute.studies.rounds.optimizers import (
    JointAdagrad,
    JointAdam,
    JointMomentum,
    JointOptimizer,
    JointYogi,
)
from compute.studies.rounds.parcels import WEIGHTS_FILE, StartFile
from compute.studies.rounds.training import ROUNDS_MAX, VALUES_MAX
from compute.studies.rows import RowNeeds
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.system.sandbox.discarding import write_discarding
from p2p_aios.tables.names import quoted

MESSAGES_BYTES_MAX: Final = 20_000
PARCEL_BYTES_MAX: Final = 4 << 20
ROUNDS_KEY: Final = "num-server-rounds"
_ADAPTIVE: Final[Mapping[str, Callable[..., JointOptimizer]]] = {
    "FedAdam": JointAdam,
    "FedYogi": JointYogi,
    "FedAdagrad": JointAdagrad,
}

_Names = Annotated[tuple[Annotated[str, Size(1, 64)], ...], Size(0, 8)]


@dataclass(frozen=True, slots=True)
class FlowerSettingsV3:
    TAG = "FlowerSettingsV3"

    app: Annotated[str, Size(64, 64)]
    """The hash of its files."""
    rounds: Annotated[int, Range(1, ROUNDS_MAX)]
    strategy: Annotated[str, Size(1, 32)]
    """Flower's class."""
    optimizer: Annotated[str, Size(2, 512)]
    """JSON of the options of its server's step, under Flower's names. Empty for the plain mean."""
    run_config: Annotated[str, Size(2, 8192)]
    """JSON of what differs from the app's own."""
    messages: Annotated[str, Size(2, MESSAGES_BYTES_MAX)]
    """JSON with the configs of all rounds. See `compute.flower.hosted.configs`."""
    values: Annotated[int, Range(1, VALUES_MAX)]
    """Of the start weights."""
    parcel_bytes: Annotated[int, Range(1, PARCEL_BYTES_MAX)]
    """Of the attachment, which names and opens them."""
    ignored: _Names = ()
    """Options of the strategy that have no effect on the rounds."""
    subclass: Annotated[str, Size(0, 256)] = ""
    """The app's own class, if it extends Flower's."""
    unused: _Names = ()
    """The methods of that class that no study runs."""
    stopped_at: Annotated[str, Size(0, 512)] = ""
    """The file and line where the ServerApp starts its strategy, if more code may follow."""
    has_more_phases: bool = False
    """Whether that code uses the Grid."""
    replaced: Annotated[int, Range(0, 1 << 32)] = 0
    """How many of the start arrays come from `FlowerOptions.start_from`."""

    def explain_skipped(self) -> list[str]:
        """Warn of the parts of the ServerApp and of its strategy that no study runs."""
        warnings = explain_skipped(self.stopped_at, self.has_more_phases)
        if self.subclass or self.unused:
            name = self.subclass or "the strategy"
            idle = "".join(f" Its own {method}() does not run." for method in self.unused)
            warnings.append(
                f"A study runs Flower's {self.strategy}, with the configs that {name} gives "
                f"beforehand, on made-up replies.{idle} No file that this class saves is written, "
                "so there are no checkpoints. The final weights are in model.safetensors."
            )
        return warnings


def settle(options: FlowerOptions) -> tuple[FlowerSettingsV3, StartFile]:
    """Run the ServerApp until it starts its strategy. The start weights stay in a file.

    Raises Invalid: `flower_unsupported`, `flower_start_unfit`, `flower_config_malformed`; and as
    `InstalledApp.ask`.
    """
    earlier = None if options.start_from is None else open_earlier(Path(options.start_from))
    start, changes = StartFile(), dict(options.run_config or {})
    refuse_secrets("--run-config", changes.items())
    if options.rounds and ROUNDS_KEY in options.app.read().defaults:
        changes[ROUNDS_KEY] = options.rounds
    order = {"action": "plan", "run": 1, "site": 0, "sites": options.sites, "run_config": changes}
    order |= {"rounds": options.rounds, "rounds_max": ROUNDS_MAX}
    plan = _ask(options.app, order | {"weights": str(start.path)})
    if not 1 <= plan["rounds"] <= ROUNDS_MAX:
        why = f"a study has 1 to {ROUNDS_MAX:,} rounds, not {plan['rounds']:,}; give --rounds"
        raise Invalid("flower_unsupported", why)
    if not 0 < (values := ArrayFile(start.path).values) <= VALUES_MAX:
        why = f"the start weights need 1 to {VALUES_MAX:,} values, not {values:,}"
        raise Invalid("flower_unsupported", why)
    refuse_sent_secrets(plan["messages"])
    _check_messages(plan["messages"], plan["rounds"])
    make_optimizer(plan["strategy"], plan["optimizer"])
    replaced = replace_start(start.path, earlier) if earlier else 0
    check_range(start.path)
    start.seal()
    settings = FlowerSettingsV3(
        app=options.app.hash,
        rounds=plan["rounds"],
        strategy=plan["strategy"],
        optimizer=json.dumps(plan["optimizer"]),
        run_config=json.dumps(changes),
        messages=plan["messages"],
        values=values,
        parcel_bytes=len(start.attachment),
        ignored=tuple(plan["ignored"]),
        subclass=plan["subclass"],
        unused=tuple(plan["unused"]),
        stopped_at=plan["skipped"][0],
        has_more_phases=plan["skipped"][1],
        replaced=replaced,
    )
    return settings, start


def needs(settings: FlowerSettingsV3) -> RowNeeds:
    _read_object(settings.run_config)
    _read_object(settings.messages)
    if settings.strategy not in STRATEGIES:
        raise _settings_malformed()
    try:
        make_optimizer(settings.strategy, _read_object(settings.optimizer))
    except Invalid, TypeError:
        raise _settings_malformed() from None
    return RowNeeds((), app=settings.app)


def make_optimizer(strategy: str, options: dict[str, Any]) -> JointOptimizer:
    """options: under Flower's names. Raises Invalid(`flower_unsupported`), TypeError."""
    for name, value in options.items():
        if name.startswith("beta"):
            is_fit, wanted = 0 <= value < 1, "at least 0 and below 1"
        elif name == "tau":
            is_fit, wanted = 0 < value < math.inf, "above 0"
        else:
            is_fit, wanted = 0 <= value < math.inf, "at least 0"
        if not is_fit or not isinstance(value, float):
            why = f"the {name} of {strategy} must be {wanted}, not {value}"
            raise Invalid("flower_unsupported", why)
    if strategy in _ADAPTIVE:
        return _ADAPTIVE[strategy](**options)
    rate = options.get("server_learning_rate", 1.0)
    return JointMomentum(options.get("server_momentum", 0.0), rate)


def evaluate_result(
    app: InstalledApp, settings: FlowerSettingsV3, folder: Path, sites: int
) -> dict[str, Any] | None:
    """Run the strategy's `evaluate_fn` on the weights in a study's folder. None: it has none.

    Raises as `InstalledApp.ask`.
    """
    if "evaluate_fn" not in settings.ignored:
        return None
    order = {"action": "evaluate", "run": 1, "site": 0, "sites": sites, "rounds": settings.rounds}
    order["run_config"] = json.loads(settings.run_config)
    order["weights"] = str(folder.absolute() / WEIGHTS_FILE)
    metrics: dict[str, Any] = _ask(app, order)["metrics"]
    return metrics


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


def _read_object(text: str) -> dict[str, Any]:
    """Read JSON of the settings. Raises Invalid(`study_malformed`)."""
    try:
        found = json.loads(text)
    except ValueError, RecursionError:
        found = None
    if not isinstance(found, dict):
        raise _settings_malformed()
    return found


def _settings_malformed() -> Invalid:
    return Invalid("study_malformed", "the settings are not those of a Flower app")


def _ask(app: InstalledApp, order: dict[str, Any]) -> Any:
    order = order | {"seccomp": write_discarding()}
    with TemporaryDirectory(prefix="aios-flower-") as scratch:
        return json.loads(app.ask(order, Path(scratch), Path(scratch, "output")))


def _check_messages(messages: str, rounds: int) -> None:
    if len(messages) <= MESSAGES_BYTES_MAX:
        return
    sent = json.loads(messages)
    entries = [*sent["train"].items(), *sent["evaluate"].items()]
    key, _ = max(entries, key=lambda entry: len(json.dumps(entry)))
    raise Invalid(
        "flower_unsupported",
        f"the configs of {rounds:,} rounds need {len(messages):,} bytes, most of all for "
        f"{quoted(key)}, and a study has room for {MESSAGES_BYTES_MAX:,}. Shorten that value, "
        "change it less often, or let the ClientApp calculate it from the number of the round",
    )
