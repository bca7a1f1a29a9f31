"""`aios job` claims no end of a batch, and no rows, that it has not seen."""

from types import SimpleNamespace

import pytest

from compute.sdk import ordered_batches
from compute.sdk.ordered_batches import OrderedBatch, wait_for_batch
from p2p_aios.cli.job.result import tell_node_job, tell_node_rows
from p2p_aios.errors import Unavailable
from p2p_aios.types.node_jobs import JobProgress, JobResults, NodeJobState, RowRange
from p2p_aios.units import ZERO_HASH


async def test_a_timeout_between_two_parts_is_no_end(monkeypatch, autojump_clock):
    async def find_idle(*_):
        return idle

    async def read_params():
        return SimpleNamespace(block_interval_ms=1000)

    busy, idle = (OrderedBatch(ZERO_HASH, parts, None) for parts in (1, 0))
    client = SimpleNamespace(params=read_params)
    monkeypatch.setattr(ordered_batches, "find_batch", find_idle)
    with pytest.raises(Unavailable, match="job_pending"):
        await wait_for_batch(client, busy, 5, lambda _: None)
    assert autojump_clock.current_time() >= 5
    for batch, timeout_s in ((busy, 20), (idle, 0)):
        assert await wait_for_batch(client, batch, timeout_s, lambda _: None) == idle


def test_missing_rows_are_named_once(capsys):
    notes = "a warning", "2 of 3 rows were not finished, and have the error row_missing: 2-3"
    ended = ZERO_HASH, NodeJobState.CANCELLED, JobProgress(1, 3), 0, None, notes
    tell_node_job(JobResults(*ended, missing_rows=2, missing=(RowRange(2, 3),)), None)
    printed = capsys.readouterr().err
    assert (printed.count("2-3"), printed.count("a warning")) == (1, 1)


def test_a_bad_row_is_no_finished_row(capsys):
    ended = ZERO_HASH, NodeJobState.CANCELLED, JobProgress(1, 3), 0, None, ()
    tell_node_rows(JobResults(*ended, missing_rows=3))
    assert "has no rows" in capsys.readouterr().err
