"""Reads the table of a training, chooses its features and its learner, and prepares its rows."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Int32s, Int64s, quantize
from compute.exact.token_rows import ANSWER, have_flag
from compute.export.manifest import FIRST_TRAINING_VERSION
from compute.features.api import (
    ARRAY_COLUMNS_MIN,
    VALUE_MAX,
    FittedFeatures,
    TableColumns,
    code_table,
    identify,
    input_columns,
    inputs_of,
    marked_type,
    may_number_persons,
    naming_cell,
    read_labels,
    read_values,
    scale_numbers,
    summarize,
)
from compute.features.cells import CellUnfit, value_key
from compute.features.document import (
    ClassLabel,
    ColumnType,
    Feature,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TextFeature,
    VectorFeature,
    outputs_of,
)
from compute.fitting.api import FitOptions, LearnerKind
from compute.fitting.learner import PreparedRows
from compute.fitting.matrices import count_rows_max
from compute.planning.planner import planner_for
from compute.planning.reading import rank_by_name
from compute.planning.split import PERSONS_MIN, find_person, locating, persons_of
from compute.planning.steps import fit_sample
from compute.planning.tables import OnWarning, load_rows, warn_of_reading, warn_of_text
from compute.planning.training_job.held_back import ROWS_MIN, shuffle_rows
from compute.planning.wishes import CHATS, TaskWishes, wrong_wish
from compute.studies.training.doubts import doubt_table, say_repeats
from compute.studies.training.table import CLASSES_MAX
from p2p_aios.errors import Invalid
from p2p_aios.tables.dataset import MANIFEST
from p2p_aios.tables.names import column_key, default_name, listed, quoted
from p2p_aios.tables.reader import LoadedTable, TablePurpose

CODED: Final = (LearnerKind.TREES, LearnerKind.LINEAR)
_BLOCK_ROWS: Final = 1024


@dataclass(frozen=True, slots=True)
class TrainingExamples:
    kind: LearnerKind
    rows: PreparedRows
    notes: tuple[str, ...]
    person: str | None
    doubts: tuple[str, ...]
    """The warnings for the card."""


def prepare_examples(
    source: Any,
    options: FitOptions,
    warn: OnWarning,
    repeats: int | None = None,
    *,
    reads_types: bool = True,
) -> TrainingExamples:
    """Read and prepare the rows. The last two arguments and the errors are as `plan_training`'s."""
    is_legacy = repeats == FIRST_TRAINING_VERSION
    reads_types = reads_types and not is_legacy
    wishes = replace(as_wishes(options), is_legacy=is_legacy, reads_types=reads_types)
    whole, planner = _read_table(source, options, wishes, warn), planner_for(wishes)
    person, doubts = options.person, list[str]()
    if person is None and repeats is None:
        person = _choose_person(whole, options, doubts.append)
    loaded, wishes = _hide_columns(whole, options, person, wishes)
    fitted = fit_sample(loaded, options.label or CHATS, wishes)
    kind = _choose_learner(fitted.document, options)
    if kind in CODED:
        fitted = _keep_coded(fitted, warn)
    features = fitted.document
    if kind is LearnerKind.TREES:  # Outliers do them no harm, and they can split among them.
        features = replace(features, clip=int(VALUE_MAX))
    documents = planner.make_model(features, (), wishes)[1] if options.base else ()
    warn_of_text(features, loaded, warn)
    _check_size(
        len(loaded.table), len(input_columns(features)) if kind in CODED else features.width
    )
    with locating(loaded) as table:
        _check_finite(features, table)
        if kind in CODED:
            x, labels = _code_rows(features, table)
        else:
            x, labels = _fill(features, table, doubts.append)
    if unlabelled := len(table) - len(labels):
        warn(f"{inputs_of(features).unlabelled} are left out: {unlabelled:,}")
    _check_enough(len(labels))
    _check_label(features, table, labels, options)
    doubts += doubt_table(features, table, has_goal=bool(options.goal))
    persons = _number_persons(whole, person, features) if person else None
    has_classes = isinstance(features.label, ClassLabel)
    shuffled = shuffle_rows(x, labels, has_classes, options.seed, doubts.append, persons)
    x, labels = x[shuffled.order], labels[shuffled.order]
    rows = PreparedRows(features, x, labels, shuffled.groups, shuffled.split, documents)
    for text in _describe_reading(fitted):
        warn(text)
    notes = [*_describe(features)]
    if person:
        notes.append(f"person: {quoted(person)} divides the rows, and is left out (--person)")
    return TrainingExamples(kind, rows, tuple(notes), person, tuple(doubts))


