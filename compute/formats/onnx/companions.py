"""Reads the files beside an ONNX file that say how rows become its inputs.

Tokenizer, resizing and features work only on the machine of whoever has opened the model.
"""

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import TEXT
from compute.export.manifest import FEATURES_FILE
from compute.features.api import read_features
from compute.features.document import FeaturesDocument
from compute.formats.onnx.categories import (
    Categories,
    ColumnPlace,
    find_categories,
    find_filled,
    list_text_categories,
    map_spellings,
)
from compute.formats.onnx.document import (
    CELLS_MAX,
    OUTPUTS_MAX,
    VERSION,
    GraphDocument,
    GraphInput,
    GraphOutput,
    InputSource,
    ScoreKind,
    number_type,
)
from compute.formats.onnx.importing import ImportedModel, Port
from compute.formats.onnx.preprocessor import read_shades, read_shaping, rename_keys
from compute.formats.onnx.tokens import (
    CONFIG,
    SENTENCE_CONFIG,
    SPECIAL_TOKENS,
    TOKENIZER,
    TOKENIZER_CONFIG,
    TextTokens,
    follow_settings,
    read_first_tokens,
)
from compute.formats.onnx.unread import (
    check_image_files,
    check_text_files,
    describe_text_outputs,
)
from compute.images.shaping import ImageShaping
from compute.pretrained.api import PREPROCESSOR, read_settings
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import number_repeats

NAMES: Final = (
    *(CONFIG, PREPROCESSOR, FEATURES_FILE),
    *(TOKENIZER, TOKENIZER_CONFIG, SENTENCE_CONFIG, SPECIAL_TOKENS),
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
_BY_VOTES: Final = (
    "as in scikit-learn, the votes of a support vector machine decide its class; in a close case, "
    "another class can have the highest score or probability"
)


@dataclass(frozen=True, slots=True)
class Companions:
    document: GraphDocument
    files: tuple[Path, ...]
    is_ours: bool
    """Whether AIOS has exported it. It then takes a date as its seconds."""
    operators: frozenset[str]
    categories: Categories
    """Empty for an export of AIOS, which takes other spellings, too."""
    filled: set[ColumnPlace]
    """The columns of numbers whose gaps the graph deals with."""
    features: FeaturesDocument | None
    """Of a model that AIOS has exported, if they still lie beside it."""
    tokens: TextTokens | None = None
    shaping: ImageShaping | None = None
    version: int = 1
    """Of the format, by whose rules the files and rows are read."""
    notes: tuple[str, ...] = ()
    """Where the results may differ from those of the original model, and why."""
    output_notes: tuple[str, ...] = ()
    """Those of them that do not hold for embeddings and the scores of a reranker."""
    first: "Companions | None" = None
    """The same files by the rules of version 1."""

    @property
    def needed_version(self) -> int:
        """The oldest version of the format that gives the graph the same inputs."""
        if self.first is None:
            return self.version
        texts = [own for (n, _), own in self.categories.items() if self.document.inputs[n].is_text]
        is_alike = all(map_spellings(own, 1) == map_spellings(own, VERSION) for own in texts)
        is_alike &= len(self.document.categories) <= len(self.document.inputs)
        return 1 if is_alike and self.tokens == self.first.tokens else VERSION


def read_companions(file: Path, imported: ImportedModel, is_lenient: bool = False) -> Companions:
    """Describe a model. is_lenient: as in `ModelUse`.

    Raises Invalid: `graph_unsupported`, `pretrained_unsupported`, `pretrained_malformed`.
    """
    if not 0 < len(imported.inputs) <= CELLS_MAX or not 0 < len(imported.outputs) <= OUTPUTS_MAX:
        why = f"a model needs 1 to {CELLS_MAX:,} inputs, and 1 to {OUTPUTS_MAX} outputs"
        raise Invalid("graph_unsupported", why)
    folders, output_notes = list_folders(file), tuple[str, ...]()
    files = {name: path for name in NAMES if (path := find_companion(file, name))}
    first = _read_first(file, files, imported)
    document, tokens, notes = first.document, first.tokens, list[str]()
    texts = list_text_categories(first.categories, document.inputs, VERSION)
    document = replace(document, categories=texts)
    if tokens is not None:
        written = json.loads(files[TOKENIZER].read_bytes())
        tokens = follow_settings(tokens, files, written)
        if not is_lenient:
            check_text_files(partial(find_companion, file), tokens, written)
        output_notes = tuple(describe_text_outputs(folders, [own.name for own in imported.outputs]))
        notes += output_notes
    elif first.shaping is not None:
        settings = rename_keys(read_settings(files[PREPROCESSOR]))
        document = replace(document, shades=read_shades(settings))
        if not is_lenient:
            check_image_files(folders, settings)
    if _decides_by_votes(imported):
        notes.append(_BY_VOTES)
    return replace(
        first,
        document=document,
        tokens=tokens,
        version=VERSION,
        notes=tuple(notes),
        output_notes=output_notes,
        first=first,
    )


def list_folders(file: Path) -> list[Path]:
    """List where the companions of a graph may lie. The last folder wins."""
    home = file.absolute().parent
    return [home.parent, home] if home.name == "onnx" else [home]


def find_companion(file: Path, name: str) -> Path | None:
    """Find one file that belongs to a graph."""
    return next(filter(os.path.isfile, (at / name for at in reversed(list_folders(file)))), None)


def _read_first(file: Path, files: dict[str, Path], imported: ImportedModel) -> Companions:
    inputs, config = tuple(map(_describe_input, imported.inputs)), read_settings(files.get(CONFIG))
    tokens, shaping, shades = None, None, b""
    if TOKENIZER in files and {"input_ids"} <= {own.name for own in inputs} <= {*_TOKEN_INPUTS}:
        inputs = tuple(replace(own, source=_TOKEN_INPUTS[own.name]) for own in inputs)
        tokens = read_first_tokens(files, inputs)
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
    texts = list_text_categories(categories, inputs, 1)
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
        is_ours=bool(cid),
        operators=operators,
        categories=categories,
        filled=find_filled(imported.graph, inputs),
        features=features,
        tokens=tokens,
        shaping=shaping,
    )


def _decides_by_votes(imported: ImportedModel) -> bool:
    """Only the margin between two classes always agrees with the vote."""
    machines = [node for node in imported.graph.nodes if node.operator == "SVMClassifier"]
    if len(machines) != 1:
        return False
    return len(imported.classes) > 2 or bool(np.size(machines[0].attributes.get("prob_a", ())))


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
