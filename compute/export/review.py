"""How good a saved model is, and who is in it: in words, for the model card and for terminals.

The texts of users are not escaped here. The card has these words: see `compute.export.card`.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from math import fsum, sqrt
from pathlib import Path
from typing import Final

from compute.export import manifest as files
from compute.export.descriptions import (
    counted,
    describe_figures,
    describe_protection,
    figure_text,
    metrics_of,
)
from compute.export.evaluation import RowCounts, classes_of, fit_score, read_report
from compute.export.manifest import ModelManifest, RoundWeights
from compute.export.metric_titles import metric_titles
from compute.export.model import read_folder_features
from compute.export.proofs import ProvenModel, check_proofs, read_proofs
from compute.features.document import FeaturesDocument, NumberLabel
from compute.models.metrics import HIT_RATE
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.fairness.intervals import Z, estimate_share
from p2p_aios.ledger.learning.queries import RoundView, SeatView
from p2p_aios.types.learning import METRIC_ONE, Verdict
from p2p_aios.units import Address, Cid

IMPROVING: Final = 0.005
"""A model was still improving if its last round has lowered the best loss by this share."""
NAMED_MAX: Final = 5
"""Classes or contributors that a warning names."""
_LEFT_OUT: Final[dict[str | None, str]] = {
    "left_out": "the model was better without it",
    "no_change": "the aggregation or the screening dropped it",
    "sum_hidden": "too few of its masked group stayed",
    "sum_garbage": "the sum of its masked group was garbage",
}
_NOT_BETTER: Final = "the result was no better than the start on the test rows"
_NO_COUNTS: Final = RowCounts()
Names = Mapping[Address, str] | None
"""What to call contributors in place of their addresses."""


@dataclass(frozen=True, slots=True)
class Participation:
    """The rounds of one contributor."""

    used: list[int] = field(default_factory=list)
    """Its updates of these rounds went into the best weights."""
    left_out: dict[str, list[int]] = field(default_factory=dict)
    """By the cause."""

    @property
    def text(self) -> str:
        used = f"used in {_rounds(self.used)}" if self.used else "not in the model"
        causes = [f"{_rounds(rounds)} left out: {why}" for why, rounds in self.left_out.items()]
        return "; ".join([used, *causes]) if self.used or causes else "named, but never took part"


@dataclass(frozen=True, slots=True)
class ComparedScore:
    """A metric beside a baseline that has learned nothing."""

    name: str
    value: float
    interval: tuple[float, float] | None
    baseline: float | None
    rival: str
    """What the baseline does."""


@dataclass(frozen=True, slots=True)
class ModelReview:
    manifest: ModelManifest
    features: FeaturesDocument
    proven: ProvenModel
    counts: RowCounts | None = None

    @property
    def pictures(self) -> list[str]:
        """The files that the card shows."""
        shown = {
            files.CURVE_FILE: self.proven.task,
            files.FAIRNESS_FILE: self.proven.fairness,
            files.CALIBRATION_FILE: self.counts and self.counts.calibration,
        }
        return [name for name, subject in shown.items() if subject]

    @property
    def base(self) -> Cid | None:
        """The weights from which the task started."""
        return self.proven.task.spec.base if self.proven.task else None

    @property
    def start(self) -> RoundWeights | None:
        """Their score, if it was counted."""
        return (self.counts or _NO_COUNTS).start

    @property
    def has_intervals(self) -> bool:
        """They take the test rows as independent, so a card omits them where that is wrong."""
        return files.TESTED_PERSONS not in self.manifest.warnings

    @property
    def protection(self) -> str:
        text, parent = describe_protection(self.manifest), self.proven.parent
        if self.manifest.guarantee is None:
            return text
        if parent is not None and parent.guarantee is None:
            text += "; its parent had no guarantee, and ε does not cover what that learned"
        elif parent is not None:
            text += "; ε does not cover what its parents learned"
        return f"{text}; ε holds for one row, not for a person with several rows"

    def contributors(self, names: Names = None) -> dict[str, Participation]:
        """All who were named or had a seat."""
        task, best = self.proven.task, self.manifest.best
        named = task.spec.contributors if task else ()
        parts = defaultdict(Participation, {one.address: Participation() for one in named})
        for view in self.proven.rounds:
            for seat in view.seats:
                part, why = parts[seat.worker], _why_left_out(view, seat, best, self.base)
                (part.left_out.setdefault(why, []) if why else part.used).append(view.round)
        titles = {worker: (names or {}).get(worker) or format_address(worker) for worker in parts}
        uses = Counter(titles.values())
        return {
            title if uses[title] == 1 else f"{title} ({format_address(worker)})": parts[worker]
            for worker, title in titles.items()
        }

    def lines(self, names: Names = None) -> list[str]:
        parts = self.contributors(names).items()
        return [*self.score_lines(), *(f"{name}: {part.text}" for name, part in parts)]

    def score_lines(self) -> list[str]:
        lines = []
        for score in self.scores():
            name, title = score.name, metric_titles([score.name], self.features)[score.name]
            line = f"{title} {figure_text(name, score.value, is_short=True)}"
            if score.interval is not None:
                low, high = (figure_text(name, end, is_short=True) for end in score.interval)
                line += f" (95 % interval: {low} to {high})"
            if score.baseline is not None:
                line += f"; {score.rival} gives {figure_text(name, score.baseline)}"
            lines.append(line)
        if self.start and self.manifest.best.cid != self.base:
            lines.append(f"the start had {describe_figures(self.start, self.features)}")
        return lines

    def scores(self) -> Iterator[ComparedScore]:
        """The first is the main one."""
        for score in self._compare_scores():
            yield score if self.has_intervals else replace(score, interval=None)

    def _compare_scores(self) -> Iterator[ComparedScore]:
        best, counts, label = self.manifest.best, self.counts or _NO_COUNTS, self.features.label
        if best.score is None:
            return
        values, rows = metrics_of(best), best.score.rows
        if isinstance(label, NumberLabel):
            if "rmse" in values:
                scale = float(label.scale) if self.proven.features else 1
                yield _compare_error(values, counts, scale)
            return
        name = next((n for n in (HIT_RATE, "decided_accuracy") if n in values), "accuracy")
        value, hits, rival = values.get(name, 0), counts.popular_hits, "ranking by popularity"
        if counts.classes:
            hits = max(counts.classes)
            rival = f"always predicting '{classes_of(self.features)[counts.classes.index(hits)]}'"
        right = round(value * rows)
        baseline = None if hits is None else hits / rows
        yield ComparedScore(name, right / rows, share_interval(right, rows), baseline, rival)
        if name == "decided_accuracy" and counts.confusion:
            yield _compare_recalls(counts)
        if "auc" in values and len(counts.classes) == 2:
            interval = auc_interval(values["auc"], *counts.classes)
            yield ComparedScore("auc", values["auc"], interval, 0.5, "a constant")

    def warnings(self, names: Names = None) -> list[str]:
        best, classes = self.manifest.best, classes_of(self.features)
        warnings = [text.removesuffix(".") for text in self.manifest.warnings] + self._weak_scores()
        cells = (self.counts or _NO_COUNTS).confusion
        if never := sorted({cell.true for cell in cells} - {cell.predicted for cell in cells}):
            missed = _some([f"'{classes[place]}'" for place in never])
            warnings.append(f"on the test rows, the model never predicts {missed}")
        if (task := self.proven.task) is None:
            return warnings
        if best.cid == task.spec.base:
            kept = "no round was better than the start, so the saved model is the start"
            return [*warnings, f"{kept}: the contributors have added nothing to it"]
        *earlier, last = (metrics_of(weights)["loss"] for weights in self.proven.settled)
        # The losses on secret rows cannot be compared, because each round has others.
        is_open = not task.spec.examiners and metrics_of(best).get("accuracy", 0) < 1
        if earlier and is_open and last < (1 - IMPROVING) * min(earlier):
            gain = f"its last round lowered the loss by {100 * (1 - last / min(earlier)):.1f} %"
            warnings.append(f"the model was still improving: {gain}")
        if absent := [name for name, part in self.contributors(names).items() if not part.used]:
            warnings.append(f"the model has no update of {_some(absent)}")
        return warnings

    def _weak_scores(self) -> list[str]:
        warnings, few = [], "the test rows are too few to tell"
        for score in self.scores():
            # A threshold gives up accuracy on purpose, so balanced accuracy counts in its place.
            if (baseline := score.baseline) is None or score.name == "decided_accuracy":
                continue
            title, sign = metric_titles([score.name])[score.name], -1 if score.name == "rmse" else 1
            lead = sign * (score.value - baseline)
            if lead and score.interval and score.interval[0] <= baseline <= score.interval[1]:
                gap = "lead over" if lead > 0 else "lag behind"
                warnings.append(f"in {title}, the {gap} {score.rival} may be chance: {few}")
            elif lead <= 0:
                warnings.append(f"in {title}, the model does not beat {score.rival}")
        return warnings


def read_review(folder: Path) -> ModelReview:
    """It does not verify the folder. Raises Invalid as `read_manifest` and `check_proofs`."""
    manifest = files.read_manifest(folder)
    features = read_folder_features(folder, manifest)
    proven = check_proofs(read_proofs(folder), manifest.source)
    return ModelReview(manifest, features, proven, read_counts(folder, manifest, features))


def read_counts(
    folder: Path, manifest: ModelManifest, features: FeaturesDocument
) -> RowCounts | None:
    """Raises Invalid(`model_folder_damaged`)."""
    counts = None if manifest.is_first_version else read_report(folder).counts
    if counts is not None and not fit_score(counts, features, manifest.best):
        raise files.damaged(folder / files.REPORT_FILE, "its counts do not give the proven score")
    return counts


def share_interval(hits: int, rows: int) -> tuple[float, float] | None:
    """Wilson's. None without rows."""
    share = estimate_share(hits, rows)
    return None if share is None else (share.low / METRIC_ONE, share.high / METRIC_ONE)


