"""Reads the files beside an ONNX file that say how rows become its inputs.

Tokenizer, resizing and features work only on the machine of whoever has opened the model.
"""

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import TEXT, Tensor
from compute.export.manifest import FEATURES_FILE
from compute.features.api import read_features
from compute.features.document import FeaturesDocument
from compute.formats.onnx.categories import ColumnPlace, find_categories, list_text_categories
from compute.formats.onnx.document import (
    CELLS_MAX,
    OUTPUTS_MAX,
    GraphDocument,
    GraphInput,
    GraphOutput,
    InputSource,
    ScoreKind,
    number_type,
)
from compute.formats.onnx.importing import ImportedModel, Port
from compute.formats.onnx.preprocessor import read_shades, read_shaping
from compute.images.shaping import ImageShaping
from compute.pretrained.api import PREPROCESSOR, TextCoder, read_settings
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import number_repeats

CONFIG: Final = "config.json"
TOKENIZER: Final = "tokenizer.json"
_TOKENIZER_CONFIG: Final = "tokenizer_config.json"
_SENTENCE_CONFIG: Final = "sentence_bert_config.json"
_NAMES: Final = (
    *(CONFIG, PREPROCESSOR, FEATURES_FILE),
    *(TOKENIZER, _TOKENIZER_CONFIG, _SENTENCE_CONFIG, "special_tokens_map.json"),
)
_TOKEN_INPUTS: Final = {
    "input_ids": InputSource.TOKENS,
    "position_ids": InputSource.TOKENS,
    "attention_mask": InputSource.MASK,
    "token_type_ids": InputSource.MASK,
}
_SEARCHES: Final = frozenset({"NonZero", "NonMaxSuppression", "Compress", "Unique"})
"""The shapes of their outputs depend on values."""
_PIXEL_MASK: Final = "pixel_mask"
_USUAL_CONTEXT: Final = 512


@dataclass(frozen=True, slots=True)
class TextTokens:
    """Turns a text, or a pair of texts, into the inputs of a transformer."""

    coder: TextCoder
    inputs: tuple[GraphInput, ...]
    context: int
    padding: int

    def encode(self, texts: Sequence[str]) -> tuple[list[Tensor], bool]:
        """Also tell whether it was cut. Only a graph with a fixed length gets padding.

        Raises Invalid(`text_malformed`).
        """
        if len(texts) == 2:
            pair = self.coder.encode_pair(texts[0], texts[1], self.context, reads_names=True)
            tokens, types, is_cut = pair.tokens, pair.types, pair.is_cut
        else:
            (tokens,), cut = self.coder.encode_texts(texts, self.context, reads_names=True)
            types, is_cut = [0] * len(tokens), bool(cut)
        rest = max(0, *(own.size - len(tokens) for own in self.inputs))
        values = {
            "input_ids": tokens + [self.padding] * rest,
            "position_ids": [*range(len(tokens) + rest)],
            "attention_mask": [1] * len(tokens) + [0] * rest,
            "token_type_ids": types + [0] * rest,
        }
        return [np.array([values[own.name]], own.sent_dtype) for own in self.inputs], is_cut


@dataclass(frozen=True, slots=True)
class Companions:
    document: GraphDocument
    files: tuple[Path, ...]
    tokens: TextTokens | None
    shaping: ImageShaping | None
    features: FeaturesDocument | None
    """Of a model that AIOS has exported, if they still lie beside it."""
    is_ours: bool
    """Whether AIOS has exported it. It then takes a date as its seconds."""
    operators: frozenset[str]
    categories: dict[ColumnPlace, set[Any]]
    """Empty for an export of AIOS, which takes other spellings, too."""


