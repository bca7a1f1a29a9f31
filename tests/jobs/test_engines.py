"""A task and a format of another package, from the command through an audit to `verify job`."""

import csv
from pathlib import Path

import pytest

from compute.batch.api import read_record
from compute.contributor import registration
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.lookup import read_job
from tests.jobs.buying import account, check_run, refusal
from tests.jobs.inputs import write_inputs
from tests.jobs.network import job_network
from tests.toy.plugins import installed

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker")]

LATE = "[aios.tasks]\nlate = tests.toy.extremes_task:TASK"


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("engines")
    (root / "tex.letters").write_text("tex")
    with installed(root / "toys"), job_network(root, write_inputs(root)[:1]) as network:
        yield network


def command(task, model):
    return "job", "run", task, "texts.csv", "--text", "text", "--model", model, "--public"


def last_row(out):
    return list(csv.DictReader(Path(out).read_text().splitlines()))[-1]


@pytest.mark.parametrize(
    ("task", "model", "engine", "column"),
    [
        ("extremes", "encoder", "extremes/transformers 1.2", "lowest"),
        ("embed", "tex.letters", "embed/letters 5.1", "embedding"),
        ("extremes", "tex.letters", "extremes/letters 1.1", "highest"),
    ],
)
def test_a_new_engine_is_run_audited_and_verified(net, aios, worker, task, model, engine, column):
    line, out, before = command(task, model), f"{column}.csv", account(net)
    summary = aios(*line, "-o", out, "--yes")
    assert (summary["rows"], summary["bad_rows"], summary["workers"]) == (12, 1, [worker.name])
    assert summary["audited_parts"] == summary["parts"] == 1
    job = net.read(read_job, read_record(out).parts[0].job)
    assert part_of(job.order).spec.engine.title == engine
    assert last_row(out)[column]
    assert aios("verify", "job", out, "--all")["repeated"] == 11
    check_run(net, aios, line, summary, before)


def test_a_changed_result_or_model_is_found(aios):
    aios(*command("extremes", "tex.letters"), "-o", "a.csv", "--yes")
    row = last_row("a.csv")
    assert (float(row["lowest"]), float(row["highest"])) == (1, 2)
    Path("other.letters").write_text("txe")
    assert "not the recorded" in refusal(aios, "verify", "job", "a.csv", "--model", "other.letters")
    Path("other.letters").rename("gone.letters")
    aios(*command("extremes", "gone.letters"), "-o", "gone.csv", "--local")
    Path("gone.letters").unlink()
    assert "is missing; --model" in refusal(aios, "verify", "job", "gone.csv")
    Path("a.csv").write_text(Path("a.csv").read_text().replace("2", "3"))
    status, out, errors = aios.run("verify", "job", "a.csv")
    assert status
    assert "the file differs" in out + errors


def test_a_liar_loses_its_bond(net, aios, worker):
    line, before = command("extremes", "tex.letters"), account(net)
    with net.working() as liar, liar.lying():
        summary = aios(*line, "-o", "b.csv", "--part-rows", "1", "--yes")
        assert (summary["struck"], liar.has_bond) == ([liar.name], False)
    assert worker.has_bond
    check_run(net, aios, line, summary, before)


def test_nothing_is_paid_for_an_engine_that_workers_or_validators_lack(
    net, aios, tmp_path, monkeypatch
):
    async def state_once(agent, client, offer, price_min, state=registration._state_terms):
        """The running worker shares this process, and would soon list the package, too."""
        return offer if offer.engines else await state(agent, client, offer, price_min)

    monkeypatch.setattr(registration, "_state_terms", state_once)
    line, before = (*command("late", "tex.letters"), "-o", "c.csv", "--yes"), account(net)
    with installed(tmp_path / "late", LATE):
        assert "do not list the engine late/letters 1.1" in refusal(aios, *line)
        with net.working():
            assert "too few validators list the engine" in refusal(aios, *line)
        assert aios(*line, "--local")["rows"] == 12
    assert "install its package" in refusal(aios, "verify", "job", "c.csv")
    assert account(net).next_nonce == before.next_nonce