def auc_interval(auc: float, negatives: int, positives: int) -> tuple[float, float]:
    """A score interval with Hanley and McNeil's variance, in which both classes have the mean size.

    Unlike the normal approximation, it does not shrink to a point at an AUC of 1.
    """
    others = Fraction(negatives + positives, 2) - 1

    def side(millionths: int) -> int:
        area = Fraction(millionths, METRIC_ONE)
        spread = area * (1 - area) * (1 + others * ((1 - area) / (2 - area) + area / (1 + area)))
        gap = millionths - round(auc * METRIC_ONE)
        return 0 if gap * gap * negatives * positives <= Z * Z * spread else gap

    low, high = (bisect_left(range(METRIC_ONE), edge, key=side) for edge in (0, 1))
    return low / METRIC_ONE, high / METRIC_ONE


def _compare_error(values: Mapping[str, float], counts: RowCounts, scale: float) -> ComparedScore:
    rmse, r2, mean, unit = values["rmse"], values.get("r2", 1), counts.squared_error, scale / 2**16
    interval = None if mean is None else (sqrt(mean.low) * unit, sqrt(mean.high) * unit)
    # Nearer to 1, R² has too few digits to give the spread of the label.
    baseline = rmse / sqrt(1 - r2) if r2 < 0.999 else None
    return ComparedScore("rmse", rmse, interval, baseline, "always predicting the mean")


