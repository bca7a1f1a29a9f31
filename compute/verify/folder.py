"""Checks a model folder without a node, for `aios verify model FOLDER`.

1. The proofs lead from a committee to the records of model and task (`compute.export.proofs`).
2. All files follow from these records, and no other is there that a program may load.
3. If it has the inputs of the rounds, the rounds and the card's counts are calculated again.
"""

import os
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, fields, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, cast

from compute.export import manifest as files
from compute.export.api import (
    TrainedModel,
    count_rows,
    counted_shard,
    has_scored_start,
    inherited_rule,
    load_model,
    open_family,
    score_start,
)
from compute.export.chain_api import (
    ModelReview,
    ProvenModel,
    check_proofs,
    fetch_proofs,
    manifest_of,
    read_counts,
    read_proofs,
)
from compute.export.descriptions import (
    describe_stated,
    describe_updates,
    describe_weights,
    full_name,
)
from compute.export.manifest import ModelManifest, ModelSource, RecordName, damaged, read_manifest
from compute.export.record_proofs import ModelProofs, confirm_anchor, list_unproven
from compute.verify.findings import BASE_MISSING, FolderFindings, TrainingChecks
from compute.verify.folder_files import compare_files, list_warnings
from compute.verify.lineage import Texts, repeat_rounds
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.codec.limits import Size
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.learning.queries import RoundView, TaskView
from p2p_aios.ledger.learning.records import LearningTask, TaskStatus
from p2p_aios.sdk import Client, Trusted
from p2p_aios.types.learning import TaskId
from p2p_aios.types.model import is_exact
from p2p_aios.types.model_records import StatedResults
from p2p_aios.types.request import BLOB_BYTES_MAX
from p2p_aios.types.studies import SITES_MAX, StudyId, StudySite
from p2p_aios.units import Cid, Hash

if TYPE_CHECKING:
    from compute.verify.training import ProveTrainings

ProveAgain = Callable[[ModelSource], ModelProofs]
"""`prove_model_again`, with a client that checks its answers by the user's checkpoint."""


@dataclass(frozen=True, slots=True)
class FolderVerification:
    chain: Hash
    record: RecordName | None
    task: TaskId | None
    """None if the model was imported."""
    model: Cid
    """The best weights."""
    trusts: Annotated[str, Size(0, 16)]
    """Where the first committee comes from: `checkpoint`, `genesis`, or only from the `folder`.
    An adapted model and a local training have no proofs: `nobody`."""
    has_proven_features: bool
    rounds: int
    """Number of rounds that were calculated again."""
    differences: Texts
    """Empty if nothing differs. That alone proves nothing: see `is_verified`."""
    proven: ModelManifest | None = None
    """Scores, protection and guarantee as the proofs have them. None if the check has failed
    before the card was compared. They are only claims if `trusts` is `folder`."""
    figures: Texts = ()
    """The same in words."""
    unchecked: Texts = ()
    """What a user may rely on, but this check does not cover."""
    warnings: Texts = ()
    """Weaknesses of the model, also if its card is too old to name them."""
    study: StudyId | None = None
    """For the folder of a training, or of an adapted model."""
    sites: Annotated[tuple[StudySite, ...], Size(0, SITES_MAX)] = ()
    """Those that have signed it."""
    stated: StatedResults | None = None
    """For the record of a study's model."""
    checked: Texts = ()
    """What was compared with what, and agrees."""
    training: TrainingChecks | None = None
    """For the folder of a training job."""
    published_from: Hash | None = None
    """The training job that the record names."""

    @property
    def unproven(self) -> tuple[str, ...]:
        """Why a forged folder could have passed this check, and what would notice it."""
        if self.differences:
            return ()
        gaps: tuple[str, ...] = ()
        if BASE_MISSING in self.unchecked:
            gaps = (f"{BASE_MISSING}; get it with `aios model pull`",)
        if self.training is not None and self.training.is_repeated:
            return gaps
        if self.trusts != "nobody":
            return (*list_unproven(self.trusts), *gaps)
        why = "the folder has no proofs, and anybody can write files that agree with each other"
        how = "" if self.training is None else "; --retrain DATA repeats the whole training"
        return (why + how, *gaps)

    @property
    def is_verified(self) -> bool:
        return not (self.differences or self.unproven)

    @property
    def confirmed(self) -> str:
        """What is proven, if there are no differences."""
        if self.training is not None:
            return self._confirm_training(self.training)
        if self.trusts == "nobody":
            return "the files of this model agree with each other; nobody has signed them"
        if self.trusts == "folder":
            return (
                "the files agree with the folder's proofs, but nothing ties these to a real chain"
            )
        if self.study is not None:
            signers = f"the {len(self.sites)} sites of study {self.study.hex()[:16]}"
            return f"model, card, report and tables are the result that {signers} have signed"
        model = "" if self.record is None else f"model {full_name(self.record)}"
        if self.published_from is not None:
            training = f"training {self.published_from.hex()[:16]}"
            return f"the weights are those of {model}, and of the last state of {training}"
        if self.task is None:
            return f"the weights are those of {model}, which was {describe_stated(self.stated)}"
        origin = f"{model} from task {self.task.hex()}" if model else f"task {self.task.hex()}"
        again = f"; its {self.rounds} settled rounds give the same results again"
        return f"weights and scores are those of {origin}{again if self.rounds else ''}"

    def _confirm_training(self, checks: TrainingChecks) -> str:
        if checks.is_repeated:
            return "your data gives this model and its scores again, to the bit"
        again = "the training was not repeated"
        if checks.repeated:
            again = f"your data gives {checks.repeated} of its {checks.parts} parts again"
        if checks.id is None or self.trusts == "folder":
            return f"the files agree with each other, but nothing ties them to a chain; {again}"
        return f"weights and scores are those that passed as training {checks.id.hex()}; {again}"


