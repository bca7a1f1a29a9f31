"""What a user has got from studies, batches and a hub with a release, unpacked for a test.

models/       the folder of a study of each kind, an adapted model, and from 0.13.1 on a
              fine-tuning and the model of a training job
keys/         the keys of the studies whose folders have their steps
tables/       the rows of the sites, and further ones
farms/        the images of the sites
bases/        tiny pretrained models
own/          from 0.14.0 on: ONNX models
batches/      outputs of `aios job run --local`, with their records
tools.toml    from 0.13.1 on: what the agent `acting` of the hub may use
home/         $AIOS_HOME: the key of the hub
said.json     what the release was asked, with its answers and receipts
"""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from tests.releases.packing import extract
from tests.releases.trained.stored import DATA, ELSEWHERE, replace_path
from tests.releases.trained.user import working_in

ARCHIVE, SAID = "studied.tar.xz", Path("said.json")
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
ENCODER, DECODER, VISION = BASES = ("bases/encoder", "bases/decoder", "bases/vision")


@contextmanager
def working_with_bases(folder: Path) -> Iterator[None]:
    bases = os.pathsep.join(str(folder / base) for base in (*BASES, "bases/classifier"))
    with working_in(folder), patch.dict(os.environ, AIOS_BASES=bases):
        yield


@contextmanager
def unpacked(release: str, folder: Path) -> Iterator[dict]:
    """What the release has said. Meanwhile, its files are in the working folder."""
    extract(DATA / release / ARCHIVE, folder)
    with working_with_bases(folder):
        for record in Path("batches").glob("*.job.json"):
            replace_path(record, ELSEWHERE, folder.resolve())
        yield json.loads(SAID.read_text())
