"""A trained model, and its predictions. It needs no node and no event loop.

    model = load_model("model")
    model.predict(frame)          # a class or a number for each row
    model.predict_proba(frame)    # a probability for each row and class

For the built-in families and for fine-tunings, all results are the same on every machine, to the
bit.
"""

import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any, BinaryIO, Final, NoReturn, TypeVar, cast

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from compute.exact.layout import GraphNodes, NamedShape
from compute.exact.quantize import Float64s, Int32s, quantize
from compute.export.given_rows import as_table as as_table
from compute.export.labels import has_own_type, type_predictions
from compute.export.manifest import (
    BASE_FILE,
    FEATURES_FILE,
    MANIFEST_FILE,
    RECIPE_FILE,
    ModelManifest,
    damaged,
    read_manifest,
    read_part,
)
from compute.export.odd_values import OddValueWarning, describe_odd_values
from compute.export.traits import ExportTraits
from compute.export.weights import WeightsLayout
from compute.fairness.tally import Decisions, decide, positive_of
from compute.features.api import (
    INTEGER,
    TableColumns,
    check_features_fit,
    check_type,
    check_types,
    choose_decision,
    inputs_of,
    naming_cell,
    read_features,
    read_labels,
    read_typed,
    stamp_features,
    transform,
)
from compute.features.cells import read_texts
from compute.features.document import AnswerLabel, ClassLabel, FeaturesDocument, basket_of, image_of
from compute.models.decision import softmax
from compute.models.family import ModelFamily
from compute.models.opening import family_of
from compute.models.permission import allowing
from compute.models.recipe import decode_recipe
from compute.models.registry import FAMILIES, Family, load_part, numbered_family
from p2p_aios.codec.cid import matches
from p2p_aios.errors import Invalid, require
from p2p_aios.tables.names import quoted
from p2p_aios.tables.rows import EMPTY_MESSAGE
from p2p_aios.tables.texts import cell_texts, is_text
from p2p_aios.tables.times import plain_times
from p2p_aios.tables.writer import CsvWriter
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelSpec, check_model, count_parameters

BATCH_CELLS_MAX: Final = 1 << 21
"""Largest number of inputs, or of outputs, in memory at once. It does not change the result."""
CODED_ROWS: Final = 1 << 15
CODED_CELLS_MAX: Final = 1 << 24
"""Each batch has a fixed cost for each column. So a model that needs only one code for a cell takes
CODED_ROWS of a wide table at once, up to so many cells."""
_Recipe = TypeVar("_Recipe")


@dataclass(frozen=True, slots=True)
class AllowedFamily:
    """A `ModelFamily` that keeps what its user has allowed: a model outlives every `allowing`."""

    spec: ModelSpec
    modules: frozenset[str] = frozenset()
    """Import paths of the code that the user allows to run."""
    documents: tuple[bytes, ...] = field(default=(), repr=False)
    """The recipe, if the model has one."""

    @property
    def recipe(self) -> Any:
        """The recipe of a PyTorch module. None for any other model."""
        from compute.models.pytorch.state import ModuleRecipe

        return self.recipe_of(ModuleRecipe)

    def recipe_of(self, kind: type[_Recipe]) -> _Recipe | None:
        """For the code of one family: None for a model of another. Raises as `decode_recipe`."""
        recipe = decode_recipe(self.documents[0]) if self.documents else None
        return recipe if isinstance(recipe, kind) else None

    def traits(self, features: FeaturesDocument) -> ExportTraits:
        return cast(ExportTraits, load_part(self.registered(features).export)(self, features))

    def registered(self, features: FeaturesDocument) -> Family:
        """Raises Invalid as `decode_recipe`."""
        if basket_of(features) is not None:
            return FAMILIES["recommender"]
        if self.documents:
            return numbered_family(decode_recipe(self.documents[0]).FAMILY)
        return FAMILIES["module" if self.spec.module else "dense"]

    @property
    def title(self) -> str:
        with self._opened() as family:
            return family.title

    def tensors(self) -> tuple[NamedShape, ...]:
        with self._opened() as family:
            return family.tensors()

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        with self._opened() as family:
            return family.outputs(parameters, x)

    def add_outputs(self, graph: GraphNodes, parameters: Int32s, x: str) -> str | None:
        with self._opened() as family:
            return family.add_outputs(graph, parameters, x)

    def allowed(self) -> AbstractContextManager[None]:
        return allowing(self.modules, self.documents, bases=None)

    @contextmanager
    def _opened(self) -> Iterator[ModelFamily]:
        with self.allowed():
            yield family_of(self.spec)


