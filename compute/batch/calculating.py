"""Answers rows, for workers, validators and local runs alike.

No result depends on the other rows, whatever they hold: a validator repeats only a few, and an
honest worker would lose its bond for a difference.
"""

import threading
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from itertools import islice
from math import isqrt
from typing import TYPE_CHECKING, Any, Final, cast

import numpy as np
import pyarrow as pa

from compute.answers.api import Engine, open_blobs, pixel_arguments, require_skill, skills_of
from compute.answers.skills import (
    PIXELS,
    SEED,
    Json,
    ModelSkill,
    canonical,
    is_exact_number,
    malformed,
    parse_object,
    read_number,
    read_text,
)
from compute.batch.parts import RowResult
from compute.exact.quantize import ONE
from compute.export.api import TrainedModel
from compute.features.api import inputs_of, read_pixels
from compute.models.overtime import check_overtime
from compute.models.recipe import ARITHMETIC_LEARNING, require_arithmetic
from p2p_aios.codec.cid import matches
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import ModelQuestion, Skill
from p2p_aios.types.batches import FIRST_ANSWERS, NEWEST_ANSWERS, BatchModel, BatchTask
from p2p_aios.types.model import is_exact
from p2p_aios.types.pretrained import AllowedBases, EmbeddingRule, PretrainedBase

if TYPE_CHECKING:
    from compute.answers.classification import ClassifySkill
    from compute.answers.embedding import EmbedSkill
    from compute.answers.reranking import RerankSkill
    from compute.pretrained.api import Pretrained

LOADED_MAX: Final = 2
"""Models that a process keeps."""
CHATS_TOGETHER: Final = 8
TEXTS_TOGETHER: Final = 256
IMAGES_TOGETHER: Final = 16
ROWS_TOGETHER: Final = 4096
_LEARNING: Final = 3
"""The version of features that belongs to version 3 of `compute`."""
_TURN: Final = threading.Lock()
_Answering = Callable[[Sequence[bytes]], list[RowResult]]


def answer_rows(
    model: BatchModel, blobs: Sequence[bytes], rows: Sequence[bytes], allowed: AllowedBases | None
) -> list[RowResult]:
    """blobs: those of `model.blobs`. allowed: as in `find_base`.

    A bad row gets an error as its result. Raises Invalid only if this machine cannot run the
    model, and Unavailable as `find_base` and `check_overtime`.
    """
    if model.base is not None:
        from compute.pretrained.api import find_base

        # A part of version 1 may reach older programs, which refuse to open newer bases.
        find_base(model.base, allowed).check_version(model.arithmetic)
    with _TURN:
        return _load(model, tuple(blobs))(rows)


@lru_cache(LOADED_MAX)
def _load(model: BatchModel, blobs: tuple[bytes, ...]) -> _Answering:
    if len(blobs) != len(model.blobs) or not all(map(matches, model.blobs, blobs)):
        raise Invalid("blob_mismatch", "these are not the files of the job's model")
    require_arithmetic(arithmetic := model.arithmetic)
    if model.answers > NEWEST_ANSWERS:
        raise Invalid("job_inputs", "this batch needs a newer AIOS; update this one")
    if model.uses_head and model.pretrained and model.answers > FIRST_ANSWERS:
        return partial(_in_slices, _load_head(model, model.pretrained), TEXTS_TOGETHER)
    source: TrainedModel | PretrainedBase | None = model.pretrained
    if model.trained is not None:
        if not is_exact(model.trained.spec):
            raise Invalid("model_inexact", "a batch cannot run a PyTorch module")
        # A part of version 1 may reach older programs, so all refuse the recipes that these do.
        learning = max(_LEARNING, ARITHMETIC_LEARNING[arithmetic])
        source = open_blobs(model.trained.spec, blobs[0], blobs[1], blobs[2:], learning)
    if model.task is BatchTask.PREDICT and isinstance(source, TrainedModel):
        source.check_predicts()
        source.family.outputs(source.parameters, np.zeros((1, source.features.width), np.int32))
        return partial(
            _in_slices, partial(_predict, source), TEXTS_TOGETHER if model.base else ROWS_TOGETHER
        )
    if model.task is BatchTask.EMBED and source and model.embedding:
        from compute.pretrained.api import find_base

        if model.pretrained and (pretrained := find_base(model.pretrained)).takes_images:
            sizes = pretrained.image_architecture
            sizes.check_side(side := isqrt(model.embedding.tokens - 1) * sizes.patch)
            embed = partial(_embed_images, pretrained, arithmetic, side)
            embed([canonical(pixel_arguments(bytes(3 * side * side)))])
            return partial(_in_slices, embed, IMAGES_TOGETHER)
        skill = _find_embedding(source, arithmetic)
        skill.encoder.embed([[0]])
        return partial(_in_slices, partial(_embed, skill, model.embedding), TEXTS_TOGETHER)
    if model.task is BatchTask.CHAT and source:
        chat = require_skill(skills_of(source, model.answers, arithmetic), Skill.CHAT)
        return partial(_chat, chat, Engine(source, arithmetic), model.answers)
    raise Invalid("job_inputs", "the model does not fit the task of the batch")


