"""Finds how a graph embeds or reranks: by its outputs, the files beside it, and a trial row."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final, cast

from compute.formats.onnx.companions import find_companion
from compute.formats.onnx.document import GraphEncoder
from compute.formats.onnx.encoders.pooling import find_mask, pool_outputs
from compute.formats.onnx.encoders.trials import OpenedGraph, find_longest, try_row
from compute.formats.onnx.importing.word_head import STATES
from compute.formats.onnx.tokens import CONFIG, MASK, MODULES, TOKENIZER
from compute.formats.onnx.unread import read_sentence_length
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
_WITH_CLASS_TOKEN: Final = ("vit", "deit", "dinov2", "dinov2_with_registers", "dinov3_vit")
"""The types of models for images whose first token stands for the whole image."""
Settings = Mapping[str, Any]
FindOriginal = Callable[[], FindFile | None]
"""Finds the files of the model from which a graph was exported. Raises as `HubSnapshot`."""


@dataclass(frozen=True, slots=True)
class EncoderFiles:
    """Where the settings of an encoder come from."""

    graph: Path
    find_original: FindOriginal = lambda: None
    is_lenient: bool = False
    """As in `ModelUse`. A pooling that no file states is then guessed."""

    def find(self, name: str) -> Path | None:
        return find_companion(self.graph, name)


def fills_masks(file: Path) -> bool:
    """Tell whether a graph is a masked language model whose head can be taken off."""
    config = read_settings(find_companion(file, CONFIG))
    is_masked = class_named_in(config).endswith("ForMaskedLM")
    return is_masked and config.get("model_type") in _WITH_WORD_HEAD


def make_encoder[M: OpenedGraph](model: M, files: EncoderFiles, skill: Skill | None) -> M:
    """Give an opened model its `GraphEncoder`.

    skill: None if any will do. A graph that is no encoder then stays as it is.
    Raises Invalid: `pretrained_misfit`, and as `read_modules` and `try_row`.
    """
    config = read_settings(files.find(CONFIG))
    if skill is not None:
        return _choose(model, skill, config, files)
    names = {own.name for own in model.document.outputs}
    try:
        if has_one_output(config):
            return _choose(model, Skill.RERANK, config, files)
        if names & {*_VECTORS, *_OF_TOKENS} and "logits" not in names:
            return _choose(model, Skill.EMBED, config, files)
        if fills_masks(files.graph):
            raise _misfit(Skill.EMBED, "it guesses words; export it for feature-extraction")
    except Invalid as fault:
        if not model.is_plain:
            raise
        note = f"it gives only the outputs of its graph: {fault.message}"
        return model.with_fields(notes=(*model.notes, note))
    return model


def _choose[M: OpenedGraph](model: M, skill: Skill, config: Settings, files: EncoderFiles) -> M:
    beside = model.companions
    _check_inputs(model, skill)
    place = _find_output(model, skill, config)
    name, find = model.document.outputs[place].name, cast(FindFile, files.find)
    if name in _OF_TOKENS and not (files.is_lenient or find(MODULES)):
        find = files.find_original() or find
    notes = [note for note in beside.notes if note not in beside.output_notes]
    tokens = 0
    if beside.tokens is not None:
        stated = read_processing(read_sentence_settings(find)) or beside.tokens.context
        most = (
            beside.tokens.context if files.is_lenient else read_sentence_length(find, beside.tokens)
        )
        stated, heads = min(stated, most), config.get("num_attention_heads")
        tokens = find_longest(model, stated, heads if type(heads) is int else _USUAL_HEADS)
        if tokens < stated:
            notes.append(f"the limits of a row allow {tokens:,} of the model's {stated:,} tokens")
    feeds, outcome = try_row(model)
    y = outcome.outputs[place][0]
    if y.dtype.kind != "f" or not y.size or (skill is Skill.RERANK and y.size > 1):
        raise _misfit(skill, f"its output {listed([name])} has the shape {y.shape}, of {y.dtype}")
    encoder = GraphEncoder(skill, place, y.size, tokens)
    if skill is Skill.RERANK:
        has_sigmoid = scores_by_sigmoid(config, read_settings(find(CROSS_ENCODER)))
        encoder = replace(encoder, has_sigmoid=has_sigmoid)
    elif y.ndim == 3:
        pooling, normalizes = _find_pooling(model, config, find, files.is_lenient)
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
    model: OpenedGraph, config: Settings, find: FindFile, may_guess: bool
) -> tuple[Pooling, bool]:
    """The pooling, and whether it normalises."""
    if (tokens := model.companions.tokens) is None:
        if may_guess or config.get("model_type") in _WITH_CLASS_TOKEN:
            return Pooling.CLS, False
        why = "it gives a vector for each part of an image; export it with one for the whole image"
        raise _misfit(Skill.EMBED, f"{why}, as the output image_embeds")
    is_padded = tokens.padding.length or tokens.padding.multiple > 1
    if is_padded and all(own.name != MASK for own in tokens.inputs):
        raise _misfit(Skill.EMBED, f"it would pool its padding; export it with an {MASK}")
    if listing := find(MODULES):
        return read_modules(listing, find)
    if may_guess:
        is_decoder = class_named_in(config).endswith("ForCausalLM")
        return Pooling.LAST if is_decoder else Pooling.MEAN, False
    raise _misfit(
        Skill.EMBED,
        f"no file says how it pools its tokens; copy {MODULES} and 1_Pooling from the original "
        "model into its folder, or export it with the output sentence_embedding",
    )


def _misfit(skill: Skill, why: str) -> Invalid:
    return Invalid("pretrained_misfit", f"this ONNX model cannot {skill.name.lower()}: {why}")
