"""What `aios job` and `p2p_aios.jobs` say about a confidential batch is true."""

import re
import shlex
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from compute.sdk.buying.core.state import Buyer
from p2p_aios import jobs
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.lookup import list_open_jobs
from p2p_aios.sdk.sender import Sender
from p2p_aios.system.phases import PhaseProgress
from p2p_aios.types.confidential import PayParts
from tests.jobs.buying import account, check_run, refusal
from tests.jobs.inputs import by_default
from tests.jobs.test_job_commands import histories as histories
from tests.jobs.test_job_commands import lines_with
from tests.jobs.test_job_commands import predicting as predicting_in_public

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model")]


def predicting(name, rows):
    return by_default(predicting_in_public(name, rows))


def stopped_before_paying():
    send = Sender.send_recorded

    async def send_or_stop(sender, action, record):
        if isinstance(action, PayParts):
            raise KeyboardInterrupt
        return await send(sender, action, record)

    return patch.object(Sender, "send_recorded", send_or_stop)


def told(aios, *words):
    status, out, errors = aios.run(*words)
    assert status == 0, errors
    text = " ".join((errors + out).split())
    assert not re.search("audit|everybody can read", text, re.I)
    return text


def test_a_quote_says_who_reads(aios, worker):
    line = (*predicting("quoted", 20), "--quote")
    assert "Everybody can read" in aios.run(*line, "--public")[1]
    text = told(aios, *line)
    assert "anybody can become a worker" in text.lower()
    assert not re.search("Batch:|3 times", text)
    assert text.count("stay here") == 1
    assert "Check: this machine repeats" in text
    assert "Check: none, so false" in told(aios, *line, "--confidential", "--check", "0")
    quote = aios(*line, "--confidential", "--worker", worker.name, "--check", "1/2")
    own = quote["confidential"]
    assert (quote["batch"], own["workers"], own["checked_rows"]) == (None, [worker.name], 10)
    assert quote["readers"]
    assert [*Path().glob("quoted.jsonl*")] == []


def test_two_copies_are_one_batch_in_each_command(net, aios):
    before, line = account(net), (*predicting("twice", 20), "--confidential", "--twice", "--yes")
    with net.working():
        text = told(aios, *line)
        summary = aios(*line)
    id = summary["batch"]
    for words in (f"Batch: {id}", "repeated parts 0", "compared rows 20", "twice.jsonl.job.key"):
        assert words in text
    check_run(net, aios, line[:6], summary, before)
    for command in ("show", "wait"):
        shown = told(aios, "job", command, id)
        assert "paid parts 4 paid by buyer 4 paid copies 2" in shown
        assert "paid rows 20" in shown
    assert "20 rows; confidential, with copies" in lines_with(aios, id, "--closed")[0]
    part = aios("job", "show", id)["totals"]["id"]
    assert "paid by its buyer" in told(aios, "job", "wait", part)
    assert "output_encrypted" in refusal(aios, "job", "output", part)
    assert "--closed" in told(aios, "job", "list")


def test_a_summary_names_a_dispute(net, aios):
    line = (*predicting("disputed", 10), "--confidential", "--twice", "--yes")
    with net.working() as liar, liar.lying():
        summary = aios(*line)
    (dispute,) = summary["disputes"]
    assert aios("job", "show", summary["batch"])["totals"]["fees"] == summary["fees"]
    assert (dispute["worker"], dispute["outcome"]) == (liar.name, "struck")
    assert "disputes part 1 (struck; rows shown: " in told(aios, *line)


def test_an_interrupted_batch_stays_confidential_and_can_be_cancelled(aios):
    line = (*predicting("stopped", 30), "--yes")
    with stopped_before_paying():
        assert "Go on soon, with the same" in refusal(aios, *line)
    assert "confidentiality_differs" in refusal(aios, *line, "--public")
    id = aios(*line, "--confidential", "--quote")["batch"]
    assert "cannot check confidential parts" in told(aios, "job", "cancel", id)
    moved = Path("stopped.csv").rename("moved.csv")
    assert "cannot be settled now" in told(aios, "job", "cancel", "stopped.jsonl")
    moved.rename("stopped.csv")
    assert "finished rows are in" in told(aios, "job", "cancel", "stopped.jsonl", "--timeout", "60")
    assert lines_with(aios, id) == []
    assert aios(*line, "--confidential")["batch"] == id


def test_python_goes_on_and_keeps_its_key_among_the_working_files(net, aios, worker, capsys):
    rows = [f"secret {number}" for number in range(4)]
    options = {"model": "encoder", "part_rows": 2}
    public = options | {"confidential": False}
    with pytest.raises(Invalid, match=r"batch_unconfirmed.*nybody can become a worker"):
        jobs.embed(rows, **options)
    options |= {"workers": worker.name, "max_cost": 50}
    with stopped_before_paying(), pytest.raises(KeyboardInterrupt):
        jobs.embed(rows, **options)
    with pytest.raises(AiosError, match=r"confidentiality_differs.*`confidential=False`"):
        jobs.embed(rows, **public, max_cost=50)
    result, paid = jobs.embed(rows, **options), account(net)
    assert result == jobs.embed(rows, **options) == jobs.embed(rows, **options, local=True)
    assert account(net).nonce == paid.nonce
    printed = capsys.readouterr().err
    assert "Everybody can read" not in printed
    command = shlex.split(re.search("`aios (verify job .*?)`", printed)[1])
    assert Path(command[-1] + ".job.key").stat().st_mode & 0o777 == 0o600
    aios(*command)


@pytest.mark.usefixtures("aios")
def test_python_checks_and_returns_the_rows_of_a_cancelled_job(net):
    call = partial(jobs.embed, ["a cancelled secret"], model="encoder", confidential=True)
    with stopped_before_paying(), pytest.raises(KeyboardInterrupt):
        call(max_cost=50)
    assert call(cancel=True) == call(local=True)
    assert not net.read(list_open_jobs)


def test_a_wait_for_the_node_is_not_called_calculating(aios, monkeypatch):
    shown, waiting = set(), "waiting for the node's limits"
    monkeypatch.setattr(PhaseProgress, "show", lambda _, name, *__: shown.add(name))
    monkeypatch.setattr(
        Buyer, "is_waiting", property(lambda _: not shown & {waiting, "calculating"})
    )
    aios(*predicting("held", 5), "--yes")
    assert waiting in shown
    shown.clear()
    jobs.embed(["held up"], model="encoder", max_cost=50)
    assert waiting in shown
