"""From the model that a user names to the one of a job, and what its rows cost."""

import json
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from compute.answers.api import skills_of
from compute.answers.skills import FIRST_RULE
from compute.exact import transformer
from compute.exact.parameters import write_parameters
from compute.exact.transformer.architecture import TERMS_MAX
from compute.export.api import TrainedModel, load_model
from compute.export.manifest import is_model_folder, read_manifest
from compute.features.api import encode_features
from compute.features.document import ImageFeature, image_of
from compute.images.formats import ReaderVersion
from compute.models.recipe import arithmetic_in
from compute.pretrained.api import OnStep, embedding_rule, find_base, open_base, quietly
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, require
from p2p_aios.types.answers import EMBEDDED_TOKENS_MAX, Skill
from p2p_aios.types.batches import BatchModel, BatchTask, TrainedWeights
from p2p_aios.types.model import is_exact
from p2p_aios.types.pretrained import EmbeddingRule, Pooling, PretrainedBase
from p2p_aios.types.workload import TRANSFORMER_SPEED, evaluation_work

SKILLS: Final = {BatchTask.EMBED: Skill.EMBED, BatchTask.CHAT: Skill.CHAT}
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

    @property
    def versions(self) -> list[BatchModel]:
        """The model in each version of the exact pass in which it can run, from the oldest."""
        if self.model.trained is not None:
            return [self.model]
        numbers = range(1, transformer.VERSION + 1)
        return [replace(self.model, arithmetic=number) for number in numbers]


def choose_model(
    task: BatchTask,
    name: str | Path,
    on_progress: OnStep = quietly,
    stated: EmbeddingRule | None = None,
) -> ChosenModel:
    """name: a model folder, a folder of transformers, or OWNER/NAME of Hugging Face.

    stated: as in `embedding_rule`.
    Raises Invalid: `pretrained_misfit`, `model_inexact`, and as `load_model` and `embedding_rule`.
    """
    if is_model_folder(str(name)):
        return _choose_trained(task, Path(name), on_progress)
    if task is BatchTask.PREDICT:
        raise Invalid(
            "unknown_model",
            f"{name} is no model folder of AIOS, and `predict` runs no pretrained classifiers, as "
            "those of Hugging Face; `aios study train --base` trains one on a pretrained encoder",
        )
    pretrained = open_base(str(name), on_progress)
    base = pretrained.base
    model = BatchModel(task, base, arithmetic=transformer.VERSION)
    if task is BatchTask.EMBED and pretrained.takes_images:
        shape = pretrained.image_architecture
        rule = EmbeddingRule(Pooling.CLS, (shape.default_side // shape.patch) ** 2 + 1, False)
        image = ImageFeature("image", base, shape.default_side)
        model = replace(model, embedding=rule)
        return ChosenModel(model, (), base, base.title, shape.embedding_width, image)
    sizes = pretrained.architecture
    if task is BatchTask.EMBED:
        model = replace(model, embedding=embedding_rule(pretrained, stated=stated))
        return ChosenModel(model, (), base, base.title, sizes.width)
    if not sizes.is_decoder:
        raise Invalid("pretrained_misfit", "this model is an encoder, and cannot chat")
    pretrained.check_headless()
    pretrained.coder.check_template()
    return ChosenModel(model, (), base, base.title, 0)


def _choose_trained(task: BatchTask, folder: Path, on_progress: OnStep) -> ChosenModel:
    source, rule, width = load_model(folder), None, 0
    spec, base = source.family.spec, source.traits.base
    if not is_exact(spec):
        why = "a PyTorch module gives other bits on other machines; use `aios model predict`"
        raise Invalid("model_inexact", why)
    pretrained = find_base(base, on_progress=on_progress) if base else None
    if task is BatchTask.PREDICT:
        source.check_predicts()
        width = max(1, len(source.classes))
    elif SKILLS[task] not in skills_of(source):
        raise Invalid("pretrained_misfit", f"this model cannot {task.name.lower()}")
    elif task is BatchTask.EMBED:
        rule = read_manifest(folder).embedding or FIRST_RULE
        width = require(pretrained, "only a transformer embeds").architecture.width
    weights, features = write_parameters(source.parameters), encode_features(source.features)
    trained = TrainedWeights(spec, cid_of(weights), cid_of(features))
    model = BatchModel(task, None, trained, rule, arithmetic_in(source.family.documents))
    blobs = (weights, features, *source.family.documents)
    return ChosenModel(
        model, blobs, source, folder.resolve().name, width, image_of(source.features)
    )


def row_work(model: BatchModel, row: bytes) -> int:
    """An estimate for prices and deadlines, in multiplications of a transformer."""
    if (base := model.base) is None:
        spec = require(model.trained, "it has no base").spec
        return TRANSFORMER_SPEED * evaluation_work(spec, 1) + _BYTE_WORK * len(row)
    tokens = 1 + len(row) // _BYTES_PER_TOKEN
    if model.task is BatchTask.CHAT:
        return (tokens + _DECODING_COST * _answer_tokens(json.loads(row))) * base.parameters
    most = model.embedding.tokens if model.embedding else EMBEDDED_TOKENS_MAX
    # About half of a small encoder is its table of words, which is only looked up.
    return min(tokens, most) * base.parameters // 2


def image_work(image: ImageFeature) -> int:
    """`row_work` for an image."""
    return find_base(image.base).image_architecture.work(image.side)


def result_bytes(chosen: ChosenModel, row: bytes) -> int:
    """The room that the result of a row needs in its part. For a chat it is a wide estimate."""
    if chosen.width:
        return 4 * chosen.width + _FRAME_BYTES
    arguments = json.loads(row)
    listed = 0 if arguments.get("logprobs") is None else 1 + int(arguments["logprobs"])
    return _answer_tokens(arguments) * (_TOKEN_BYTES + listed * _LOGPROB_BYTES) + 2 * _FRAME_BYTES


def _answer_tokens(arguments: dict[str, Any]) -> int:
    return min(int(arguments.get("max_tokens") or 256), TERMS_MAX)
