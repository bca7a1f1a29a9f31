"""From the model that a user names to the one of a job, and what its rows cost."""

import json
import re
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from compute.answers.api import CALLS_MAX, skills_of
from compute.answers.skills import FIRST_RULE
from compute.batch.cells import features_for_workers
from compute.batch.record import RequestReader
from compute.exact import transformer
from compute.exact.parameters import write_parameters
from compute.exact.transformer.architecture import TERMS_MAX
from compute.export.api import TrainedModel, load_model
from compute.export.manifest import is_model_folder, read_manifest
from compute.features.api import encode_features
from compute.features.document import ImageFeature, image_of
from compute.images.formats import ReaderVersion
from compute.models.recipe import arithmetic_in
from compute.pretrained.api import OnStep, check_use, embedding_rule, find_base, open_base, quietly
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, require
from p2p_aios.types.answers import EMBEDDED_TOKENS_MAX, Skill
from p2p_aios.types.batches import (
    FIRST_ANSWERS,
    NEWEST_ANSWERS,
    BatchModel,
    BatchTask,
    TrainedWeights,
)
from p2p_aios.types.model import is_exact
from p2p_aios.types.pretrained import HUB_PART, EmbeddingRule, Pooling, PretrainedBase
from p2p_aios.types.workload import TRANSFORMER_SPEED, evaluation_work

