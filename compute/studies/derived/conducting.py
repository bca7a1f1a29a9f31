"""What derived columns change around an algorithm: the columns that it sees, and its warnings."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from compute.studies.algorithm import StudyFacts
from compute.studies.cohort import Cohort
from compute.studies.derived.expression import DerivedColumn
from compute.studies.derived.lineage import find_lineage, find_sources, may_be_undefined
from compute.studies.regression.terms import ModelTerms, columns_of
from compute.studies.result import ResultTable, StudyResult, in_quotes, list_names
from compute.studies.rows import RowNeeds, match_column
from p2p_aios.tables.names import column_key


def find_checked(derived: Sequence[DerivedColumn], needs: RowNeeds) -> tuple[str, ...]:
    """The sources that a study reads beside its columns, only to compare the sites.

    A threshold would hide that one site has other units, or 999 for a gap.
    """
    if needs.columns is None or needs.privacy:
        return ()
    keys = {*map(column_key, needs.columns)}
    return tuple(own for own in find_sources(derived, needs.columns) if column_key(own) not in keys)


def find_numbered(derived: Sequence[DerivedColumn], needs: RowNeeds) -> tuple[str, ...]:
    """The table's columns whose codes a study can take for numbers."""
    parts = (part for column in derived for part in column.expression.walk())
    numbered = (part.operands[0] for part in parts if part.operator == "as.numeric")
    # Listed levels are numbered by their positions, whatever their codes are.
    named = [*needs.numeric, *(name for own in numbered if not own.levels for name in own.columns)]
    listed = {column_key(column.name) for column in derived if column.expression.levels}
    return find_sources(derived, [name for name in named if column_key(name) not in listed])


def narrow_study(
    study: StudyFacts, derived: Sequence[DerivedColumn], hidden: Collection[str]
) -> StudyFacts:
    """The study as its algorithm sees it. Both share their warnings and facts."""
    kinds = {name: own for name, own in study.kinds.items() if name not in hidden}
    orders = {match_column(own.name, kinds): own.expression.levels for own in derived}
    ordered = {name: levels for name, levels in orders.items() if levels}
    keys = frozenset(column_key(column.name) for column in derived)
    return replace(study, kinds=kinds, level_orders=ordered, derived=keys)


def guard_label(
    study: StudyFacts, derived: Sequence[DerivedColumn], needs: RowNeeds, label: str
) -> list[str]:
    """Warn of the columns that share a source with a model's label. Returns those to leave out."""

    def sources_of(name: str) -> set[str]:
        return {*map(column_key, find_sources(derived, [name]))}

    if not derived:
        return []
    of_label, named = sources_of(label), {*map(column_key, needs.columns or needs.named)}
    ignored = {*map(column_key, (label, *(needs.settled if needs.columns is None else ())))}
    others = (name for name in needs.columns or study.kinds if column_key(name) not in ignored)
    related = [name for name in others if sources_of(name) & of_label]
    left_out = [name for name in related if column_key(name) not in named]
    cause = f"By --derive, the label {in_quotes(label)} comes from the same cells as"
    if left_out:
        study.warnings.append(
            f"{cause} {list_names(left_out)}. Such columns could give it away, so they are no "
            "inputs. To use one, name the inputs with --columns."
        )
    if kept := {*related} - {*left_out}:
        study.warnings.append(
            f"{cause} {list_names(kept)}. As an input, such a column makes the scores too good, "
            "unless it is known before the outcome."
        )
    return left_out


def guard_follow_up(
    study: StudyFacts, derived: Sequence[DerivedColumn], terms: ModelTerms, *outcome: str
) -> None:
    """Warn of a Cox model's terms that are calculated from its time or its event."""
    keys, doubtful = {*map(column_key, outcome)}, []
    for name in columns_of(terms):
        read = (
            own for column in find_lineage(derived, [name]) for own in column.expression.columns
        )
        if not keys.isdisjoint(map(column_key, read)):
            doubtful.append(name)
    if doubtful:
        study.warnings.append(
            f"The time or the event is used to calculate {list_names(doubtful)}. Unless that value "
            "is known when a row's follow-up begins, curves and hazard ratios are wrong. A term "
            "that changes with time needs a row for each period, and --start."
        )


def annotate_result(result: StudyResult, cohort: Cohort, needs: RowNeeds) -> StudyResult:
    """Add the labels, and say what else an incomplete row can mean.

    No site says how many of its rows are undefined: that would count the rows of any condition.
    """
    lineage, warnings = find_lineage(cohort.derived, needs.complete), []
    partial = [column.name for column in lineage if may_be_undefined(column.expression)]
    if partial and result.facts["rows_incomplete"]:
        warnings.append(
            f"The rows left out for missing values include any in which {list_names(partial)} "
            "cannot be calculated, as after a division by zero, or outside the bands or levels."
        )
    rows = [(label.column, label.text) for label in cohort.labels]
    tables = {"labels": ResultTable(("column", "label"), rows)} if rows else {}
    return result.joined(StudyResult(tables, warnings=warnings))
