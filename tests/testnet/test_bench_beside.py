"""A benchmark of another version runs from that version's source."""

import subprocess
from pathlib import Path

import pytest

from p2p_aios.errors import Unavailable
from testnet.lab.bench import start
from testnet.lab.bench.network.beside import measure_other
from tests.releases.old_program import Program, unpack_release


def write_source(folder: Path, program: str) -> None:
    (folder / "p2p_aios" / "cli").mkdir(parents=True)
    (folder / "p2p_aios" / "__init__.py").touch()
    (folder / "p2p_aios" / "cli" / "main.py").write_text(program)


async def test_its_figures_become_those_of_a_peer(tmp_path: Path) -> None:
    write_source(tmp_path, """import sys; print('{"figures": {"took_s": %s}}' % sys.argv[4])""")
    assert await measure_other(tmp_path, "node", 7) == {"other_took_s": 7}


async def test_its_failure_is_told_in_its_words(tmp_path: Path) -> None:
    write_source(tmp_path, "raise SystemExit('no such benchmark')")
    with pytest.raises(Unavailable, match="no such benchmark"):
        await measure_other(tmp_path, "node", 7)


def run_aios(source: Path, *words: str) -> str:
    return Program(source).run("-m", "p2p_aios.cli.main", *words)


@pytest.mark.slow
def test_the_usual_peer_of_the_start_runs(tmp_path, monkeypatch) -> None:
    clone = unpack_release(start.RELEASE, tmp_path)  # The tests' own copy may have no history.
    subprocess.run(["git", "init", "-q"], cwd=clone, check=True)
    subprocess.run(["git", "add", "."], cwd=clone, check=True)
    tree = subprocess.check_output(["git", "write-tree"], cwd=clone, text=True).strip()
    monkeypatch.setattr(start, "SOURCE", clone)
    monkeypatch.setattr(start, "RELEASE", tree)

    def compare(_works, _timer, other, _report):
        assert "0.15.0" in run_aios(other, "--version")
        return {}, {"took_s": 1.0}

    monkeypatch.setattr(start, "compare_versions", compare)
    assert start.measure() == ({}, {"0.15.0_took_s": 1.0})
