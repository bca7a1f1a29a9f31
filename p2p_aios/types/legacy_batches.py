"""Translates between engines and the `BatchModel` of AIOS 0.13. No later engine is added here.

Stored blocks, records and unfinished batches have that form.
"""

from typing import Final

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.batches import (
    FIRST_ANSWERS,
    NEWEST_ANSWERS,
    BatchArguments,
    BatchModel,
    BatchTask,
    TrainedWeights,
)
from p2p_aios.types.engines import EngineId, EnginePart, EngineSpec
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.pretrained import EmbeddingRule, Pooling

_PRETRAINED: Final = "transformers"
_TRAINED: Final = "trained"
_TASKS: Final = {task.name.lower(): task for task in BatchTask}
_NEWEST_ARITHMETIC: Final = 2
_PretrainedSettings = EmbeddingRule | None
_TrainedSettings = tuple[ModelSpec, EmbeddingRule | None]


def spec_of(model: BatchModel) -> EngineSpec:
    """Translate a released model."""
    if model.trained is None:
        format, settings = _PRETRAINED, schema.encode_as(_PretrainedSettings, model.embedding)
    else:
        pair = model.trained.spec, model.embedding
        format, settings = _TRAINED, schema.encode_as(_TrainedSettings, pair)
    engine = EngineId(f"{model.task.name.lower()}/{format}", model.answers, model.arithmetic)
    return EngineSpec(engine, settings, model.blobs, model.base)


def model_of(spec: EngineSpec) -> BatchModel | None:
    """Translate back, in any version. None if the released form cannot say the same."""
    engine = spec.engine
    if (task := task_of(engine)) is None:
        return None
    versions = engine.format_version, engine.task_version
    try:
        if engine.format == _TRAINED and len(spec.blobs) >= 2:
            shape, rule = schema.decode_as(_TrainedSettings, spec.settings)
            model = BatchModel(task, None, TrainedWeights(shape, *spec.blobs[:2]), rule, *versions)
        else:
            rule = schema.decode_as(_PretrainedSettings, spec.settings)
            model = BatchModel(task, spec.base, None, rule, *versions)
    except Invalid:
        return None
    if rule and rule.pooling is Pooling.LAST:
        return None
    return model if spec_of(model) == spec else None


def released_model(spec: EngineSpec) -> BatchModel | None:
    """Translate back what AIOS 0.13.1 can run. None for all else."""
    engine = spec.engine
    has_rules = FIRST_ANSWERS <= engine.task_version <= NEWEST_ANSWERS
    return model_of(spec) if has_rules and engine.format_version <= _NEWEST_ARITHMETIC else None


def task_of(engine: EngineId) -> BatchTask | None:
    """Find the released name of its task."""
    return _TASKS.get(engine.task)


def translate_part(old: BatchArguments) -> EnginePart:
    """Translate released arguments."""
    return EnginePart(spec_of(old.model), old.rows, old.batch, old.part, old.avoided)


def released_part(part: EnginePart) -> BatchArguments | None:
    """Translate back a part that AIOS 0.13.1 can run. None for all others."""
    if part.in_columns or part.envelope or (model := released_model(part.spec)) is None:
        return None
    return BatchArguments(model, part.rows, part.batch, part.part, part.avoided)
