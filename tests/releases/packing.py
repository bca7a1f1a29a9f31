"""Packs what a release has stored and said, and compares it with what today's program says."""

import lzma
import os
import tarfile
from functools import cache
from io import BytesIO
from pathlib import Path

CHARGED = ("*.committed", "studies/open/*/start")
"""These name a privacy account, also by the temporary path of its data. Its content finds it."""


def pack(folder: Path, archive: Path) -> None:
    """Without anything that tells on which machine, and by whom, the files were made."""

    def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return member

    for spare in folder.rglob("log.spare"):  # random bytes, which a site makes anew
        spare.unlink()
    files = (it for it in folder.rglob("*") if it.is_file() and not any(map(it.match, CHARGED)))
    naming = [file for file in files if os.fsencode(folder) in file.read_bytes()]
    assert not naming, naming
    # The largest window of xz finds the files of a node again in its backup.
    with tarfile.open(archive, "w:xz", preset=9) as packed:
        for path in sorted(folder.iterdir()):
            packed.add(path, path.name, filter=anonymous)


def extract(archive: Path, folder: Path) -> None:
    with tarfile.open(fileobj=BytesIO(_decompressed(archive))) as packed:
        packed.extractall(folder, filter="tar")


@cache
def _decompressed(archive: Path) -> bytes:
    return lzma.decompress(archive.read_bytes())


def missing(old, new, place="", *, are_values_compared=True):
    """The places of the JSON value `old` that `new` lacks, or where it has another value."""
    if isinstance(old, dict) and isinstance(new, dict):
        lacking = [f"{place}/{name}" for name in old if name not in new]
        pairs = {name: (old[name], new[name]) for name in old if name in new}
    elif isinstance(old, list) and isinstance(new, list):
        lacking = [place] if are_values_compared and len(old) != len(new) else []
        pairs = dict(enumerate(zip(old, new, strict=False)))
    else:
        return [place] if are_values_compared and old != new else []
    for name, pair in pairs.items():
        lacking += missing(*pair, f"{place}/{name}", are_values_compared=are_values_compared)
    return lacking
