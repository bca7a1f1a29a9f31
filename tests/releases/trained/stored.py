"""What a user has trained and kept with a release, unpacked for a test.

    models/           a model folder of each kind
    tables/           what they have learned from, and more such tables
    bases/            the tiny pretrained models of the fine-tunings
    stored_nets.py    the PyTorch module
    checkpoint.json   from just before the export of `models/bare`
    cells/            features documents, each with tables of awkward cells
    receipts/         as `aios agent ask --receipt` saves them
    own/              data with privacy accounts
    home/             $AIOS_HOME: these accounts, and the key of the hub
    said/             what the release was asked, with its answers

The questions are stored with the answers, so a later release may be asked more.
"""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.releases.packing import extract
from tests.releases.trained.user import working_in

DATA = Path(__file__).parent.parent / "data"
ARCHIVE = "trained.tar.xz"
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
ELSEWHERE = Path("/where/it/was/trained")
"""Stands for the user's folder in the files that name it."""
ACCOUNTS = Path("home", "privacy", "accounts.json")


@contextmanager
def unpacked(release: str, folder: Path, topic: str) -> Iterator[dict]:
    """What the release has said on this topic. Meanwhile, its files are in the working folder."""
    extract(DATA / release / ARCHIVE, folder)
    with working_in(folder):
        replace_path(ACCOUNTS, ELSEWHERE, folder.resolve())
        yield json.loads(Path("said", f"{topic}.json").read_text())


def replace_path(file: Path, old: Path, new: Path) -> None:
    file.write_bytes(file.read_bytes().replace(os.fsencode(old), os.fsencode(new)))