def as_wishes(options: FitOptions) -> TaskWishes:
    """Say the same as to a learning task, which checks it. Raises Invalid(`wish_malformed`)."""
    needed = {column_key(name) for name in (options.label, options.text) if name}
    if needed & {*map(column_key, options.ignore)}:
        raise wrong_wish("ignore", "names the column of --label or --text")
    if options.person and column_key(options.person) in needed:
        raise wrong_wish("person", "names the column of --label or --text")
    if options.label and options.text and len(needed) == 1 and not options.base:
        raise wrong_wish("text", "names the label; name the column to read")
    kinds = dict.fromkeys(options.ignore, "ignore")
    if options.text:
        kinds[options.text] = "text"
    return TaskWishes(
        goal=options.goal,
        hidden=options.hidden,
        rate=None if options.rate is None else float(options.rate),
        batch=options.batch,
        epochs=options.epochs,
        kinds={} if options.base else kinds,
        missing=options.reading.missing,
        base=options.base,
        text=options.text if options.base else None,
        max_tokens=options.max_tokens,
        lora_layers=options.lora_layers,
        lora_rank=options.lora_rank,
    )


def _read_table(
    source: Any, options: FitOptions, wishes: TaskWishes, warn: OnWarning
) -> LoadedTable:
    label = options.label or CHATS
    form = planner_for(wishes).table_form(label, wishes, None)
    if not (form or options.label):
        raise wrong_wish("label", "must name the column that the model predicts")
    if isinstance(source, Path) and source.is_dir() and not (source / MANIFEST).exists():
        raise Invalid(
            "dataset_missing",
            f"{source} is a folder, but no complete dataset of `aios pump in`; a training reads "
            "one table, so join its shards into one file",
        )
    texts = frozenset(form.texts if form else ())
    purpose = TablePurpose(
        texts=texts, label=label, keeps_apart=not wishes.is_legacy, reads_types=wishes.reads_types
    )
    loaded = load_rows(source, options.reading, purpose=purpose)
    ignored = loaded.find(*options.ignore)
    if options.base:  # They must not become a part of a chat, but one may name the persons.
        person = column_key(options.person or "")
        dropped = {n for n in ignored if column_key(n) != person and not may_number_persons(n)}
        loaded = replace(loaded, table=loaded.table.drop_columns([*dropped]))
    if form:
        loaded = form.gather(loaded, False)
    warn_of_reading(loaded, warn)
    loaded.find(label)
    _check_enough(len(loaded.table))
    names = loaded.table.column_names
    places = sorted(range(len(names)), key=lambda place: rank_by_name(names[place]))
    return replace(loaded, table=loaded.table.select(places))


def _choose_person(loaded: LoadedTable, options: FitOptions, warn: OnWarning) -> str | None:
    """Choose an identifier that repeats, if it has enough values to divide the rows by it."""
    table, (label,) = loaded.table, loaded.find(options.label or CHATS)
    used = [label, options.text or ""]
    if options.base and options.label and not options.text:  # Any other column may be the text.
        used += (name for name in table.column_names if not may_number_persons(name))
    if table[label].null_count:
        table = table.filter(table[label].is_valid())
    if (repeated := find_person(table, used)) is None:
        return None
    name, persons = repeated
    warn(say_repeats(name, is_kept_together=persons >= PERSONS_MIN))
    return name if persons >= PERSONS_MIN else None


def _hide_columns(
    loaded: LoadedTable, options: FitOptions, person: str | None, wishes: TaskWishes
) -> tuple[LoadedTable, TaskWishes]:
    """Drop the person. A base takes no `kinds`, so what it ignores is dropped too."""
    hidden = {*map(column_key, options.ignore if options.base else ())}
    if person:
        hidden.update(map(column_key, loaded.find(person)))
    names = enumerate(loaded.table.column_names)
    table = loaded.table.select([place for place, name in names if column_key(name) not in hidden])
    kinds = {name: kind for name, kind in wishes.kinds.items() if column_key(name) not in hidden}
    return replace(loaded, table=table), replace(wishes, kinds=kinds)


def _number_persons(loaded: LoadedTable, person: str, features: FeaturesDocument) -> Int64s:
    """Number the person of each row that has a label."""
    if isinstance(features.label, ClassLabel | NumberLabel):
        (cells,) = TableColumns(loaded.table, features).require([features.label.name])
        is_labelled = read_labels(features.label, cells, features.missing)[1]
    else:
        is_labelled = have_flag(inputs_of(features).transform(loaded.table), ANSWER)
    return persons_of([loaded], person)[0][is_labelled]


def _choose_learner(features: FeaturesDocument, options: FitOptions) -> LearnerKind:
    """Trees are best for most tables. Words, pixels and many classes need an MLP."""
    if model := options.implied_model:
        return LearnerKind[model.upper()]
    columns = features.features
    scalings = [(own.center, own.scale) for own in columns if isinstance(own, NumberFeature)]
    is_array = len(scalings) == len(columns) >= ARRAY_COLUMNS_MIN and len({*scalings}) == 1
    is_uncoded = all(isinstance(own, TextFeature | VectorFeature) for own in columns)
    needs_mlp = is_array or is_uncoded or outputs_of(features)[0] > CLASSES_MAX
    return LearnerKind.MLP if needs_mlp else LearnerKind.TREES