@dataclass(frozen=True, slots=True)
class PredictedRows:
    """The answers for some rows."""

    values: npt.NDArray[Any]
    """(rows,): classes as in `TrainedModel.classes`, or numbers in the unit of the label."""
    probabilities: Float64s
    """(rows, classes). A regression has no classes."""
    cut: int = 0
    """Number of texts that were too long for a pretrained model."""


@dataclass(frozen=True, slots=True)
class TrainedModel:
    """`rows` may be the path of a table, a pandas or Polars data frame, a pyarrow table, a dict of
    columns, a list of dicts, or a matrix for numbered columns. Needless columns are ignored.
    A model of images takes a folder, a list of paths, or a table with a column of paths.

    The methods raise Invalid: `rows_unfit`, `column_missing`, `column_ambiguous`, `cell_unfit`,
    for a path as `load_table`, and for an image as `read_image`. Predictions give an
    `OddValueWarning` for each column with values unlike those that the model has learned.
    """

    features: FeaturesDocument = field(repr=False)
    family: AllowedFamily
    parameters: Int32s = field(repr=False)

    @property
    def traits(self) -> ExportTraits:
        """A family that a program has made itself needs only `outputs`."""
        is_ours = isinstance(self.family, AllowedFamily)
        return self.family.traits(self.features) if is_ours else ExportTraits()

    @property
    def classes(self) -> npt.NDArray[Any]:
        """In the order of the probabilities: integers if all are, else texts."""
        label = self.features.label
        names = label.classes if isinstance(label, ClassLabel) else ()
        if all(map(INTEGER.fullmatch, names)):
            return np.array([int(name) for name in names], np.int64)
        return np.array(names, object)

    @property
    def classes_(self) -> npt.NDArray[Any]:
        """`classes`, for scikit-learn."""
        if (names := self.classes.tolist()) != sorted(names):
            why = "scikit-learn's roc_auc and log_loss assume sorted classes, and these are not"
            warnings.warn(f"{why}; reorder the columns of predict_proba for them", stacklevel=2)
        return self._typed(self.classes)

    def _typed(self, values: npt.NDArray[Any]) -> npt.NDArray[Any]:
        if not has_own_type(self.features):
            return values
        typed = type_predictions(self.features, values)
        return np.array(typed.to_numpy(zero_copy_only=False))

    @property
    def threshold(self) -> float | None:
        """From this probability on, it predicts its positive class. None: the likeliest class."""
        positive = positive_of(self.features)
        return None if positive is None else positive.threshold

    def with_decision(
        self, positive: str | int | None = None, threshold: float | None = None
    ) -> "TrainedModel":
        """The same weights with another positive class or threshold. None keeps the model's own.

        Raises Invalid(`decision_malformed`), and as `check_predicts`.
        """
        if positive is None and threshold is None:
            return self
        self.check_predicts()
        features, own = self.features, self.features.decision
        named = (own.positive if own else "") if positive is None else str(positive)
        if not named and len(self.classes):
            raise Invalid("decision_malformed", "name the class of --threshold with --positive")
        rule = require(choose_decision(features.label, named, threshold), "a class is named")
        if threshold is None and own is not None and own.threshold is not None:
            if rule.positive != own.positive:
                why = f"the model's threshold is for {quoted(own.positive)}; give --threshold, too"
                raise Invalid("decision_malformed", why)
            return self
        terms = features.fairness and replace(features.fairness, positive=rule.positive)
        features = stamp_features(replace(features, decision=rule, fairness=terms))
        return replace(self, features=features)

    def predict(self, rows: Any) -> npt.NDArray[Any]:
        """The class of each row, or its number, in the type of the label: (rows,)."""
        return self._typed(np.concatenate([*map(attrgetter("values"), self.predict_batches(rows))]))

    def predict_proba(self, rows: Any) -> Float64s:
        """The probability of each of `classes`: (rows, classes)."""
        return np.concatenate([*map(attrgetter("probabilities"), self.predict_batches(rows))])

    def score(self, rows: Any, y: Any, sample_weight: Any = None) -> float:
        """As in scikit-learn: the accuracy, or R². Rows without a label are left out."""
        label, decided = self.features.label, self.decide_here(rows)
        check_type(self.features, label, given := as_table({"y": y, "decided": decided})["y"])
        cells = read_typed(self.features, label.name, given)
        labels, is_labelled = read_labels(label, cells, self.features.missing)
        labels, decided = labels[is_labelled], decided[is_labelled]
        weights = None if sample_weight is None else np.asarray(sample_weight)[is_labelled]
        mean = partial(np.average, weights=weights)
        if isinstance(label, ClassLabel):
            return float(mean(labels == decided))
        error, spread = mean((labels - decided) ** 2), mean((labels - mean(labels)) ** 2)
        return float(1 - error / spread if spread else not error)

    def fit(self, *_: object, **__: object) -> NoReturn:
        """scikit-learn knows an estimator by this method."""
        raise TypeError("this model is trained already; wrap it in sklearn.frozen.FrozenEstimator")

    def __sklearn_is_fitted__(self) -> bool:
        return True

    def __sklearn_tags__(self) -> Any:
        from sklearn import utils  # Only scikit-learn asks.

        inputs = utils.InputTags(categorical=True, string=True, allow_nan=True)
        tags = partial(utils.Tags, target_tags=utils.TargetTags(required=True), input_tags=inputs)
        if len(self.classes):
            return tags("classifier", classifier_tags=utils.ClassifierTags())
        return tags("regressor", regressor_tags=utils.RegressorTags())

    def predict_batches(
        self,
        rows: Any,
        *,
        on_warning: Callable[[str], None] | None = None,
        places: npt.NDArray[np.intp] | None = None,
    ) -> Iterator[PredictedRows]:
        """Both, for a bounded number of rows at a time. There is at least one batch.

        on_warning: gets the sentences about odd values after the last batch, in place of warnings.
        places: as for `describe_odd_values`.
        """
        self.check_predicts()
        notes: list[str] = []
        for table in self._tables(rows, Path(), notes):
            for outputs, cut in self.output_batches(table):
                yield self.read_outputs(outputs, cut)
            notes += describe_odd_values(self.features, table, self.traits.ignores_tails, places)
        for note in notes:
            if on_warning is None:
                warnings.warn(note, OddValueWarning, stacklevel=3)
            else:
                on_warning(note)

    def _tables(self, rows: Any, folder: Path, notes: list[str]) -> Iterator[pa.Table]:
        """The whole table, or the pixels of a few images at a time."""
        if (feature := image_of(self.features)) is None:
            check_types(self.features, table := as_table(rows, self.features, notes))
            yield table
            return
        from compute.export.image_rows import named_images, table_images  # They load Pillow.

        if (images := named_images(feature, rows)) is None:
            folder = Path(rows).parent if isinstance(rows, str | os.PathLike) else folder
            images = table_images(feature, as_table(rows, self.features), folder)
        for _, pixels, faults in images.parts():
            for fault in faults.values():
                raise fault
            yield pixels
        notes += images.reader.notes

    def decide_here(self, rows: Any, folder: Path = Path()) -> Decisions:
        """As `decide`, but it reads images. folder: where relative paths in a table begin."""
        return np.concatenate([*map(self.decide, self._tables(rows, folder, []))])

    def read_outputs(self, outputs: Int32s, cut: int = 0) -> PredictedRows:
        """What one of `output_batches` means."""
        decided = decide(self.features.label, outputs, positive_of(self.features))
        if isinstance(self.features.label, ClassLabel):
            return PredictedRows(self.classes[decided], softmax(outputs), cut)
        return PredictedRows(decided, np.zeros((len(outputs), 0)), cut)

    def decide(self, rows: Any) -> Decisions:
        """As `predict`, but a class is its place in `classes`, and nothing is warned of.

        Validators call this with the rows of strangers, so no cell is ever taken for a path.
        """
        label, positive = self.features.label, positive_of(self.features)
        return np.concatenate([decide(label, z, positive) for z, _ in self.output_batches(rows)])

    def check_predicts(self) -> None:
        """Raises Invalid(`pretrained_misfit`), and as `check_by_row`."""
        inputs_of(self.features).check_by_row()
        if isinstance(self.features.label, AnswerLabel):
            raise Invalid("pretrained_misfit", "this model chats; use `aios model chat`")

    def output_batches(self, rows: Any) -> Iterator[tuple[Int32s, int]]:
        """As `ModelFamily.outputs`, each batch with the number of texts that were cut."""
        self.check_predicts()
        table, classes, inputs = (
            as_table(rows, self.features),
            self.classes,
            inputs_of(self.features),
        )
        shortcut = self.traits.table_outputs
        width = len(self.features.features) if shortcut else self.features.width
        step = BATCH_CELLS_MAX // width
        if shortcut:
            step = max(step, min(CODED_ROWS, CODED_CELLS_MAX // width))
        step = max(1, min(step, BATCH_CELLS_MAX // max(1, len(classes)), inputs.rows_at_once))
        for start in range(0, max(1, table.num_rows), step):
            if shortcut:
                yield shortcut(self.parameters, table.slice(start, step), start), 0
                continue
            x = transform(self.features, table.slice(start, step), start)
            if len(x):
                yield self.family.outputs(self.parameters, quantize(x)), inputs.count_cut(x)
            else:
                yield np.zeros((0, max(1, len(classes))), np.int32), 0


def load_model(
    folder: str | os.PathLike[str], *, last: bool = False, allow_modules: Iterable[str] = ()
) -> TrainedModel:
    """Open a model folder. Its weights and features must have the CIDs in its manifest.

    last: use the weights of the last round instead of the best ones.
    allow_modules: import paths of PyTorch modules whose code may run. No other module runs.

    Raises Invalid: `unknown_model`, `model_folder_damaged`, `model_folder_too_new`.
    """
    folder = Path(folder)
    manifest = read_manifest(folder)
    features = read_folder_features(folder, manifest)
    cid = manifest.last.cid if last else manifest.best.cid
    family = open_family(folder, manifest, allow_modules)
    traits = family.traits(features)
    layout = WeightsLayout(manifest.tensors, traits.tensor_form)
    parameters = layout.read(folder / manifest.weights_file(last), cid)
    if len(parameters) != count_parameters(manifest.model):
        raise damaged(folder / MANIFEST_FILE, "its tensors are not those of its model")
    if traits.base is not None and (folder / BASE_FILE).is_file():
        from compute.pretrained.api import find_opened

        place = os.fsdecode(read_part(folder / BASE_FILE, DOCUMENT_BYTES_MAX))
        find_opened(traits.base, [place.strip("\r\n")])
    return TrainedModel(features, family, parameters)


def write_predictions(
    model: TrainedModel,
    table: pa.Table,
    out: BinaryIO,
    kept: Sequence[str] = (),
    *,
    escapes_formulas: bool = True,
    on_progress: Callable[[float], None] = lambda _: None,
    kept_from: pa.Table | None = None,
    empty_rows: Sequence[int] = (),
) -> list[str]:
    """CSV with a row for each of `table`: the columns `kept`, `prediction`, and the probabilities.

    If a text is too long for the model, a column `is_cut` tells which.
    kept_from: the same rows, with the columns as they are to be copied.
    empty_rows: as in `LoadedTable`. They get no prediction, and a last column `error` says why.
    Returns notes for the user. Raises Invalid: `column_missing`, `column_ambiguous`, `cell_unfit`.
    """
    model.check_predicts()
    source = table if kept_from is None else kept_from
    columns = [*map(plain_times, TableColumns(source).require(kept))]
    places = np.delete(np.arange(len(table)), list(empty_rows)) if empty_rows else None
    filled = table if places is None else table.take(places)
    start = predicted = cut = 0
    notes: list[str] = []
    with _naming_rows(places):
        is_cut = inputs_of(model.features).find_cut(filled)
        added = {"is_cut": (has_cut := is_cut.any()), "error": empty_rows}
        names = [*kept, *prediction_names(model), *filter(added.get, added)]
        writer = CsvWriter(out, names, escapes_formulas=escapes_formulas)
        for batch in model.predict_batches(filled, on_warning=notes.append, places=places):
            results = prediction_cells(batch)
            if has_cut:
                results.append(pa.array(is_cut[predicted:][: len(batch.values)]))
            if places is not None:
                results = _spread(results, places[predicted:][: len(batch.values)] - start)
            rows = len(results[0])
            cells = map(kept_cells, kept, (column.slice(start, rows) for column in columns))
            writer.write(pa.table([*cells, *results], names))
            start, predicted, cut = start + rows, predicted + len(batch.values), cut + batch.cut
            on_progress(start / max(1, table.num_rows))
    if empty_rows:
        notes.append(f"rows without a result: {len(empty_rows):,}; see the column `error`")
    return [*writer.notes, *inputs_of(model.features).cut_notes(cut), *notes]


@contextmanager
def _naming_rows(places: npt.NDArray[np.intp] | None) -> Iterator[None]:
    """Let an error about a row of a selection tell that row's place in the whole table."""
    try:
        yield
    except Invalid as fault:
        if places is not None and "row" in fault.details:
            fault.details["row"] = int(places[fault.details["row"] - 1]) + 1
        raise


def _spread(results: list[pa.Array], places: npt.NDArray[np.intp]) -> list[pa.Array]:
    """Put results at their places, and add the column with the error of the rows between them."""
    is_filled = np.isin(np.arange(places[-1] + 1), places)
    order = pa.array(np.cumsum(is_filled) - 1, mask=~is_filled)
    errors = pa.array([f"row_empty: {EMPTY_MESSAGE}"] * len(order), pa.string(), mask=is_filled)
    return [*(column.take(order) for column in results), errors]


def prediction_names(model: TrainedModel) -> list[str]:
    return ["prediction", *(f"probability_{value}" for value in model.classes.tolist())]


def prediction_cells(batch: PredictedRows) -> list[pa.Array]:
    """The columns of `prediction_names`, as texts."""
    cells = [[f"{p:.6f}" for p in column] for column in batch.probabilities.T.tolist()]
    return [pa.array(texts, pa.string()) for texts in ([*map(str, batch.values.tolist())], *cells)]


def kept_cells(name: str, column: pa.ChunkedArray) -> pa.Array:
    with naming_cell(name):
        distinct = read_texts(cell_texts(column) if is_text(column.type) else column)
    return pa.array([text or None for text in distinct.texts], pa.string()).take(distinct.indices)


def open_family(
    folder: Path, manifest: ModelManifest, modules: Iterable[str] = ()
) -> AllowedFamily:
    """With the folder's recipe, if it has one. Raises Invalid(`model_folder_damaged`)."""
    path, terms = folder / RECIPE_FILE, manifest.model.recipe
    if terms is None:
        return AllowedFamily(manifest.model, frozenset(modules))
    recipe = read_part(path, DOCUMENT_BYTES_MAX)
    if not matches(terms.document, recipe):
        raise damaged(path, "it was changed after the export")
    return AllowedFamily(manifest.model, frozenset(modules), (recipe,))


def read_folder_features(folder: Path, manifest: ModelManifest) -> FeaturesDocument:
    """The features, if they are those of the manifest. Raises Invalid(`model_folder_damaged`)."""
    try:
        features = read_features(folder / FEATURES_FILE)
        check_model(manifest.model)
        check_features_fit(features, manifest.model)
    except Invalid as fault:
        raise damaged(folder, fault.message) from None
    if features.cid != manifest.features:
        raise damaged(folder / FEATURES_FILE, "it was changed after the export")
    return features