def read_companions(file: Path, imported: ImportedModel) -> Companions:
    """Describe a model. Raises Invalid: `graph_unsupported`, `pretrained_malformed`."""
    if not 0 < len(imported.inputs) <= CELLS_MAX or not 0 < len(imported.outputs) <= OUTPUTS_MAX:
        why = f"a model needs 1 to {CELLS_MAX:,} inputs, and 1 to {OUTPUTS_MAX} outputs"
        raise Invalid("graph_unsupported", why)
    home = file.absolute().parent
    folders = [home.parent, home] if home.name == "onnx" else [home]
    files = {name: at / name for at in folders for name in _NAMES if os.path.isfile(at / name)}
    inputs, config = tuple(map(_describe_input, imported.inputs)), read_settings(files.get(CONFIG))
    tokens, shaping, shades = None, None, b""
    if TOKENIZER in files and {"input_ids"} <= {own.name for own in inputs} <= {*_TOKEN_INPUTS}:
        inputs = tuple(replace(own, source=_TOKEN_INPUTS[own.name]) for own in inputs)
        tokens = _read_tokens(files, config, inputs)
    elif PREPROCESSOR in files and (pixels := _find_pixels(inputs)):
        inputs = tuple(
            replace(own, source=InputSource.MASK) if own.name == _PIXEL_MASK else pixels
            for own in inputs
        )
        settings = read_settings(files[PREPROCESSOR])
        shaping, shades = read_shaping(settings, pixels), read_shades(settings)
    outputs = [GraphOutput(own.name, number_type(own.dtype), own.shape) for own in imported.outputs]
    classes, logits = _find_classes(imported, config)
    cid, features = imported.metadata.get("features_cid"), None
    categories = {} if cid else find_categories(imported.graph, inputs)
    texts = list_text_categories(categories, inputs)
    operators = frozenset(node.operator for node in imported.graph.nodes)
    # The graphs of AIOS look for the distinct texts of a column, of which a row has one.
    searches = bool(operators & _SEARCHES) and not cid
    document = GraphDocument(inputs, tuple(outputs), classes, logits, shades, texts, searches)
    if cid and FEATURES_FILE in files:
        beside = read_features(files[FEATURES_FILE])
        is_own = format_cid(beside.cid) == cid and len(beside.features) == len(inputs)
        features = beside if is_own else None
    return Companions(
        document=document,
        files=(file, *files.values()),
        tokens=tokens,
        shaping=shaping,
        features=features,
        is_ours=bool(cid),
        operators=operators,
        categories=categories,
    )


def _describe_input(port: Port) -> GraphInput:
    axes = port.shape
    if port.dtype == TEXT:
        axes = (1,) if axes is None else tuple(length or 1 for length in axes)
    elif axes and axes[0] is None:
        axes = (1, *axes[1:])
    return GraphInput(port.name, number_type(port.dtype), axes)


def _find_pixels(inputs: Sequence[GraphInput]) -> GraphInput | None:
    others = [own for own in inputs if own.name != _PIXEL_MASK]
    if len(others) != 1 or len(axes := others[0].axes or ()) != 4 or axes[0] != 1:
        return None
    if axes[3] == 3 and axes[1] != 3:
        return replace(others[0], source=InputSource.PIXELS_LAST)
    if axes[1] in (3, None):
        return replace(others[0], axes=(1, 3, *axes[2:]), source=InputSource.PIXELS)
    return None


def _read_tokens(
    files: dict[str, Path], config: dict[str, Any], inputs: tuple[GraphInput, ...]
) -> TextTokens:
    positions = _count(config.get("max_position_embeddings") or config.get("n_positions"))
    if positions and config.get("model_type") in ("roberta", "xlm-roberta", "camembert", "mpnet"):
        positions -= 2  # Their positions begin after the padding's.
    lengths = [
        positions,
        _count(read_settings(files.get(_TOKENIZER_CONFIG)).get("model_max_length")),
        _count(read_settings(files.get(_SENTENCE_CONFIG)).get("max_seq_length")),
        *(own.size for own in inputs),
    ]
    context = min(filter(None, lengths), default=_USUAL_CONTEXT)
    coder = TextCoder(files, _count(config.get("vocab_size")) or 1 << 31)
    return TextTokens(coder, inputs, context, _count(config.get("pad_token_id")))


def _count(value: object) -> int:
    """0 for what is none. A tokenizer without a limit states one of 10^30."""
    return value if type(value) is int and 0 < value < 1 << 24 else 0


def _find_classes(
    imported: ImportedModel, config: dict[str, Any]
) -> tuple[tuple[str, ...], ScoreKind]:
    names: object = [*imported.classes]
    logits, problem = ScoreKind.SCORES, config.get("problem_type")
    if not names:
        with suppress(ValueError, RecursionError):
            names = json.loads(imported.metadata.get("classes", ""))
    if not names and isinstance(labels := config.get("id2label"), dict) and problem != "regression":
        names = [labels.get(str(place), place) for place in range(len(labels))]
        is_named = any(own.name == "logits" for own in imported.outputs)
        if problem == "multi_label_classification":
            logits = ScoreKind.SEPARATE_LOGITS if is_named else ScoreKind.SCORES
        elif is_named or "Classification" in str(config.get("architectures")):
            logits = ScoreKind.LOGITS
    texts = [*map(str, names)] if isinstance(names, list) else []
    return tuple(number_repeats(texts)), logits
