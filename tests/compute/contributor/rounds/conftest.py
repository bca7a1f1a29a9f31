from importlib import import_module
from pathlib import Path

import pytest

from compute.contributor.studies import attending
from compute.sdk import study_progress
from compute.studies import kinds
from compute.studies.registry import KINDS, Kind
from tests.compute.contributor.rounds.walkers import open_walkers
from tests.compute.contributor.test_standalone import hurry_errands


@pytest.fixture
def walk(monkeypatch, tmp_path):
    """The module of the kind `walk`, which all sites then offer."""
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    hurry_errands(monkeypatch)
    monkeypatch.setattr(attending, "STALLED_S", 1.0)
    monkeypatch.setattr(study_progress, "ROUND_LINE_S", 0)
    toys = Path(__file__).parents[3] / "studies" / "toy_kinds"
    monkeypatch.setattr(kinds, "__path__", [*kinds.__path__, str(toys)])
    KINDS.append(Kind("walk"))
    module = import_module("compute.studies.kinds.walk.algorithm")
    yield module
    module.HOOKS.clear()
    KINDS.pop()


@pytest.fixture
async def sites(walk, tmp_path):
    async with open_walkers(walk, tmp_path) as walkers:
        yield walkers
