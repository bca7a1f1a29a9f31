"""What the `checks` of a kind get, before a study of the user's own files begins.

A real site tells a submitter little about what is wrong in its table. Here both are one person, so
a check may name values and files. It raises Invalid, or tells a note.
"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, Protocol

import pyarrow as pa

from compute.studies.rows import SiteRows
from p2p_aios.progress import ProgressListener


class OwnTable(Protocol):
    @property
    def site(self) -> str: ...

    def read(self) -> pa.Table:
        """All rows, with the types that the reader finds."""

    def read_written(self) -> pa.Table:
        """All rows as they are written, as a study with an ε takes them."""

    def open_rows(self) -> AbstractContextManager[SiteRows]:
        """The cohort, as the site will give it to the algorithm, and with that site's caches."""


@dataclass(frozen=True, slots=True)
class OwnStudy[Settings]:
    settings: Settings
    options: Mapping[str, Any]
    attachment: bytes
    tables: Sequence[OwnTable]
    tell: ProgressListener
    accepted: tuple[str, ...] = ()
    """The names of `--accept`."""
