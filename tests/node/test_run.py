"""Why a node ends, when several of its tasks fail at once."""

from types import SimpleNamespace

from p2p_aios.errors import Corrupt, Invalid, InvariantBroken, Unavailable
from p2p_aios.node.run import COLLECT_BLOCKS, Spreader, gravest


def test_of_several_faults_the_gravest_is_told() -> None:
    faults = [Unavailable("u", "u"), Invalid("i", "i"), Corrupt("c", "c")]
    broken = InvariantBroken("impossible")
    group = BaseExceptionGroup("many", [*faults, BaseExceptionGroup("deep", [broken])])
    assert gravest(group) is broken
    assert gravest(BaseExceptionGroup("many", faults)) is faults[2]
    assert gravest(BaseExceptionGroup("many", faults[:2])) is faults[1]
    strange = BaseExceptionGroup("many", [KeyError("k")])
    assert gravest(strange) is strange


async def test_a_full_disk_is_a_warning_and_old_blobs_go_later(caplog):
    def collect(height):
        heights.append(height)
        if len(heights) == 1:
            raise Unavailable("storage_failed", "database or disk is full")

    heights, archivist = [], SimpleNamespace(collect=collect)
    blobs = SimpleNamespace(archivist=archivist)
    spreader = Spreader(SimpleNamespace(key=None, storage=None, blobs=blobs))
    for height in (COLLECT_BLOCKS, 2 * COLLECT_BLOCKS):
        block = SimpleNamespace(header=SimpleNamespace(height=height))
        spreader.on_final((SimpleNamespace(block=block),), None)
    spreader._send.close()
    await spreader.run()
    assert heights == [COLLECT_BLOCKS, 2 * COLLECT_BLOCKS]
    assert [(it.levelname, it.exc_info) for it in caplog.records] == [("WARNING", None)]
    assert "disk is full" in caplog.text
