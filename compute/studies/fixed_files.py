"""A file among a site's fixed rows. The cell has its hash, so a later change is noticed."""

import hashlib
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from compute.images.decoding import read_image_file
from compute.images.formats import ReaderVersion
from p2p_aios.errors import Invalid, Trait


@dataclass(frozen=True, slots=True)
class FixedFile:
    path: Path
    content: str
    """Its SHA-256 and `/READER`, or the code and message with which it was refused. Embeddings are
    cached by this text, so those of another reader are not used."""

    @classmethod
    def of(cls, path: Path) -> "FixedFile":
        try:
            digest = hashlib.sha256(read_image_file(path)).hexdigest()
        except Invalid as fault:
            return cls(path, f"{fault.code} {fault.message}")
        # Without the extra, a HEIC has just been refused. Other files do not depend on it.
        return cls(path, f"{digest}/{ReaderVersion.WITH_HEIC:d}")

    @classmethod
    def parse(cls, cell: str) -> "FixedFile":
        path, _, content = cell.partition(" ")
        return cls(unspell_path(path), content)

    def __str__(self) -> str:
        return f"{spell_path(self.path)} {self.content}"

    @property
    def reader(self) -> ReaderVersion:
        """The rules at the start of the study, which an upgrade of the site must not change."""
        return ReaderVersion(int(self.content.partition("/")[2] or ReaderVersion.FIRST))

    def read(self) -> bytes:
        """Raises Invalid(`study_rows_lost`), and as `read_image_file` did."""
        code, _, message = self.content.partition(" ")
        if message:
            raise Invalid(code, message)
        with suppress(Invalid):
            data = read_image_file(self.path, self.reader)
            if hashlib.sha256(data).hexdigest() == self.content.partition("/")[0]:
                return data
        why = "an image of the site has changed since the study began"
        raise Invalid("study_rows_lost", why, Trait.GONE)


def spell_path(path: Path | str) -> str:
    """As in a URL, since a name need not be text."""
    return quote(os.fsencode(path))


def unspell_path(text: str) -> Path:
    return Path(os.fsdecode(unquote_to_bytes(text)))