SKILLS: Final = {
    BatchTask.EMBED: Skill.EMBED,
    BatchTask.PREDICT: Skill.CLASSIFY,
    BatchTask.CHAT: Skill.CHAT,
    BatchTask.RERANK: Skill.RERANK,
}
ROW_WORK_PER_S: Final = 20 * 10**9
"""What one core does of `row_work`, roughly."""
_BYTES_PER_TOKEN: Final = 4
_DECODING_COST: Final = 3
"""A token of an answer takes as long as so many of a prompt."""
_BYTE_WORK: Final = 5_000
"""Parsing a byte of a row takes as long as so many multiplications."""
_TOKEN_BYTES: Final = 64
_LOGPROB_BYTES: Final = 256
_FRAME_BYTES: Final = 80
_CALL_BYTES: Final = 160
"""The frame of a tool call, with the longest name."""
_GRAMMAR_PERCENT: Final = 120
"""The time of a token that follows a schema, against that of a free one."""
_HUB_NAME: Final = re.compile(rf"{HUB_PART}/{HUB_PART}(@.+)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class ChosenModel:
    model: BatchModel
    blobs: tuple[bytes, ...] = field(repr=False)
    """Those of `BatchModel.blobs`."""
    source: TrainedModel | PretrainedBase
    title: str
    width: int
    """Numbers in the result of a row; 0 for chats."""
    image: ImageFeature | None = None
    """How its images are read, if it takes such."""
    reader: ReaderVersion | None = None
    """By which rules. None: the newest that this machine has."""
    classes: tuple[str, ...] = ()
    """Of a pretrained classifier."""
    oldest_arithmetic: int = 1
    """Of a pretrained model: the first version of the exact pass that runs it."""
    request_reader: RequestReader = RequestReader.SECOND

    @property
    def value_bytes(self) -> int:
        """Of the result of a row; 0 for chats."""
        return self.width * (8 if self.classes else 4)

    @property
    def versions(self) -> list[BatchModel]:
        """The model as workers of release 0.13.0 run it, if they can; and as today's do."""
        first = replace(self.model, answers=FIRST_ANSWERS)
        if first.trained is None:
            first = replace(first, arithmetic=self.oldest_arithmetic)
        newest = _in_newest_version(first)
        is_released = first.arithmetic == 1 and not first.uses_head
        return [first, newest] if is_released and first != newest else [newest]


def choose_model(
    task: BatchTask,
    name: str | Path,
    on_progress: OnStep = quietly,
    stated: EmbeddingRule | None = None,
    size_max: int | None = None,
) -> ChosenModel:
    """name: a model folder, a folder of transformers, or OWNER/NAME of Hugging Face.

    stated: as in `embedding_rule`. size_max: as in `open_base`.
    Raises Invalid: `pretrained_misfit`, `model_inexact`, and as `load_model` and `check_use`.
    """
    if is_model_folder(str(name)):
        return _choose_trained(task, Path(name), on_progress)
    is_pretrained = Path(name, "config.json").is_file() or _HUB_NAME.fullmatch(str(name))
    if task is BatchTask.PREDICT and not is_pretrained:
        why = f"{name} is no model folder, and no OWNER/NAME of a classifier on Hugging Face"
        raise Invalid("unknown_model", why)
    check = partial(check_use, skill=SKILLS[task], stated=stated)
    pretrained = open_base(str(name), on_progress, size_max, check=check)
    base, oldest = pretrained.base, pretrained.oldest_arithmetic
    model = _in_newest_version(BatchModel(task, base))
    chosen = ChosenModel(model, (), base, base.title, 0, oldest_arithmetic=oldest)
    if task is BatchTask.CHAT:
        return chosen
    if task is BatchTask.RERANK:
        return replace(chosen, width=1)
    if task is BatchTask.PREDICT:
        classes = pretrained.read_head().classes
        return replace(chosen, width=len(classes), classes=classes)
    if pretrained.takes_images:
        shape = pretrained.image_architecture
        rule = EmbeddingRule(Pooling.CLS, (shape.default_side // shape.patch) ** 2 + 1, False)
        width, image = shape.embedding_width, ImageFeature("image", base, shape.default_side)
    else:
        rule = embedding_rule(pretrained, stated=stated)
        width, image = pretrained.architecture.width, None
    return replace(chosen, model=replace(model, embedding=rule), width=width, image=image)


def _in_newest_version(model: BatchModel) -> BatchModel:
    """A trained model keeps its pass. Other tasks than these gain nothing from newer answers."""
    if model.task is BatchTask.CHAT or model.uses_head:
        model = replace(model, answers=NEWEST_ANSWERS)
    return model if model.trained else replace(model, arithmetic=transformer.VERSION)


def _choose_trained(task: BatchTask, folder: Path, on_progress: OnStep) -> ChosenModel:
    source, rule, width = load_model(folder), None, 0
    spec, base = source.family.spec, source.traits.base
    if not is_exact(spec):
        why = "a PyTorch module gives other bits on other machines; use `aios model predict`"
        raise Invalid("model_inexact", why)
    if task is BatchTask.PREDICT:
        source.check_predicts()
        width = max(1, len(source.classes))
    elif SKILLS[task] not in skills_of(source):
        raise Invalid("pretrained_misfit", f"this model cannot {task.name.lower()}")
    pretrained = find_base(base, on_progress=on_progress) if base else None
    if task is BatchTask.EMBED:
        rule = read_manifest(folder).embedding or FIRST_RULE
        width = require(pretrained, "only a transformer embeds").architecture.width
    weights = write_parameters(source.parameters)
    features = encode_features(features_for_workers(source.features))
    trained = TrainedWeights(spec, cid_of(weights), cid_of(features))
    model = BatchModel(task, None, trained, rule, arithmetic_in(source.family.documents))
    blobs = (weights, features, *source.family.documents)
    return ChosenModel(
        _in_newest_version(model),
        blobs,
        source,
        folder.resolve().name,
        width,
        image_of(source.features),
    )


def row_work(model: BatchModel, row: bytes) -> int:
    """An estimate for prices and deadlines, in multiplications of a transformer."""
    if (base := model.base) is None:
        spec = require(model.trained, "it has no base").spec
        return TRANSFORMER_SPEED * evaluation_work(spec, 1) + _BYTE_WORK * len(row)
    tokens = 1 + len(row) // _BYTES_PER_TOKEN
    if model.task is BatchTask.CHAT:
        arguments = json.loads(row)
        decoding = _DECODING_COST * _answer_tokens(arguments)
        if "schema" in arguments or "tools" in arguments:
            decoding = decoding * _GRAMMAR_PERCENT // 100
        return (tokens + decoding) * base.parameters
    most = model.embedding.tokens if model.embedding else EMBEDDED_TOKENS_MAX
    # About half of a small encoder is its table of words, which is only looked up.
    return min(tokens, most) * base.parameters // 2


def image_work(image: ImageFeature) -> int:
    """`row_work` for an image."""
    return find_base(image.base).image_architecture.work(image.side)


def result_bytes(chosen: ChosenModel, row: bytes) -> int:
    """The room that the result of a row needs in its part. For a chat it is a wide estimate."""
    if chosen.width:
        return chosen.value_bytes + _FRAME_BYTES
    arguments = json.loads(row)
    listed = 0 if arguments.get("logprobs") is None else 1 + int(arguments["logprobs"])
    frames = 2 * _FRAME_BYTES + (CALLS_MAX * _CALL_BYTES if "tools" in arguments else 0)
    return _answer_tokens(arguments) * (_TOKEN_BYTES + listed * _LOGPROB_BYTES) + frames


def _answer_tokens(arguments: dict[str, Any]) -> int:
    return min(int(arguments.get("max_tokens") or 256), TERMS_MAX)
