"""A running contributor trains on its data as it is now."""

import shutil

import numpy as np
import pytest
import trio

from compute.contributor.data import changes, own_rows
from p2p_aios.errors import Invalid
from tests.compute.contributor.test_budget import NOISY, QUARTER, start
from tests.compute.contributor.test_data_origin import read_again
from tests.compute.contributor.test_own_rows import hold, write_clinic
from tests.compute.contributor.test_task_rounds import staged, trainings
from tests.pump.datasets import pump

__all__ = ["trainings"]


async def test_withdrawn_rows_are_not_used_and_the_account_stays(tmp_path, trainings, caplog):
    async with staged(tmp_path) as stage:
        lines = (path := tmp_path / "clinic.csv").read_text().splitlines(keepends=True)
        assert (await stage.seat(protection=NOISY)).commitment
        path.unlink()
        assert (await stage.seat(protection=NOISY)).refusal.code == "not_trained"
        path.write_text("".join(lines[:11]))
        assert (await stage.seat(protection=NOISY)).refusal.code == "not_trained"
        assert "10 rows are too few" in caplog.text
        path.write_text("".join(lines[:-1]))
        assert (await stage.seat(protection=NOISY)).commitment
    before, after = trainings
    np.testing.assert_array_equal(after.data.x, before.data.x[:-1])
    moved = path.rename(tmp_path / "moved.csv")
    assert (await start(moved, tmp_path / "next")).statement.spent == 2 * QUARTER


async def test_a_new_task_notices_an_edit_that_the_clock_has_missed(tmp_path, monkeypatch):
    for module in (changes, own_rows):
        monkeypatch.setattr(module, "stamp_place", lambda _: (1,))
    np.savez(path := tmp_path / "rows.npz", x=np.zeros((40, 2)), y=np.arange(40) % 2)
    rows = await hold(path)
    assert await read_again(rows, is_thorough=True) is rows
    np.savez(path, x=np.ones((40, 2)), y=np.arange(40) % 2)
    assert (await read_again(rows, is_thorough=True)).plain().x.all()


@pytest.mark.slow
async def test_a_dataset_that_is_pumped_again_or_removed(tmp_path):
    path, folder = write_clinic(tmp_path), tmp_path / "clinic"
    await trio.to_thread.run_sync(pump, path, folder)
    rows = await hold(folder)
    assert await read_again(rows, is_thorough=True) is rows
    shutil.rmtree(folder)
    with pytest.raises(Invalid, match="data_unreadable"):
        await read_again(rows)
    path.write_text("".join(path.read_text().splitlines(keepends=True)[:-1]))
    await trio.to_thread.run_sync(pump, path, folder)
    assert (await read_again(rows)).count == rows.count - 1
