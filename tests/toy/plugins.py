"""Registers the toy task and the toy format as pip would, also for child processes."""

import os
from contextlib import contextmanager

import pytest

from tests.sources import ROOT

TOYS = """
[aios.tasks]
extremes = tests.toy.extremes_task:TASK

[aios.formats]
letters = tests.toy.letter_format:FORMAT
"""


@contextmanager
def installed(folder, entry_points=TOYS):
    (info := folder / f"{folder.name}-1.dist-info").mkdir(parents=True, exist_ok=True)
    (info / "entry_points.txt").write_text(entry_points)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        patch.setenv("PYTHONPATH", f"{folder}{os.pathsep}{ROOT}", prepend=os.pathsep)
        yield
