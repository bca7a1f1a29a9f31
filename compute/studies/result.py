"""What the submitter gets, after the disclosure rules. All sites make the same bytes of it."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field

Figure = str | int | float | None
"""None: hidden, or not defined. A float is finite, and rounded once from an exact number."""


@dataclass(frozen=True, slots=True)
class ResultTable:
    columns: Sequence[str]
    rows: Sequence[Sequence[Figure]]

    def records(self) -> list[dict[str, Figure]]:
        return [dict(zip(self.columns, row, strict=True)) for row in self.rows]

    def before(self, column: str) -> "ResultTable":
        """Leave out this column and all later ones, for a version that did not have them."""
        stop = self.columns.index(column)
        return ResultTable(self.columns[:stop], [row[:stop] for row in self.rows])


@dataclass(frozen=True, slots=True)
class StudyResult:
    tables: Mapping[str, ResultTable]
    """Each becomes NAME.csv."""
    facts: Mapping[str, Figure] = field(default_factory=dict)
    """Single figures. `course` adds `rows` and `rows_incomplete`."""
    warnings: Sequence[str] = ()
    """Whole sentences."""
    documents: Mapping[str, str] = field(default_factory=dict, repr=False)
    """What is not for people to read, such as a model."""

    def joined(self, part: "StudyResult") -> "StudyResult":
        """Add the tables, facts and warnings that a part of the algorithm has found."""
        tables, facts = {**self.tables, **part.tables}, {**self.facts, **part.facts}
        return StudyResult(tables, facts, [*self.warnings, *part.warnings], self.documents)


def in_quotes(name: object) -> str:
    """For a warning. `quoted` would depend on the Unicode tables of each site's Python."""
    return f"'{name}'"


def list_names(names: Iterable[str], most: int = 8) -> str:
    """Sort and quote names for a warning, where `listed` would differ between Pythons too."""
    ordered = sorted(set(names))
    more = f" and {len(ordered) - most} more" if len(ordered) > most else ""
    return ", ".join(map(in_quotes, ordered[:most])) + more


def encode_result(result: StudyResult) -> bytes:
    parts = {name: part for name, part in asdict(result).items() if part or name != "documents"}
    return json.dumps(parts, allow_nan=False, separators=(",", ":")).encode()


def decode_result(data: bytes) -> StudyResult:
    parts = json.loads(data)
    tables = {name: ResultTable(**table) for name, table in parts["tables"].items()}
    return StudyResult(tables, parts["facts"], parts["warnings"], parts.get("documents", {}))
