"""Finds how a graph embeds or reranks: by its outputs, the files beside it, and a trial row."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from compute.formats.onnx.companions import find_companion
from compute.formats.onnx.document import GraphEncoder
from compute.formats.onnx.encoders.pooling import find_mask, pool_outputs
from compute.formats.onnx.encoders.trials import OpenedGraph, find_longest, try_row
from compute.formats.onnx.importing.word_head import STATES
from compute.formats.onnx.tokens import CONFIG, MASK, MODULES, TOKENIZER
from compute.pretrained.api import (
    CROSS_ENCODER,
    PREPROCESSOR,
    FindFile,
    class_named_in,
    has_one_output,
    read_modules,
    read_processing,
    read_sentence_settings,
    read_settings,
    scores_by_sigmoid,
)
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import Pooling

_VECTORS: Final = ("sentence_embedding", "text_embeds", "image_embeds")
"""Outputs that are finished embeddings."""
_OF_TOKENS: Final = (STATES, "token_embeddings")
_POOLED: Final = "pooler_output"
"""It is the embedding of CLIP and SigLIP. Other models have it for a task of their training."""
_WITH_WORD_HEAD: Final = ("bert", "distilbert", "modernbert", "roberta", "xlm-roberta")
"""The types whose head `drop_word_head` finds."""
_USUAL_HEADS: Final = 16
_POOLING_WORDS: Final = {
    Pooling.MEAN: "the mean of all tokens",
    Pooling.CLS: "that of the first token",
    Pooling.LAST: "that of the last token",
}
Settings = Mapping[str, Any]


def fills_masks(file: Path) -> bool:
    """Tell whether a graph is a masked language model whose head can be taken off."""
    config = read_settings(find_companion(file, CONFIG))
    is_masked = class_named_in(config).endswith("ForMaskedLM")
    return is_masked and config.get("model_type") in _WITH_WORD_HEAD


def make_encoder[M: OpenedGraph](model: M, file: Path, skill: Skill | None) -> M:
    """Give an opened model its `GraphEncoder`.

    skill: None if any will do. A graph that is no encoder then stays as it is.
    Raises Invalid: `pretrained_misfit`, and as `read_modules` and `try_row`.
    """
    find: FindFile = partial(find_companion, file)
    config = read_settings(find(CONFIG))
    if skill is not None:
        return _choose(model, skill, config, find)
    names = {own.name for own in model.document.outputs}
    try:
        if has_one_output(config):
            return _choose(model, Skill.RERANK, config, find)
        if names & {*_VECTORS, *_OF_TOKENS} and "logits" not in names:
            return _choose(model, Skill.EMBED, config, find)
        if fills_masks(file):
            raise _misfit(Skill.EMBED, "it guesses words; export it for feature-extraction")
    except Invalid as fault:
        if not model.is_plain:
            raise
        note = f"it gives only the outputs of its graph: {fault.message}"
        return model.with_fields(notes=(*model.notes, note))
    return model


def _choose[M: OpenedGraph](model: M, skill: Skill, config: Settings, find: FindFile) -> M:
    beside = model.companions
    _check_inputs(model, skill)
    notes = [note for note in beside.notes if note not in beside.output_notes]
    tokens = 0
    if beside.tokens is not None:
        stated = read_processing(read_sentence_settings(find)) or beside.tokens.context
        stated, heads = min(stated, beside.tokens.context), config.get("num_attention_heads")
        tokens = find_longest(model, stated, heads if type(heads) is int else _USUAL_HEADS)
        if tokens < stated:
            notes.append(f"the limits of a row allow {tokens:,} of the model's {stated:,} tokens")
    feeds, outcome = try_row(model)
    place = _find_output(model, skill, config)
    y, name = outcome.outputs[place][0], model.document.outputs[place].name
    if y.dtype.kind != "f" or not y.size or (skill is Skill.RERANK and y.size > 1):
        raise _misfit(skill, f"its output {listed([name])} has the shape {y.shape}, of {y.dtype}")
    encoder = GraphEncoder(skill, place, y.size, tokens)
    if skill is Skill.RERANK:
        has_sigmoid = scores_by_sigmoid(config, read_settings(find(CROSS_ENCODER)))
        encoder = replace(encoder, has_sigmoid=has_sigmoid)
    elif y.ndim == 3:
        pooling, normalizes = _find_pooling(model, config, find, notes)
        encoder = replace(encoder, width=y.shape[-1], pooling=pooling, normalizes=normalizes)
    elif y.size != max(y.shape, default=1):
        raise _misfit(skill, f"its output {listed([name])} is no vector, but {y.shape}")
    pool_outputs(encoder, [y[0] for y in outcome.outputs], find_mask(model.document, feeds))
    return model.with_encoder(encoder).with_fields(notes=tuple(notes))


def _check_inputs(model: OpenedGraph, skill: Skill) -> None:
    beside, names = model.companions, [own.name for own in model.document.inputs]
    if beside.tokens or (beside.shaping and skill is Skill.EMBED):
        return
    if any(name.startswith("past_key_values") for name in names):
        why = "it takes past_key_values; export it for feature-extraction, without a cache"
    elif {"input_ids", "pixel_values"} <= {*names}:
        why = "it takes a text and an image together; name the file of one of its two towers"
    else:
        why = f"it takes {listed(names)}; for texts, it needs input_ids and a {TOKENIZER} beside it"
        why += f", and for images a {PREPROCESSOR}" if skill is Skill.EMBED else ""
    raise _misfit(skill, why)


def _find_output(model: OpenedGraph, skill: Skill, config: Settings) -> int:
    names = [own.name for own in model.document.outputs]
    wanted = ["logits"]
    if skill is Skill.EMBED:
        if "logits" in names:
            raise _misfit(skill, "it gives the logits of a head; export it for feature-extraction")
        is_tower = str(config.get("model_type")).startswith(("clip", "siglip"))
        wanted = [*_VECTORS, *([_POOLED] if is_tower else ()), *_OF_TOKENS]
    if found := [name for name in wanted if name in names]:
        return names.index(found[0])
    if len(names) > 1:
        raise _misfit(skill, f"it gives {listed(names)}, and none of {listed(wanted)}")
    return 0


def _find_pooling(
    model: OpenedGraph, config: Settings, find: FindFile, notes: list[str]
) -> tuple[Pooling, bool]:
    """The pooling, and whether it normalises. A default is added to the notes."""
    if (tokens := model.companions.tokens) is None:
        notes.append(f"the vector of an image is {_POOLING_WORDS[Pooling.CLS]}, not normalised")
        return Pooling.CLS, False
    is_padded = tokens.padding.length or tokens.padding.multiple > 1
    if is_padded and all(own.name != MASK for own in tokens.inputs):
        raise _misfit(Skill.EMBED, f"it would pool its padding; export it with an {MASK}")
    if listing := find(MODULES):
        return read_modules(listing, find)
    pooling = Pooling.LAST if class_named_in(config).endswith("ForCausalLM") else Pooling.MEAN
    notes.append(
        f"the model has no {MODULES} of sentence-transformers, so a vector is "
        f"{_POOLING_WORDS[pooling]}, not normalised; its makers may pool in another way"
    )
    return pooling, False


def _misfit(skill: Skill, why: str) -> Invalid:
    return Invalid("pretrained_misfit", f"this ONNX model cannot {skill.name.lower()}: {why}")