def verify_folder(
    folder: str | os.PathLike[str],
    trusted: Trusted | None = None,
    on_progress: Callable[[float], None] = lambda _: None,
    *,
    prove_again: ProveAgain | None = None,
    prove_study: Callable[[StudyId], ModelProofs] | None = None,
    prove_trainings: "ProveTrainings | None" = None,
) -> FolderVerification:
    """trusted: a committee that the user trusts. on_progress: gets the share of finished rounds.
    Of the three `prove_…`, one is asked only if `trusted` has other validators than the proofs.

    Raises Invalid: `unknown_model`, `model_folder_too_new`, and `model_folder_damaged` if the
    manifest cannot be read. All else that is wrong is a difference.
    """
    folder = Path(folder)
    manifest = read_manifest(folder)
    outcome = FolderVerification(
        manifest.chain, manifest.record, manifest.task, manifest.best.cid, "folder", False, 0, ()
    )
    findings = FolderFindings()
    if manifest.version >= files.TRAINING_VERSION:
        findings.unchecked.append("that the warnings about the rows are right and complete")
    try:
        if manifest.is_training_folder:
            return _verify_training(folder, outcome, trusted, prove_trainings, findings)
        if manifest.is_study_folder:
            outcome = replace(outcome, study=manifest.study)
            return _verify_study_model(folder, manifest, outcome, trusted, prove_study, findings)
        proven = check_proofs(read_proofs(folder), manifest.source)
        ask_node = prove_again and partial(_compare_records, proven, manifest.source, prove_again)
        findings.trusts = confirm_anchor(proven, trusted, "model", ask_node)
        if differences := compare_manifest(folder, manifest, proven):
            findings.end_at(*differences)
            return replace(outcome, **findings.as_fields())
        load_model(folder, last=True)
        best = load_model(folder)
        findings.checked.append(f"{files.MANIFEST_FILE} and the weights, against the proofs")
        counts = read_counts(folder, manifest, best.features)
        review = ModelReview(manifest, best.features, proven, counts)
        outcome = replace(outcome, proven=manifest, figures=_describe(review), stated=proven.stated)
        compare_files(folder, review, best, findings)
        if proven.training is not None:
            from compute.verify.training import compare_published

            compare_published(folder, best, proven.training, findings)
            outcome = replace(outcome, published_from=proven.training.id)
        has_proven_features = manifest.has_proven_features and not findings.differences
        rounds, review = _repeat(folder, review, best, findings, on_progress)
        _compare_rule(manifest, best, findings)
        findings.add_doubts(_doubts(manifest))
        outcome = replace(
            outcome,
            has_proven_features=has_proven_features,
            rounds=rounds,
            warnings=list_warnings(review),
        )
    except Invalid as fault:
        findings.end_at(fault.message)
    return replace(outcome, **findings.as_fields())


