"""A benchmark of another version runs from that version's source."""

from pathlib import Path

import pytest

from p2p_aios.errors import Unavailable
from testnet.lab.bench.network.beside import measure_other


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
