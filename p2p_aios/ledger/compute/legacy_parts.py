"""Parts in the form of AIOS 0.13, whose rules name tasks and kinds of model.

Old blocks depend on the order and the codes of these checks. No later engine is added here.
"""

from typing import Final

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.compute.records import PartNeeds
from p2p_aios.ledger.state import State
from p2p_aios.types.batches import (
    FIRST_ANSWERS,
    NEWEST_ANSWERS,
    BatchArguments,
    BatchModel,
    BatchTask,
)
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.engines import EnginePart, EngineSpec
from p2p_aios.types.legacy_batches import released_model, released_part, translate_part
from p2p_aios.types.model import check_model, is_exact
from p2p_aios.types.pretrained import Pooling, check_pretrained
from p2p_aios.types.workload import check_evaluation

CHATS_MAX: Final = 1024
"""Of one part."""


def decode_part(arguments: bytes) -> EnginePart:
    """Decode and translate released arguments. Raises Invalid(`arguments_malformed`)."""
    return translate_part(_decode(arguments))


def encode_part(part: EnginePart) -> bytes | None:
    """Encode a part in the released form. None if AIOS 0.13.1 cannot run it."""
    released = released_part(part)
    return None if released is None else schema.encode(released)


def needs_of(arguments: bytes) -> PartNeeds:
    """Read what a released part asks of its worker, without translating it."""
    part = _decode(arguments)
    return PartNeeds(part.model.base, part.avoided, arithmetic=part.model.worker_arithmetic)


def arithmetic_for(spec: EngineSpec) -> int | None:
    """Find what a worker must have stated for released work. None for all other work."""
    model = released_model(spec)
    return None if model is None else model.worker_arithmetic


def check_part(state: State, order: SubmitJob) -> None:
    """Check a released part.

    Raises Invalid: `arguments_malformed`, `model_malformed`, `model_too_large`, `job_inputs`,
    `part_too_large`.
    """
    part = _decode(order.arguments)
    model = part.model
    _check_versions(state, model)
    _check_model(model)
    if not order.inputs or order.inputs[1:] != model.blobs:
        raise Invalid("job_inputs", "a part needs its rows, and then the blobs of its model")
    if model.task is BatchTask.CHAT and part.rows > CHATS_MAX:
        raise Invalid("part_too_large", f"a part may have at most {CHATS_MAX} chats")
    if model.trained is not None:
        try:
            check_evaluation(model.trained.spec, part.rows)
        except Invalid:
            why = f"{part.rows} rows of this model are too much work for one part"
            raise Invalid("part_too_large", why) from None


def _check_versions(state: State, model: BatchModel) -> None:
    """Arguments are bytes, so no schema keeps additions out. Older programs cannot decode them,
    and their receipts have this code."""
    has_additions = (active_version(state, "compute") or 1) >= 4
    if model.arithmetic > (2 if has_additions else 1):
        why = f"this chain has no batches with version {model.arithmetic} of the exact pass"
    elif model.answers > (NEWEST_ANSWERS if has_additions else FIRST_ANSWERS):
        why = f"this chain has no batches with version {model.answers} of answers"
    elif model.task is BatchTask.RERANK and model.answers == FIRST_ANSWERS:
        why = "reranking needs version 3 of answers"
    else:
        return
    raise Invalid("arguments_malformed", why)


def _check_model(model: BatchModel) -> None:
    if model.trained is not None:
        check_model(model.trained.spec)
    if model.pretrained is not None:
        check_pretrained(model.pretrained)
    if (model.pretrained is None) == (model.trained is None):
        why = "a batch has either a pretrained or a trained model"
    elif (model.embedding is None) == (model.task is BatchTask.EMBED):
        why = "embeddings need a rule for pooling, and other tasks have none"
    elif model.uses_head and model.answers == FIRST_ANSWERS:
        why = "predictions need a trained model, or version 3 of answers"
    elif model.task is not BatchTask.PREDICT and model.base is None:
        why = "only predictions need no pretrained base"
    elif model.task is BatchTask.RERANK and model.trained is not None:
        why = "reranking needs a pretrained model"
    elif model.pretrained is not None and model.arithmetic < model.worker_arithmetic:
        why = "a pretrained model has version 3 of answers only in version 2 of the exact pass"
    elif model.trained is not None and not is_exact(model.trained.spec):
        why = "a batch needs a model whose outputs have the same bits on every machine"
    else:
        return
    raise Invalid("model_malformed", why)


def _decode(arguments: bytes) -> BatchArguments:
    try:
        part = schema.decode(BatchArguments, arguments)
    except Invalid as fault:
        raise Invalid("arguments_malformed", fault.message) from None
    if part.model.embedding and part.model.embedding.pooling is Pooling.LAST:
        raise Invalid("arguments_malformed", "a part in the released form has no such pooling")
    return part