async def prove_model_again(client: Client, source: ModelSource) -> ModelProofs:
    return await fetch_proofs(client, source, from_genesis=False)


def _compare_rule(manifest: ModelManifest, best: TrainedModel, findings: FolderFindings) -> None:
    field = f"'embedding' in {files.MANIFEST_FILE}"
    try:
        if manifest.embedding and manifest.embedding != inherited_rule(best, manifest.embedding):
            findings.differences.append(f"{field} is not the rule of the base")
    except Invalid, Unavailable:
        findings.unchecked.append(BASE_MISSING)


def _verify_training(
    folder: Path,
    outcome: FolderVerification,
    trusted: Trusted | None,
    prove_again: "ProveTrainings | None",
    findings: FolderFindings,
) -> FolderVerification:
    from compute.fitting.folder.api import list_weaknesses, read_fit
    from compute.verify.training import compare_training, describe_figures, list_doubts

    findings.trusts = "nobody"
    saved = read_fit(folder)
    checks = compare_training(folder, saved, trusted, prove_again, findings)
    findings.add_doubts(dict.fromkeys(list_doubts(checks, len(saved.proof.trials)), True))
    if checks.id is not None and not findings.differences:
        outcome = replace(outcome, proven=read_manifest(folder), has_proven_features=True)
    return replace(
        outcome,
        chain=checks.chain or outcome.chain,
        training=checks,
        figures=describe_figures(saved),
        warnings=tuple(list_weaknesses(saved)),
        **findings.as_fields(),
    )


def _verify_study_model(
    folder: Path,
    manifest: ModelManifest,
    outcome: FolderVerification,
    trusted: Trusted | None,
    prove_study: Callable[[StudyId], ModelProofs] | None,
    findings: FolderFindings,
) -> FolderVerification:
    from compute.studies.model_folder import read_training
    from compute.verify.study import compare_study
    from compute.verify.study_model import compare_adapted, compare_unfinished

    if manifest.is_last_round:
        compare_unfinished(folder, findings)
    elif manifest.adapted_from:
        compare_adapted(folder, findings)
        figures = (f"parent: the weights {format_cid(manifest.adapted_from)}",)
        outcome = replace(outcome, figures=figures)
    else:
        # `read_training` refuses a study of another kind, beside which a model would go unchecked.
        compare_study(folder, read_training(folder).proven, trusted, prove_study, findings)
        if not findings.differences:
            outcome = replace(outcome, proven=manifest, has_proven_features=True)
    return replace(outcome, **findings.as_fields())


