"""Federated averaging with the ClientApp of a Flower app, which each site has installed.

The submitter runs the ServerApp only until it starts its strategy. What that would send becomes the
settings, and the start weights become the attachment. In each round, a site's app first evaluates
the weights of the last round, and then trains on them: the order in which Flower asks it.
"""

import base64
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, Final

import numpy as np

from compute.exact.quantize import Float64s
from compute.flower.child import HostReply
from compute.flower.host import STRATEGIES, NamedArrays, pack_arrays, unpack_arrays
from compute.flower.metrics import METRIC_LAYOUT, MetricMeans, average_metrics, measure_metrics
from compute.studies.algorithm import (
    LARGE_VECTOR_BYTES_MAX,
    Algorithm,
    Asking,
    StudyFacts,
)
from compute.studies.averaging import ROUND_STEPS, JointWeights, LocalUpdate
from compute.studies.kinds.flower.options import FlowerOptions
from compute.studies.result import Figure, ResultTable, StudyResult
from compute.studies.ring import SumLayout
from compute.studies.rows import RowNeeds, SiteRows
from compute.studies.rules import DisclosureRules
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid, require
from p2p_aios.tables.names import quoted
from p2p_aios.types.studies import StudyKind

ROUNDS_MAX: Final = 120
VALUES_MAX: Final = 12_000_000
ARRAYS_BYTES_MAX: Final = 44 << 20
"""As base64, they fit into a result, beside the metrics."""
ROUNDS_KEY: Final = "num-server-rounds"
PHASES: Final = ("evaluate", "train")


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


def make_request(options: FlowerOptions) -> tuple[FlowerSettings, bytes]:
    """Raises Invalid(`flower_unsupported`), and as `InstalledApp.call`."""
    app, rounds = options.app, options.rounds
    changes = dict(options.run_config or {})
    if rounds and ROUNDS_KEY in app.read().defaults:
        changes[ROUNDS_KEY] = rounds
    order = {"action": "record", "run": 1, "site": 0, "sites": options.sites, "run_config": changes}
    order |= {"rounds": rounds, "rounds_max": ROUNDS_MAX}
    with TemporaryDirectory(prefix="aios-flower-") as scratch:
        places = Path(scratch), Path(scratch, "output")
        reply = app.call(order, HostReply(0, b"", b"", b""), *places)
    plan, values = json.loads(reply.fields), len(_flatten(unpack_arrays(reply.arrays)))
    if not 1 <= plan["rounds"] <= ROUNDS_MAX:
        why = f"a study has 1 to {ROUNDS_MAX} rounds, not {plan['rounds']}; give --rounds"
        raise Invalid("flower_unsupported", why)
    if not 0 < values <= VALUES_MAX or len(reply.arrays) > ARRAYS_BYTES_MAX:
        why = f"the start weights need 1 to {VALUES_MAX:,} values in {ARRAYS_BYTES_MAX >> 20} MiB"
        raise Invalid("flower_unsupported", f"{why}, not {values:,} in {len(reply.arrays) >> 20}")
    strategy = plan["rounds"], plan["strategy"], round((plan["momentum"] or 0) * 1e6)
    sent = json.dumps(changes), plan["messages"], len(reply.arrays), tuple(plan["ignored"])
    return FlowerSettings(*(app.hash, *strategy, *sent)), reply.arrays


def needs(settings: FlowerSettings) -> RowNeeds:
    try:
        parts = [json.loads(text) for text in (settings.run_config, settings.messages)]
    except (ValueError, RecursionError):
        parts = [None]
    if settings.strategy not in STRATEGIES or not all(isinstance(it, dict) for it in parts):
        raise Invalid("study_malformed", "the settings are not those of a Flower app")
    return RowNeeds((), app=settings.app)


