"""Inspects the updates of a round, and calculates its result: the next model, its score, and the
value of each update.

Panel members attest these results. `aios verify` uses the same code to check a settled round. The
results are the same on every machine. This is necessary because validators must agree on them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from hashlib import sha256

import numpy as np

from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.parameters import read_masked, read_model, read_update, write_parameters
from compute.exact.quantize import Int32s
from compute.exact.shard import Shard, read_shard
from compute.fairness.tally import positive_of, tally_rows
from compute.features.api import check_features_fit, check_features_learnable, decode_features
from compute.features.document import ClassLabel, FeaturesDocument, NumberLabel, basket_of
from compute.models.evaluate import evaluate, paid_rows
from compute.models.metrics import add_scores, score_model, score_recommender
from compute.privacy.sums import with_momentum
from compute.valuation.api import RoundUpdates, combine_updates, measure, noise_margin, reason_of
from compute.verify.sums import GroupUpdates, fit_rule, spread_over_members, sum_groups
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, Trait, marking
from p2p_aios.types.fairness import Tallies, columns_of
from p2p_aios.types.learning import (
    ModelMetrics,
    Reason,
    RoundResult,
    Score,
    SubmitTask,
    Verdict,
    refusal_code,
)
from p2p_aios.types.learning_work import InspectRound, JudgeRound, RowSlice
from p2p_aios.types.model import ModelSpec, check_model, count_classes, is_exact, pretrained_of
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import Cid

BlobsByCid = Mapping[Cid, bytes]


@dataclass(frozen=True, slots=True)
class Judgement:
    """The result of a round."""

    result: RoundResult
    model: bytes
    """Blob of the next model."""


@dataclass(frozen=True, slots=True)
class ValuedUpdates:
    model: Int32s
    """After the round."""
    impacts: tuple[int, ...]
    reference: int
    reasons: tuple[Reason, ...]


def inspect(asked: InspectRound, blobs: BlobsByCid) -> tuple[Verdict, ...]:
    """The verdict for each update of a round, and then for each slice of test rows."""
    verdicts: list[Verdict] = []
    seen: set[bytes] = set()
    for cid in asked.updates:
        found = Verdict.UNAVAILABLE
        if cid is not None:
            values = (
                read_masked(blobs[cid], asked.model)
                if asked.is_masked
                else read_update(blobs[cid], asked.model, asked.update_limit)
            )
            if isinstance(values, Verdict):
                found = values
            # Compare the decoded values, to find copies that use the other number format.
            # A copy of a masked update only spoils a sum, and must not cost the original its bond.
            elif (key := sha256(values.data).digest()) in seen and not asked.is_masked:
                found = Verdict.DUPLICATE
            else:
                seen.add(key)
                found = Verdict.ACCEPTED
        verdicts.append(found)
    return (*verdicts, *(_inspect_rows(asked, each, blobs) for each in asked.rows))


@marking(Trait.UNFIT)
def judge(asked: JudgeRound, blobs: BlobsByCid) -> Judgement:
    """Calculate the next model, its score, and the value of each update.

    blobs: those of `judged_blobs`. Raises Invalid if the task itself is wrong: `features_misfit`,
    and the codes of `check_model`, `decode_features`, `read_model`, `read_shard` and `evaluate`.
    """
    task = asked.task
    check_model(task.model)
    features = _read_features(task, blobs, asked.version)
    base = read_model(blobs[asked.base], task.model)
    shards = [_read_rows(task, blobs[cid]) for cid in asked.shards]
    if sum(len(shard.labels) for shard in shards) > task.test_rows:
        # The price of a round depends on this number. Nobody has paid for more rows.
        raise Invalid("shard_misshapen", f"the task has paid only for {task.test_rows} test rows")
    shards = [paid_rows(task.model, shard) for shard in shards]
    if asked.masks is None:
        value = _value(asked, blobs, base, _updates(asked, blobs), asked.weights, shards)
    else:
        value = _value_sums(asked, blobs, base, sum_groups(asked, asked.masks, blobs), shards)
    score, metrics = _score(asked, value.model, shards, features)
    if _must_beat_base(asked):
        base_score, base_metrics = _score(asked, base, shards, features)
        if base_score.loss <= score.loss:
            value, score, metrics = _drop_updates(value, base), base_score, base_metrics
    blob = write_parameters(value.model)
    tallies: Tallies = ()
    if features is not None:
        tallies = tally_rows(task, features.label, value.model, shards, positive_of(features))
    result = RoundResult(
        cid_of(blob), score, value.impacts, value.reference, value.reasons, metrics, tallies
    )
    return Judgement(result, blob)


def _must_beat_base(asked: JudgeRound) -> bool:
    """Whether the round keeps its base unless it finds a better model.

    Noise can make all rounds of a private task worse than its start. If the first one is not,
    neither is the best one. Later rounds stay free to pass through worse models. Scores that differ
    between machines must not choose a model, and those of examiners are of other rows each round.
    """
    task = asked.task
    is_comparable = task.test_shard is not None and is_exact(task.model)
    is_first = asked.earlier is None
    return asked.version >= 3 and task.guarantee is not None and is_first and is_comparable


def _drop_updates(value: ValuedUpdates, base: Int32s) -> ValuedUpdates:
    """Nobody earns anything, but harm still counts."""
    blamed = {Reason.HARMFUL: Reason.LEFT_OUT}
    unused = (Reason.LEFT_OUT, Reason.SUM_HIDDEN, Reason.SUM_GARBAGE)
    reasons = (why if why in unused else blamed.get(why, Reason.NO_CHANGE) for why in value.reasons)
    impacts = (min(0, impact) for impact in value.impacts)
    return ValuedUpdates(base, tuple(impacts), value.reference, tuple(reasons))


def _value(
    asked: JudgeRound,
    blobs: BlobsByCid,
    base: Int32s,
    updates: Int32s,
    weights: Sequence[int],
    shards: list[Shard],
) -> ValuedUpdates:
    task, margin = asked.task, noise_margin(asked.version, weights)
    older = asked.earlier.models if asked.earlier else ()
    models = {cid: read_model(blobs[cid], task.model) for cid in (asked.base, *older, asked.best)}
    start = with_momentum(task, base, models[older[0]]) if older and shares_noise(task) else base
    given = RoundUpdates(
        task.aggregation, task.model, start, updates, weights, asked.seed, margin, asked.version
    )
    screened = combine_updates(given, shards)
    value = measure(
        task.model,
        screened.model,
        list(screened.combined.parts()),
        known=[_update(task, blobs, cid) for cid in asked.earlier.updates] if asked.earlier else [],
        earlier=list(models.values()),
        shards=shards,
        seed=asked.seed,
        margin=margin,
        rivals=[base, models[asked.best]] if pretrained_of(task.model) else (),
    )
    reasons = tuple(
        Reason.LEFT_OUT if seat in screened.blamed else reason_of(value, seat)
        for seat in range(len(updates))
    )
    return ValuedUpdates(screened.model, value.impacts, value.reference, reasons)


def _value_sums(
    asked: JudgeRound, blobs: BlobsByCid, base: Int32s, sums: GroupUpdates, shards: list[Shard]
) -> ValuedUpdates:
    """Each usable sum counts as one update. Without any, the model stays."""
    value = ValuedUpdates(base, (), 1, ())
    if sums.updates:
        rule = fit_rule(asked.task.aggregation, len(sums.updates))
        asked = replace(asked, task=replace(asked.task, aggregation=rule))
        value = _value(asked, blobs, base, np.stack(sums.updates), sums.weights, shards)
    impacts, reasons = spread_over_members(sums, value.impacts, value.reasons)
    return replace(value, impacts=impacts, reasons=reasons)


def next_blob(asked: JudgeRound, blobs: BlobsByCid) -> bytes:
    """Only the next model of a task without screening. It is exact for every kind of model."""
    base, updates = read_model(blobs[asked.base], asked.task.model), _updates(asked, blobs)
    combined = aggregate(asked.task.aggregation, updates, asked.weights, asked.seed, asked.version)
    return write_parameters(next_model(base, combined.delta))


def _read_features(task: SubmitTask, blobs: BlobsByCid, version: int) -> FeaturesDocument | None:
    """Those of the task, if it has some. Raises if they do not fit."""
    if task.features is None:
        return None
    features = decode_features(blobs[task.features], version)
    check_features_learnable(features)
    check_features_fit(features, task.model)
    label, terms, mitigation = features.label, features.fairness, task.plan.mitigation
    is_alike = terms == task.fairness
    if is_alike and terms and mitigation and isinstance(label, ClassLabel):
        is_alike = label.classes[mitigation.positive] == terms.positive
    if not is_alike:
        raise Invalid("features_misfit", "the features have other groups than the task")
    return features


def _read_rows(task: SubmitTask, blob: bytes) -> Shard:
    shard = read_shard(blob, *_ends(task.model), columns_of(task.fairness))
    return replace(shard, mitigation=task.plan.mitigation)


def _score(
    asked: JudgeRound, model: Int32s, shards: list[Shard], features: FeaturesDocument | None
) -> tuple[Score, ModelMetrics]:
    """Results of version 1 have no metrics."""
    spec = asked.task.model
    if asked.version == 1:
        return add_scores([evaluate(spec, model, shard) for shard in shards]), ()
    if features is not None and basket_of(features) is not None:
        return score_recommender(spec, model, shards)
    label = features and features.label
    scale = Fraction(label.scale if isinstance(label, NumberLabel) else 1)
    return score_model(
        spec, model, shards, scale, positive=None if features is None else positive_of(features)
    )


def _updates(asked: JudgeRound, blobs: BlobsByCid) -> Int32s:
    """All updates that the panel uses: (n, d)."""
    return np.stack([_update(asked.task, blobs, cid) for cid in asked.updates])


def _inspect_rows(request: InspectRound, asked: RowSlice, blobs: BlobsByCid) -> Verdict:
    if asked.blob is None:
        return Verdict.UNAVAILABLE
    try:
        shard = read_shard(blobs[asked.blob], *_ends(request.model), request.sensitive)
    except Invalid:
        return Verdict.MALFORMED
    return Verdict.ACCEPTED if len(shard.labels) == asked.size else Verdict.MISSHAPEN


def _ends(model: ModelSpec) -> tuple[int, int]:
    """The numbers of columns and classes of a model."""
    return model.layers[0], count_classes(model)


def _update(task: SubmitTask, blobs: BlobsByCid, cid: Cid) -> Int32s:
    """Read an update that the panel has accepted."""
    values = read_update(blobs[cid], task.model, task.update_limit)
    if isinstance(values, Verdict):
        raise Invalid(refusal_code(values), f"the panel has accepted {format_cid(cid)}")
    return values