def _find_embedding(source: TrainedModel | PretrainedBase, arithmetic: int) -> "EmbedSkill":
    """An encoder embeds even if it has a head, because it does so in release 0.13.0."""
    from compute.answers.embedding import EmbedSkill
    from compute.pretrained.api import find_base

    if isinstance(source, PretrainedBase) and not find_base(source).architecture.is_decoder:
        return EmbedSkill(source, arithmetic)
    return cast(EmbedSkill, require_skill(skills_of(source, FIRST_ANSWERS), Skill.EMBED))


def _load_head(model: BatchModel, base: PretrainedBase) -> _Answering:
    """It loads the weights, so that their fault is never taken for that of a row."""
    skills = skills_of(base, model.answers, model.arithmetic)
    if model.task is BatchTask.RERANK:
        reranking = cast("RerankSkill", require_skill(skills, Skill.RERANK))
        reranking.classifier.logits([[0]])
        return partial(_rerank, reranking)
    classifying = cast("ClassifySkill", require_skill(skills, Skill.CLASSIFY))
    classifying.classifier.logits([[0]])
    return partial(_classify, classifying)


def _in_slices(answer: _Answering, step: int, rows: Sequence[bytes]) -> list[RowResult]:
    """A bad row fails alone: its slice is divided until it is found."""
    results: list[RowResult] = []
    for start in range(0, len(rows), step):
        check_overtime()
        own = rows[start : start + step]
        try:
            results += answer(own)
        except Invalid as fault:
            is_alone = len(own) == 1
            results += (
                [RowResult(error=fault.code)]
                if is_alone
                else _in_slices(answer, -(-len(own) // 4), own)
            )
    return results


def _embed(skill: "EmbedSkill", rule: EmbeddingRule, rows: Sequence[bytes]) -> list[RowResult]:
    """Not through an `Engine`, which would spend much of the time on vectors as JSON."""
    texts = [skill.encode(read_text(parse_object(row, "a row"))["text"], rule) for row in rows]
    vectors = skill.vectors([tokens for tokens, _ in texts], rule).astype("<f4")
    pairs = zip(vectors, texts, strict=True)
    return [RowResult(vector.tobytes(), is_cut=is_cut) for vector, (_, is_cut) in pairs]


def _classify(skill: "ClassifySkill", rows: Sequence[bytes]) -> list[RowResult]:
    texts = [skill.encode(**skill.read(parse_object(row, "a row"))) for row in rows]
    probabilities = skill.probabilities_of([tokens for tokens, _ in texts]).astype("<f8")
    pairs = zip(probabilities, texts, strict=True)
    return [RowResult(own.tobytes(), is_cut=is_cut) for own, (_, is_cut) in pairs]


def _rerank(skill: "RerankSkill", rows: Sequence[bytes]) -> list[RowResult]:
    pairs = [skill.encode(**skill.read(parse_object(row, "a row"))) for row in rows]
    scored = zip(skill.scores(pairs).astype("<f4").reshape(-1, 1), pairs, strict=True)
    return [RowResult(score.tobytes(), is_cut=pair.is_cut) for score, pair in scored]


def _embed_images(
    base: "Pretrained", arithmetic: int, side: int, rows: Sequence[bytes]
) -> list[RowResult]:
    from compute.models.vision.family import embed_pixels

    images = [read_pixels(parse_object(row, "a row").get(PIXELS), 3 * side * side) for row in rows]
    if None in images:
        raise malformed("a row needs the pixels of an image")
    pixels = np.frombuffer(b"".join(filter(None, images)), np.uint8).reshape(-1, side, side, 3)
    vectors = (embed_pixels(base, pixels, arithmetic) / ONE).astype("<f4")
    return [RowResult(vector.tobytes()) for vector in vectors]


def _predict(model: TrainedModel, rows: Sequence[bytes]) -> list[RowResult]:
    """Rows share a table only if each would give its columns the same types. A null fits any."""
    records = [parse_object(row, "a row") for row in rows]
    numeric = {name for own in records for name, cell in own.items() if _is_number(cell)}
    alike: dict[tuple[tuple[str, bool], ...], list[int]] = defaultdict(list)
    for number, own in enumerate(records):
        kinds = (name in numeric if c is None else _is_number(c) for name, c in own.items())
        alike[tuple(zip(own, kinds, strict=True))].append(number)
    results: dict[int, RowResult] = {}
    for columns, numbers in alike.items():
        table = _table_of(dict(columns), [records[number] for number in numbers])
        outputs, counts = zip(*model.output_batches(table), strict=True)
        cut = [False] * len(numbers)
        if any(counts):
            inputs = inputs_of(model.features)
            cut = [bool(inputs.count_cut(x[np.newaxis])) for x in inputs.transform(table)]
        for number, z, is_cut in zip(numbers, np.concatenate(outputs), cut, strict=True):
            results[number] = RowResult(z.astype("<i4").tobytes(), is_cut=is_cut)
    return [results[number] for number in range(len(rows))]


def _table_of(are_numbers: dict[str, bool], records: Sequence[Json]) -> pa.Table:
    if not are_numbers:
        raise malformed("a row needs a column")
    try:
        return pa.table(
            {
                name: pa.array([own[name] for own in records], pa.float64())
                if is_number
                else pa.array([_text_of(own[name]) for own in records], pa.string())
                for name, is_number in are_numbers.items()
            }
        )
    except UnicodeError:
        raise malformed("a text is not UTF-8") from None


def _is_number(cell: Any) -> bool:
    return isinstance(cell, float) or is_exact_number(cell)


def _text_of(cell: Any) -> str | None:
    if isinstance(cell, list | dict):
        raise malformed("a cell is a text, a number, a truth value or null")
    return cell if cell is None or isinstance(cell, str) else str(cell).lower()


def _chat(
    skill: ModelSkill, engine: Engine, version: int, rows: Sequence[bytes]
) -> list[RowResult]:
    results: dict[int, RowResult] = {}
    waiting, running = enumerate(rows), set[int]()
    try:
        while len(results) < len(rows):
            check_overtime()
            added = {}
            for number, row in islice(waiting, CHATS_TOGETHER - len(running)):
                try:
                    arguments = parse_object(row, "a row")
                    seed = read_number(arguments, "seed", SEED) or 0
                    added[number] = ModelQuestion(
                        Skill.CHAT, canonical(skill.read(arguments)), seed, version=version
                    )
                except Invalid:  # Which fault comes first depends on how deep Python can parse.
                    results[number] = RowResult(error="question_malformed")
            running |= added.keys()
            for number, step in engine.step(added).items():
                if step.fault is not None:
                    results[number] = RowResult(error=step.fault[0])
                elif step.output is not None:
                    results[number] = RowResult(canonical(step.output))
            running = {number for number in running if number not in results}
    finally:
        engine.step({}, running)
    return [results[number] for number in range(len(rows))]
