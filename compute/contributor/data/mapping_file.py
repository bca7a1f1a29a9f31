"""Reads what an owner says about one table: its columns, its codes, and how its file is written."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from compute.contributor.data.mapping import MappedColumn, TableMapping, code_key
from p2p_aios.codec import schema
from p2p_aios.documents import FileMalformed, FileUnreadable, read_toml
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions

FILE_BYTES_MAX: Final = 4 << 20


@dataclass(slots=True)
class MappingDraft:
    """From files and options. Its methods raise Invalid(`mapping_malformed`)."""

    columns: list[tuple[str, str]] = field(default_factory=list)
    codes: list[tuple[str, str, str]] = field(default_factory=list)
    """The column under either name, the site's code, and the common one."""
    reading: dict[str, Any] = field(default_factory=dict)

    def read(self, path: Path) -> "MappingDraft":
        try:
            file = read_toml(path, FILE_BYTES_MAX)
            if not file or file.keys() - {"columns", "codes", "reading"}:
                raise FileMalformed("its sections are [columns], [codes.COLUMN] and [reading]")
            self.columns += _pairs(file, "columns")
            for name in _section(file, "codes"):
                self.codes += [(name, *pair) for pair in _pairs(file["codes"], name)]
            self.reading |= _section(file, "reading")
            self.options(DEFAULT_OPTIONS)
        except (FileMalformed, FileUnreadable, Invalid) as fault:
            raise Invalid("mapping_malformed", f"{path}: {fault}") from None
        return self

    def options(self, given: TableOptions) -> TableOptions:
        if not self.reading:
            return given
        return schema.from_json(TableOptions, schema.to_json(given) | self.reading)

    def finish(self) -> TableMapping:
        names = _unique((column_key(own), common.strip()) for own, common in self.columns)
        if not all(map(column_key, (*names, *names.values()))):
            raise Invalid("mapping_malformed", "a column needs a name; --leave-out hides one")
        owns = {column_key(common): own for own, common in names.items()}
        codes: dict[str, list[tuple[str, str]]] = {own: [] for own in names}
        for name, code, meaning in self.codes:
            own = owns.get(column_key(name), column_key(name))
            names.setdefault(own, name.strip())
            codes.setdefault(own, []).append((code_key(code), meaning.strip()))
        columns = []
        for own, common in names.items():
            meanings = _unique(codes[own])
            if "" in meanings:
                raise Invalid("mapping_malformed", "an empty cell is missing, and gets no code")
            columns.append(MappedColumn(own, common, tuple(meanings), tuple(meanings.values())))
        return TableMapping(tuple(columns))


def _section(file: dict[str, Any], name: str) -> dict[str, Any]:
    if not isinstance(section := file.get(name, {}), dict):
        raise FileMalformed(f"{quoted(name)} must be a section, such as [columns] or [codes.sex]")
    return section


def _pairs(file: dict[str, Any], name: str) -> Iterable[tuple[str, str]]:
    for own, common in _section(file, name).items():
        if type(common) not in (str, int, float):
            raise FileMalformed(f'{quoted(own)} in {quoted(name)} needs quotes: "1.5" = "mild"')
        yield own, str(common)


def _unique(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    meanings: dict[str, str] = {}
    for key, meaning in sorted(pairs):
        if meanings.setdefault(key, meaning) != meaning:
            raise Invalid("mapping_malformed", f"the mapping gives {quoted(key)} two meanings")
    return meanings