def _compare_recalls(counts: RowCounts) -> ComparedScore:
    """Their mean. Its interval adds those of the classes in squares, as Newcombe's method does."""
    hits = Counter({c.true: c.rows for c in counts.confusion if c.true == c.predicted})
    recalls = [
        (Fraction(hits[place], rows), ends)
        for place, rows in enumerate(counts.classes)
        if (ends := share_interval(hits[place], rows))
    ]
    size = len(recalls)
    mean = float(sum(recall for recall, _ in recalls) / size)
    down, up = (sqrt(fsum((r - ends[n]) ** 2 for r, ends in recalls)) / size for n in (0, 1))
    return ComparedScore(
        "balanced_accuracy", mean, (mean - down, mean + up), 1 / size, "a constant"
    )


def _why_left_out(
    view: RoundView, seat: SeatView, best: RoundWeights, start: Cid | None
) -> str | None:
    if seat.refusal is not None:
        return f"it declined ({seat.refusal.code})"
    if seat.reason == "no_change" and view.previous is None and view.aggregate == start:
        return _NOT_BETTER
    if seat.reason in _LEFT_OUT:
        return _LEFT_OUT[seat.reason]
    if view.aggregate == view.base and seat.verdict is Verdict.ACCEPTED:
        return "the round did not change the model"
    if view.score is None and seat.reason == view.code:
        return f"the round gave no model ({view.code})"
    if view.score is None or seat.verdict is not Verdict.ACCEPTED:
        return f"no usable update came ({seat.reason})"
    if best.cid == start:
        return _NOT_BETTER
    return "the saved weights are earlier" if view.round > (best.round or 0) else None


def _rounds(numbers: Sequence[int]) -> str:
    """Such as `3 rounds (0–1, 4)`."""
    given = set(numbers)
    firsts, lasts = ([n for n in numbers if n + step not in given] for step in (-1, 1))
    runs = (f"{a}–{b}" if a < b else str(a) for a, b in zip(firsts, lasts, strict=True))
    return f"{counted(len(numbers), 'round')} ({', '.join(runs)})"


def _some(names: Sequence[str]) -> str:
    rest = len(names) - NAMED_MAX
    return ", ".join(names[:NAMED_MAX]) + (f" and {rest} more" if rest > 0 else "")
