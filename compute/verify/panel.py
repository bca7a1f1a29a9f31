"""The work of a validator: the gateway's answers to `InspectRound`, `JudgeRound`, `RepeatJob`."""

import hashlib
from collections.abc import Sequence

import numpy as np

from compute.exact.quantize import Int32s
from compute.exact.shard import Shard
from compute.jobs import run_job
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.permission import allowing
from compute.models.recipe import ARITHMETIC_LEARNING, under_learning
from compute.verify.judge import inspect, judge
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, marking
from p2p_aios.types.audit import AUDITED_KINDS
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import JobRepeated, RepeatJob
from p2p_aios.types.learning import task_documents
from p2p_aios.types.learning_work import (
    BasesOpened,
    Inspected,
    InspectRound,
    Judged,
    JudgeRound,
    OpenBases,
    inspected_blobs,
    judged_blobs,
)
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.types.pretrained import NONE_ALLOWED
from p2p_aios.units import Hash


def inspect_round(asked: InspectRound, inputs: Sequence[bytes]) -> Answered[Inspected]:
    """inputs: the blobs of `inspected_blobs`."""
    blobs = dict(zip(inspected_blobs(asked), inputs, strict=True))
    return Answered(Inspected(inspect(asked, blobs)))


def judge_round(asked: JudgeRound, inputs: Sequence[bytes]) -> Answered[Judged]:
    """inputs: the blobs of `judged_blobs`. Raises Invalid as `judge` does."""
    blobs = dict(zip(judged_blobs(asked), inputs, strict=True))
    documents = (blobs[cid] for cid in task_documents(asked.task))
    with (
        allowing(asked.modules, documents, bases=asked.bases or NONE_ALLOWED),
        under_learning(asked.version),
    ):
        found = judge(asked, blobs)
    return Answered(Judged(found.result), (found.model,))


def open_bases(asked: OpenBases, _: Sequence[bytes]) -> Answered[BasesOpened]:
    """Raises as `accept_bases` and `check_arithmetic`."""
    from compute.exact.transformer import GGUF_VERSION, GGUF_VERSIONS
    from compute.exact.transformer.known import check_arithmetic
    from compute.pretrained.api import accept_bases, open_base

    for arithmetic in ARITHMETIC_LEARNING:
        check_arithmetic(arithmetic)
    accepted = accept_bases(asked.allowed)
    if any(open_base(name).arithmetic in GGUF_VERSIONS for name in asked.allowed.models):
        check_arithmetic(GGUF_VERSION)  # The first audit then need not wait for the compiler.
    if asked.allowed.brought_mib:
        from compute.exact.graph.known import checked_loops

        checked_loops()
    return Answered(BasesOpened(accepted))


def repeat_job(asked: RepeatJob, inputs: Sequence[bytes]) -> Answered[JobRepeated]:
    """Raises Invalid: `kind_not_repeatable`, and as `run_job` if the inputs do not fit."""
    if asked.kind not in AUDITED_KINDS:
        raise Invalid("kind_not_repeatable", f"{asked.kind.name} depends on the worker's own data")
    trail = hashlib.sha256()

    def watch(found: Int32s) -> None:
        trail.update(found.astype("<i4").tobytes())

    with marking(Trait.UNFIT):
        output = run_job(asked, inputs, None, watch)
    return Answered(JobRepeated(cid_of(output.blob), Hash(trail.digest())))


def warm_up() -> None:
    """Import and compute what the first judgement would otherwise wait for."""
    spec = ModelSpec(ModelKind.LINEAR, (1, 2), Activation.RELU)
    rows = Shard(np.zeros((1, 1), np.int32), np.zeros(1, np.int64))
    evaluate(spec, initial_parameters(spec, b""), rows)
