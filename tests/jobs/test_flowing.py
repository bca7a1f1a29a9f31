"""The output of a batch grows while its parts arrive."""

from pathlib import Path

import pytest
import trio

from compute.batch.api import read_record
from compute.sdk.batches import BatchTerms, open_batch
from compute.sdk.buying.journal import PartJournal
from compute.sdk.buying.output import BatchOutput
from p2p_aios.ledger.compute.parts import part_of
from tests.jobs.buying import account, alice, ask, check_run, refusal
from tests.jobs.inputs import PREDICT

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker", "table_model")]


def test_the_writer_gets_results_before_the_last_part_is_bought(net, aios, monkeypatch):
    def decode_and_look(output, number, blob):
        seen.append((output.journal.parts[-1].is_fetched, Path("flow.csv").exists()))
        return decode(output, number, blob)

    seen, decode, before = [], BatchOutput._decode, account(net)
    monkeypatch.setattr(BatchOutput, "_decode", decode_and_look)
    Path(".flow.csv.0123456789abcdef").write_text("of a killed run")
    summary = aios(*PREDICT, "-o", "flow.csv", "--part-rows", "8", "--yes")
    assert (seen[0], seen[-1], len(seen)) == ((False, False), (True, False), 15)
    assert not [*Path().glob(".flow.csv.*")]
    job = ask(net, lambda client: client.job(read_record("flow.csv").parts[0].job))
    assert part_of(job.specification).in_columns
    check_run(net, aios, PREDICT, summary, before)


def test_an_input_that_vanishes_after_the_quote_loses_nothing(aios, monkeypatch):
    def store_and_remove(*arguments):
        source.unlink(missing_ok=True)
        store(*arguments)

    store, source = PartJournal.store, Path("vanishing.csv")
    source.write_bytes(Path("new.csv").read_bytes())
    monkeypatch.setattr(PartJournal, "store", store_and_remove)
    code, _, told = aios.run(*PREDICT[:3], source.name, *PREDICT[4:], "-o", "kept.csv", "--yes")
    assert (code, "the input has changed" in told) == (0, True)
    aios("verify", "job", "kept.csv", "--input", "new.csv")


@pytest.mark.usefixtures("aios")
def test_a_waiting_writer_takes_no_thread_from_other_batches(net):
    def look(*_):
        taken.append(trio.to_thread.current_default_thread_limiter().borrowed_tokens)

    taken = []
    terms = BatchTerms(confidential=False)
    with open_batch("predict", "new.csv", "model", "threads.csv") as batch:
        ask(net, lambda client: batch.run(client, alice(net), terms, look))
    assert {*taken} == {0}


def test_the_quote_of_other_rows_forgets_no_paid_batch(net, aios):
    Path("few.csv").write_text("".join(Path("new.csv").read_text().splitlines(True)[:9]))
    few, out = (*PREDICT[:3], "few.csv", *PREDICT[4:]), ("-o", "quoted.csv", "--overwrite")
    summary, before = aios(*PREDICT, *out, "--yes"), account(net)
    aios(*few, *out, "--quote")
    assert "max_cost_exceeded" in refusal(aios, *few, *out, "--yes", "--max-cost", "0")
    assert (aios(*PREDICT, *out, "--yes"), account(net).balance) == (summary, before.balance)
    for _ in range(2):
        check_run(net, aios, few, aios(*few, *out, "--yes"), before)