def _keep_coded(fitted: FittedFeatures, warn: OnWarning) -> FittedFeatures:
    """Trees and linear models take only numbers, dates and categories."""
    document, kept = fitted.document, list[Feature]()
    if (classes := outputs_of(document)[0]) > CLASSES_MAX:
        raise wrong_wish("model", f"must be mlp for {classes} classes; others take {CLASSES_MAX}")
    for feature in document.features:
        if isinstance(feature, VectorFeature):
            kept += (NumberFeature(default_name(n), "0", "1", False) for n in range(feature.size))
        elif isinstance(feature, TextFeature):
            warn(f"{quoted(feature.name)} is free text, and is left out; --text learns from it")
        else:
            kept.append(feature)
    if not kept:
        raise wrong_wish("model", "must be mlp for a table that has only free text")
    return replace(fitted, document=replace(document, features=tuple(kept)))


def _code_rows(features: FeaturesDocument, table: pa.Table) -> tuple[Int32s, Int64s]:
    label = features.label
    (column,) = TableColumns(table, features).require([label.name])
    labels, is_labelled = read_labels(label, column, features.missing)
    if isinstance(label, NumberLabel):
        labels = quantize(scale_numbers(labels, label, VALUE_MAX))
    return code_table(features, table).T[is_labelled], labels[is_labelled].astype(np.int64)


def _fill(features: FeaturesDocument, table: pa.Table, warn: OnWarning) -> tuple[Int32s, Int64s]:
    inputs = inputs_of(features)
    rows = inputs.labelled(table)
    for text in inputs.describe_cut(rows.x):
        warn(f"{text} (--max-tokens)")
    x = rows.x.view(np.int32)  # The matrix is large, so it is converted in place.
    for start in range(0, len(x), _BLOCK_ROWS):
        x[start : start + _BLOCK_ROWS] = quantize(rows.x[start : start + _BLOCK_ROWS])
    labels = quantize(rows.y) if isinstance(features.label, NumberLabel) else rows.y
    return x, labels.astype(np.int64)


def _check_enough(rows: int) -> None:
    if rows < ROWS_MIN:
        raise Invalid("too_few_rows", f"a training needs {ROWS_MIN} labelled rows, not {rows}")


def _check_size(rows: int, width: int) -> None:
    if rows > (most := count_rows_max(width)):
        why = f"with {width:,} inputs, a training takes at most {most:,} rows, not {rows:,}"
        raise Invalid("too_many_rows", why)


def _check_finite(features: FeaturesDocument, table: pa.Table) -> None:
    columns, missing = TableColumns(table, features), {*map(value_key, features.missing)}
    for use in (features.label, *features.features):
        if not isinstance(use, NumberLabel | NumberFeature):
            continue
        (cells,) = columns.require([use.name])
        with naming_cell(use.name):
            if (is_infinite := np.isinf(read_values(use, cells, missing))).any():
                why = "this number is infinite; correct it, or leave the cell empty"
                raise CellUnfit(int(is_infinite.argmax()), why)


def _check_label(
    features: FeaturesDocument, table: pa.Table, labels: Int64s, options: FitOptions
) -> None:
    label, name = features.label, quoted(features.label.name)
    if isinstance(label, ClassLabel) and 2 * len(label.classes) > len(labels):
        counts = f"{len(label.classes):,} classes in {len(labels):,} rows"
        raise Invalid("label_unfit", f"the label {name} has {counts}, like an identifier")
    is_duration = marked_type(features, label.name) == ColumnType.DURATION
    if isinstance(label, NumberLabel) and not (options.goal or is_duration):
        cells = pa.table(TableColumns(table, features).require([label.name]), [label.name])
        if identifier := identify(summarize(cells).columns[0]):
            advice = "if it is an amount, say --goal regression"
            raise Invalid("label_unfit", f"the label {name} looks like {identifier.why}; {advice}")


def _describe(document: FeaturesDocument) -> Iterator[str]:
    if isinstance(document.label, ClassLabel | NumberLabel):
        goal, values = inputs_of(document).describe_label()
        yield f"goal: {goal} of {quoted(document.label.name)}: {values} (--goal)"
        yield f"columns: {listed([feature.name for feature in document.features])}"


def _describe_reading(fitted: FittedFeatures) -> Iterator[str]:
    """Say how columns are read. A job has no --kind, and `_choose_person` tells of repeats."""
    yield from (note.removesuffix(" (--kind)") for note in fitted.notes)
    for why in dict.fromkeys(fitted.left_out.values()):
        names = [name for name, reason in fitted.left_out.items() if reason == why]
        yield f"left out: {listed(names)}: {why.partition('; it repeats')[0]}"