@dataclass(frozen=True, slots=True)
class SpellStart:
    """The first site sends the attachment as one integer, so that no bit of it is rounded."""

    TAG = "SpellStart"

    size: int

    @property
    def layout(self) -> SumLayout:
        return ((1, 8 * self.size + 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        if len(rows.attachment) != self.size:
            raise Invalid("study_malformed", "the attachment is not that of the settings")
        return [0 if rows.site else int.from_bytes(rows.attachment)]


@dataclass(frozen=True, slots=True)
class CallApp:
    """As a question, it gives the metrics of `PHASES`. As a local step, also the new weights."""

    TAG = "CallApp"

    settings: FlowerSettings
    number: int
    """Of the round that is trained. One after the last only evaluates."""
    arrays: NamedArrays = field(compare=False, repr=False)

    @property
    def layout(self) -> SumLayout:
        return METRIC_LAYOUT * len(PHASES)

    def measure(self, rows: SiteRows) -> Sequence[int]:
        return self._call(rows)[2]

    def train(self, rows: SiteRows, weights: Float64s, number: int) -> LocalUpdate:
        del number
        share, packed, sums = self._call(rows)
        new = _flatten(_match(unpack_arrays(packed), self.arrays)) if share else weights
        return LocalUpdate(new, float(share), sums)

    def _call(self, rows: SiteRows) -> tuple[float, bytes, list[int]]:
        settings, numbers = self.settings, zip(PHASES, (self.number - 1, self.number), strict=True)
        order = {"action": "step", "site": rows.site, "messages": settings.messages}
        order["phases"] = [pair for pair in numbers if 1 <= pair[1] <= settings.rounds]
        order["run_config"] = json.loads(settings.run_config)
        call = require(rows.app, "the site has the app")
        fields, packed = call(self.number, order, pack_arrays(self.arrays))
        replies = [json.loads(fields).get(phase, (0, {})) for phase in PHASES]
        return replies[1][0], packed, [n for reply in replies for n in measure_metrics(*reply)]


def conduct(settings: FlowerSettings, study: StudyFacts) -> Asking[StudyResult]:
    if not study.rules.allows_averaging:
        raise Invalid("flower_app_not_approved", "each site must give --allow-averaging")
    (spelled,) = yield SpellStart(settings.start_bytes)
    arrays = unpack_arrays(spelled.to_bytes(settings.start_bytes))
    model = JointWeights(_flatten(arrays), len(study.sites), settings.momentum_ppm / 1e6)
    # Before any weights leave a site. The first round then finds its training done.
    _, first = _read_totals((yield CallApp(settings, 1, arrays)))
    _require_enough(first, study.rules)
    rounds: dict[tuple[int, str], MetricMeans] = {}
    for number in range(1, settings.rounds + 1):
        totals = yield from model.run_round(CallApp(settings, number, arrays))
        rounds[number - 1, "evaluate"], rounds[number, "train"] = _read_totals(totals.sums)
        _require_enough(rounds[number, "train"], study.rules)
        arrays = _unflatten(model.weights, arrays)
    last = yield CallApp(settings, settings.rounds + 1, arrays)
    rounds[settings.rounds, "evaluate"], _ = _read_totals(last)
    table, warnings = _tabulate(rounds, study), [*map(_explain_ignored, settings.ignored)]
    facts = {"rows": round(first.weight), "empty_sites": len(study.sites) - first.sites}
    weights = base64.b64encode(pack_arrays(arrays)).decode()
    facts["values"] = len(model.weights)
    return StudyResult({"metrics": table}, facts, warnings, {"weights": weights})


def discloses(settings: FlowerSettings, _rules: DisclosureRules) -> str:
    return (
        f"The app runs with your rights, and reads its own data. In each of {settings.rounds} "
        "rounds, its weights and metrics leave under masks. The sites see their mean, with the "
        "names of the metrics and the total of examples. The submitter chooses "
        "the start weights and the config. A mean has no ε, can show single rows, and obeys no "
        "least cell size. Afterwards, your tables can never get a privacy budget."
    )


def _read_totals(total: Sequence[int]) -> tuple[MetricMeans, MetricMeans]:
    return average_metrics(total[: len(total) // 2]), average_metrics(total[len(total) // 2 :])


def _is_enough(phase: MetricMeans, rules: DisclosureRules) -> bool:
    return phase.weight >= rules.cohort_min and phase.sites >= rules.sites_min


def _require_enough(phase: MetricMeans, rules: DisclosureRules) -> None:
    if not _is_enough(phase, rules):
        why = f"the sites demand that the app trains on at least {rules.cohort_min} examples"
        raise Invalid("cohort_too_small", f"{why}, at {rules.sites_min} sites or more")


def _tabulate(rounds: Mapping[tuple[int, str], MetricMeans], study: StudyFacts) -> ResultTable:
    rows: list[tuple[Figure, ...]] = []
    for (number, name), phase in rounds.items():
        if phase.means is None:
            study.warnings.append(f"Metrics of {name} are left out where the sites' names differ.")
        elif _is_enough(phase, study.rules):
            rows += ((number, name, *pair, round(phase.weight)) for pair in phase.means.items())
        elif phase.sites:
            study.warnings.append(f"Metrics of {name} are hidden where too few examples gave them.")
    return ResultTable(("round", "phase", "metric", "value", "examples"), rows)


def _explain_ignored(option: str) -> str:
    why = "no server evaluates" if option == "evaluate_fn" else "metrics are weighted means"
    why = "all sites take part in every round" if option.startswith("fraction") else why
    return f"The strategy's {option} has no effect: {why}."


def _match(given: NamedArrays, start: NamedArrays) -> NamedArrays:
    """A list of arrays has no names, and is matched by position."""
    if [*given] == [*map(str, range(len(start)))]:
        given = dict(zip(start, given.values(), strict=True))
    for name, array in start.items():
        if len(given) != len(start) or name not in given or given[name].shape != array.shape:
            why = f"train must return the {len(start)} arrays that it gets, such as {quoted(name)}"
            raise Invalid("flower_reply_unfit", f"{why} with the shape {array.shape}")
    return {name: given[name] for name in start}


def _flatten(arrays: NamedArrays) -> Float64s:
    return np.concatenate([[], *(array.ravel() for array in arrays.values())], dtype=np.float64)


def _unflatten(weights: Float64s, like: NamedArrays) -> NamedArrays:
    """Means of integers are rounded. No cast overflows, because machines differ in that."""
    arrays, ends = {}, np.cumsum([array.size for array in like.values()])
    for (name, old), part in zip(like.items(), np.split(weights, ends[:-1]), strict=True):
        if old.dtype.kind == "f":
            part = part.clip(np.finfo(old.dtype).min, np.finfo(old.dtype).max)
        else:
            limits = np.iinfo(np.uint8 if old.dtype == bool else old.dtype)
            part = np.rint(part).clip(limits.min, min(limits.max, 1 << 62))
        arrays[name] = part.astype(old.dtype).reshape(old.shape)
    return arrays


ALGORITHM: Final = Algorithm(
    StudyKind("flower", 2),
    FlowerSettings,
    make_request,
    needs,
    conduct,
    steps_max=3 + ROUND_STEPS * ROUNDS_MAX,
    discloses=discloses,
    vector_bytes_max=LARGE_VECTOR_BYTES_MAX,
    options=FlowerOptions,
    title="a Flower app that you have installed, with federated averaging",
)
