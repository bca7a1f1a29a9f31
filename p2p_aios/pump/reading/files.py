"""Reads a file with one table, through the reader that training uses too (`tables.parts`)."""

import hashlib
import logging
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

import pyarrow as pa

from p2p_aios.errors import Invalid
from p2p_aios.pump.ranges import Bound
from p2p_aios.pump.reading.casting import file_table, fingerprint
from p2p_aios.tables.dataset import DataTable
from p2p_aios.tables.formats import unpacked_name
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.parts import open_parts
from p2p_aios.tables.s3 import local_copy

log = logging.getLogger(__name__)


class FileSource:
    """A file as a `DataSource` with one table."""

    left_out = ()
    definitions = ()

    def __init__(
        self, path: Path, options: TableOptions, readers: int, known: Sequence[DataTable] = ()
    ) -> None:
        """known: the table of a pump that goes on.

        Raises as `open_parts`, and Invalid(`pump_option_unfit`).
        """
        self.readers = readers
        # Other processes may have another working folder.
        self._path = path.absolute()
        self._fingerprint, self._encoding = fingerprint(path), options.encoding
        earlier = [column for table in known for column in table.columns]
        opened = open_parts(path, options, {column.name: column.kind for column in earlier})
        self._parts, self._file = opened.parts, opened.file
        self.dialect, self._has_shared_labels = opened.form, opened.has_shared_labels
        origins = {**opened.origins, **{column.name: column.origin for column in earlier}}
        self.tables = (file_table(unpacked_name(path.name), self._parts.schema, origins),)
        is_typed = self.dialect == "parquet" and options != TableOptions(sheet=options.sheet)
        if is_typed or (self.dialect == "jsonl" and options.names):
            self._file.close()
            raise Invalid(
                "pump_option_unfit",
                "options such as --text are not for Parquet, and --names is not for JSON Lines",
            )
        for note in opened.notes:
            log.warning("%s", note)
        if opened.has_shared_labels:
            log.warning(
                "release 0.13.1 made other chunks of codes with the same label; if such a dataset "
                "has a privacy budget, this one keeps it only under the same path"
            )

    def __getstate__(self) -> object:
        """For other machines. Raises Invalid(`pump_option_unfit`)."""
        if self._file.is_copy:
            raise Invalid(
                "pump_option_unfit",
                "only this machine can read a file that is compressed or not in UTF-8: run the "
                "command without --ray",
            )
        return self.__dict__

    @property
    def state(self) -> str:
        """A pump that began with merged labels or another encoding must read its file again."""
        state = f"{self._fingerprint} in {self._encoding}" if self._encoding else self._fingerprint
        return f"{state} with codes" if self._has_shared_labels else state

    @property
    def is_protected(self) -> bool:
        return fingerprint(self._path) == self._fingerprint

    def keeps_keys(self, _number: int) -> bool:
        return False

    def guess_rows(self, _number: int) -> int:
        return self._parts.rows

    def count_rows(self, _number: int) -> None:
        return None

    def next_bound(self, _number: int, after: Bound | None, rows: int) -> Bound | None:
        end = self._parts.next_bound(_position(after), rows)
        return None if end is None else (str(end),)

    def read(self, _number: int, low: Bound | None, high: Bound | None) -> Iterator[pa.Table]:
        yield self._parts.read(_position(low), _position(high))

    def sample(self, _number: int) -> pa.Table:
        return self._parts.sample()

    def close(self) -> None:
        self._file.close()


class S3Source(FileSource):
    """A local copy of an object. Its state is its content, so a pump can go on with a new copy."""

    is_protected = True

    def __init__(
        self, name: str, options: TableOptions, readers: int, known: Sequence[DataTable]
    ) -> None:
        with ExitStack() as stack:
            path = stack.enter_context(local_copy(name))
            super().__init__(path, options, readers, known)
            stack.callback(super().close)
            with path.open("rb") as file:
                self._fingerprint = hashlib.file_digest(file, "sha256").hexdigest()
            self._opened = stack.pop_all()

    def __getstate__(self) -> object:
        raise Invalid("pump_option_unfit", "a table in S3 is read on one machine: leave out --ray")

    def close(self) -> None:
        self._opened.close()


def _position(bound: Bound | None) -> int | None:
    return int(bound[0]) if bound else None
