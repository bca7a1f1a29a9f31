"""A batch of shards on a network: it is checked before the payment, resumes, and verifies."""

from pathlib import Path

import pytest

from tests.jobs.buying import account, check_run, interrupted, refusal
from tests.jobs.inputs import PREDICT

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model")]


def test_shards_are_one_batch(net, aios):
    header, *rows = Path("new.csv").read_text().splitlines(keepends=True)
    Path("shards").mkdir()
    for name, start in ("shards/part-2", 0), ("shards/part-10", 50), ("last-shard", 100):
        Path(f"{name}.csv").write_text(header + "".join(rows[start : start + 50]))
    line = (*PREDICT[:3], "shards", "last-shard.csv", *PREDICT[4:], "-o", "shards/out.csv")
    line += ("--part-rows", "40", "--yes")
    before, odd = account(net), Path("shards/part-11.csv")
    odd.write_text("other,columns\n1,2\n")
    assert str(odd) in refusal(aios, *line)
    assert account(net).next_nonce == before.next_nonce
    odd.unlink()

    with interrupted(lambda part: part.is_fetched):
        refusal(aios, *line)
    odd.write_text(header + rows[0])
    assert "batch_differs" in refusal(aios, *line)
    odd.unlink()
    summary = aios(*line)
    assert aios(*line) == summary
    check_run(net, aios, PREDICT, summary, before)

    assert aios("verify", "job", "shards/out.csv")["verified"]
    swapped = ("--input", "last-shard.csv", "--input", "shards")
    assert "other rows" in str(aios.run("verify", "job", "shards/out.csv", *swapped))