def _repeat(
    folder: Path,
    review: ModelReview,
    best: TrainedModel,
    findings: FolderFindings,
    on_progress: Callable[[float], None],
) -> tuple[int, ModelReview]:
    """The number of repeated rounds, and the review with the true counts, if the rows are there."""
    task, saved = review.proven.task, folder / files.ROUNDS_FOLDER
    if task is None:
        return 0, review
    if not saved.is_dir():
        findings.unchecked.append("the validators' calculations: export with --with-rounds")
        if counted_shard(task.spec) or review.counts:
            findings.unchecked.append(
                "baselines, counts by class and calibration, with their intervals and warnings: "
                "the folder lacks the test rows"
            )
        if review.start:
            findings.unchecked.append("the score of the start")
        return 0, review
    source = _SavedRounds(saved, task, review.proven.rounds)
    rounds, differences = _finish(repeat_rounds(source, source.view, on_progress))
    with findings.checking("the results of the settled rounds, against their inputs"):
        findings.differences.extend(differences)
    if not is_exact(task.spec.model):
        findings.unchecked.append("the scores and the values of updates: they are not replayable")
    shard = counted_shard(task.spec)
    counts = count_rows(best, task.spec, _finish(source.get_blob(shard))) if shard else None
    # An export goes without the start's score if the node no longer has these weights.
    if shard and counts and review.start and has_scored_start(task.spec, best.features):
        rows, base = (_finish(source.get_blob(cid)) for cid in (shard, task.spec.base))
        counts = replace(counts, start=score_start(best.features, task.spec, rows, base))
    # A fine-tuning may have been exported on a machine without its base.
    may_lack = review.manifest.is_first_version or best.traits.base
    if counts != review.counts and (review.counts or not may_lack):
        findings.differences.append(f"{folder / files.REPORT_FILE} does not follow from the rows")
    return rounds, replace(review, counts=counts)


def _describe(review: ModelReview) -> tuple[str, ...]:
    manifest = review.manifest
    if manifest.task is None:
        return ()
    return (
        f"best weights: {describe_weights(manifest.best, review.features, review.base)}",
        f"protection: {review.protection}",
        f"updates: {describe_updates(manifest.masking)}",
    )


def _doubts(manifest: ModelManifest) -> dict[str, object]:
    return {
        "the features: the chain names none for this model": not manifest.has_proven_features,
        "which rows the contributors have used, and how they have protected them": manifest.task,
    }


def _compare_records(proven: ProvenModel, source: ModelSource, prove_again: ProveAgain) -> str:
    now = check_proofs(prove_again(source), source)
    names = ("task", "rounds", "record", "parent", "training")
    if all(getattr(now, name) == getattr(proven, name) for name in names):
        return ""
    return "the chain has other records; if the task was still running, export it again"


def _finish[T](work: Coroutine[Any, Any, T]) -> T:
    """Run work that never waits. It needs no event loop, so the caller may be in one."""
    try:
        work.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("saved rounds are read without waiting")


def compare_manifest(folder: Path, manifest: ModelManifest, proven: ProvenModel) -> list[str]:
    tensors = manifest.tensors
    if manifest.model == proven.spec and not proven.spec.module:
        tensors = open_family(folder, manifest).tensors()
    expected = replace(manifest_of(proven, manifest.features, tensors), version=manifest.version)
    return [
        f"{files.MANIFEST_FILE}: {field.name!r} is not as on the chain"
        for field in fields(ModelManifest)
        if field.name not in ("embedding", "warnings")
        and getattr(manifest, field.name) != getattr(expected, field.name)
    ]


class _SavedRounds:
    """Answers in place of a node."""

    def __init__(self, folder: Path, task: LearningTask, rounds: tuple[RoundView, ...]) -> None:
        self._folder = folder
        self._rounds = rounds
        last = rounds[-1]
        self.view = TaskView(
            id=task.id,
            submitter=task.submitter,
            specification=task.spec,
            round=last.round,
            phase=last.phase,
            is_finished=task.status is TaskStatus.FINISHED,
            model=task.model,
            score=task.score,
            remaining=task.escrow,
            version=task.version,
        )
        """The task up to its last closed round."""

    async def task(self, _: TaskId, /) -> TaskView:
        return self.view

    async def round(self, _: TaskId, number: int, /) -> RoundView:
        return self._rounds[number]

    async def get_blob(self, cid: Cid, /) -> bytes:
        path = self._folder / format_cid(cid)
        try:
            blob = read_file(path, BLOB_BYTES_MAX)
        except FileMissing, FileUnreadable, FileMalformed:
            raise damaged(path, "it is missing or cannot be read") from None
        if not matches(cid, blob):
            raise damaged(path, "its content does not have this CID")
        return blob
