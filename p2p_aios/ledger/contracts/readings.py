"""What contracts can read of tasks, privacy, models, fairness, datasets and scores.

The records of the ledger gain fields, and their encoding is too much for a contract. So a contract
gets a few fields in a fixed layout, which is part of the host interface. None: there is no record.
"""

from collections.abc import Iterable
from struct import Struct
from typing import Final

from p2p_aios.ledger.contracts.context import CallContext
from p2p_aios.ledger.datasets.records import DATASETS
from p2p_aios.ledger.environment import epoch_of
from p2p_aios.ledger.fairness.intervals import Estimate
from p2p_aios.ledger.fairness.queries import judge_audit
from p2p_aios.ledger.fairness.records import STANDARDS, latest_audit
from p2p_aios.ledger.fairness.report import FairnessReport, make_report
from p2p_aios.ledger.learning.models import MODELS
from p2p_aios.ledger.learning.records import TASKS, LearningTask, TaskStatus
from p2p_aios.ledger.registry.backing import contribution_of
from p2p_aios.ledger.shares.influence import decayed
from p2p_aios.ledger.table import number_key
from p2p_aios.types.model_records import ModelRecord
from p2p_aios.units import UINT64_MAX, ZERO_HASH, Address

RECORD_GAS: Final = 150_000
ENTRY_GAS: Final = 5_000
"""For each contributor of a task, group of a model, and user of a dataset."""
AUDIT_GAS: Final = 600_000
GROUP_GAS: Final = 100_000
PAIR_GAS: Final = 12_000
"""A report calculates the figures of each group, and compares each with each."""
UNKNOWN: Final = UINT64_MAX
"""A figure that the rows do not give, or ε and δ without a guarantee. It is above every limit."""

TASK_LAYOUT: Final = Struct("<7Q20s4x512s")
PRIVACY_LAYOUT: Final = Struct("<5Q")
MODEL_LAYOUT: Final = Struct("<3Q20s4x32s")
METRIC_LAYOUT: Final = Struct("<q")
FAIRNESS_LAYOUT: Final = Struct("<10Q")
DATASET_LAYOUT: Final = Struct("<4Q20s4x32s")
SCORE_LAYOUT: Final = Struct("<2Q")


def task(context: CallContext, id: bytes) -> bytes | None:
    record = _task(context, id)
    if record is None:
        return None
    spec = record.spec
    datasets, purpose = (spec.data.datasets, spec.data.purpose) if spec.data else ((), 0)
    is_finished = record.status is TaskStatus.FINISHED
    models = (record.record or 0, spec.parent or 0)
    counts = (is_finished, *models, spec.budget, spec.rounds, purpose, len(datasets))
    return TASK_LAYOUT.pack(*counts, record.submitter, b"".join(datasets))


def privacy(context: CallContext, id: bytes) -> bytes | None:
    """Of a task, and so of its model."""
    record = _task(context, id)
    if record is None:
        return None
    guarantee, masking = record.spec.guarantee, record.spec.masking
    promise = (guarantee.epsilon, guarantee.delta) if guarantee else (UNKNOWN, UNKNOWN)
    masks = (masking.groups, masking.threshold, masking.colluders) if masking else (0, 0, 0)
    return PRIVACY_LAYOUT.pack(*promise, *masks)


def model(context: CallContext, number: int) -> bytes | None:
    record = _model(context, number)
    if record is None:
        return None
    counts = (record.height, record.parent or 0, record.score.rows if record.score else 0)
    return MODEL_LAYOUT.pack(*counts, record.owner, record.task or ZERO_HASH)


def metric(context: CallContext, number: int, name: str) -> bytes | None:
    record = _model(context, number)
    values = [metric.value for metric in (record.metrics if record else ()) if metric.name == name]
    return METRIC_LAYOUT.pack(values[0]) if values else None


def fairness(context: CallContext, number: int, standard: int) -> bytes | None:
    """By the latest audit under a standard. Standard 0: by the test rows of the model's task."""
    if not standard:
        record = _model(context, number)
        if record is None or record.fairness is None:
            return None
        charge_report(context, len(record.tallies))
        return _report(0, make_report(record.fairness, record.model.objective, record.tallies))
    context.meter.charge(AUDIT_GAS)
    audit = latest_audit(context.state, number, standard)
    if audit is None:
        return None
    charge_report(context, len(audit.finding.tallies if audit.finding else ()))
    verdict = judge_audit(audit, context.state.require(STANDARDS, number_key(standard)))
    return _report(verdict.status, verdict.report)


def dataset(context: CallContext, id: bytes) -> bytes | None:
    context.meter.charge(RECORD_GAS)
    record = context.state.get(DATASETS, id)
    if record is None:
        return None
    context.meter.charge(ENTRY_GAS * len(record.terms.users or ()))
    terms = sum({1 << code for code in record.terms.codes})
    counts = (terms, record.height, record.uses, record.next is not None)
    return DATASET_LAYOUT.pack(*counts, record.owner, record.metadata)


def score(context: CallContext, address: Address) -> bytes:
    context.meter.charge(RECORD_GAS)
    record, epoch = (
        contribution_of(context.state, address),
        epoch_of(context.height, context.params),
    )
    influence = decayed(context.state, epoch, address, record.influence)
    return SCORE_LAYOUT.pack(min(influence, UINT64_MAX), min(record.pash, UINT64_MAX))


def _task(context: CallContext, id: bytes) -> LearningTask | None:
    context.meter.charge(RECORD_GAS)
    record = context.state.get(TASKS, id)
    if record is not None:
        context.meter.charge(ENTRY_GAS * (len(record.spec.contributors) + len(record.best_tallies)))
    return record


def _model(context: CallContext, number: int) -> ModelRecord | None:
    context.meter.charge(RECORD_GAS)
    record = context.state.get(MODELS, number_key(number))
    context.meter.charge(ENTRY_GAS * len(record.tallies if record else ()))
    return record


def charge_report(context: CallContext, groups: int) -> None:
    context.meter.charge(groups * (GROUP_GAS + groups * PAIR_GAS))


def _report(status: int, report: FairnessReport | None) -> bytes:
    if report is None:
        return FAIRNESS_LAYOUT.pack(status, 0, *[UNKNOWN] * 8)
    return FAIRNESS_LAYOUT.pack(
        status,
        report.rows,
        *_worst([report.f_normalised]),
        *_worst(column.parity_difference for column in report.columns),
        *_worst(column.equalized_odds_difference for column in report.columns),
        *_worst(column.error_difference for column in report.columns),
    )


def _worst(estimates: Iterable[Estimate | None]) -> tuple[int, int]:
    """The largest figure, and the largest upper bound."""
    pairs = [(each.value, each.high) if each else (UNKNOWN, UNKNOWN) for each in estimates]
    values, bounds = zip(*pairs, strict=True)
    return min(max(values), UNKNOWN), min(max(bounds), UNKNOWN)
