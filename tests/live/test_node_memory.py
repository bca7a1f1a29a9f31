"""A node that is short of memory executes a block again later."""

import pytest

from p2p_aios.node.chain import local_chain
from p2p_aios.vm.traps import EngineFailed
from tests.live.node_cluster import open_cluster


@pytest.mark.slow
async def test_voters_and_followers_go_on_when_the_memory_is_back(tmp_path, monkeypatch, caplog):
    execute, faults = local_chain.execute_candidate, []

    def execute_or_fail(*arguments):
        if faults:
            raise faults.pop()
        return execute(*arguments)

    monkeypatch.setattr(local_chain, "execute_candidate", execute_or_fail)
    for count in (2, 1):  # A lone validator executes no block of others: only its follower does.
        faults.extend((MemoryError(), EngineFailed("engine_failed", "no memory")))
        (folder := tmp_path / str(count)).mkdir()
        async with open_cluster(folder, count=count) as cluster:
            await cluster.start_validator(0)
            await (cluster.start_validator(1) if count == 2 else cluster.start_observer())
            await cluster.until(lambda: not faults)
            await cluster.until_height(3)
    assert "not executed: MemoryError" in caplog.text
    assert "not executed: EngineFailed" in caplog.text
    assert "problem=execution_postponed" in caplog.text
