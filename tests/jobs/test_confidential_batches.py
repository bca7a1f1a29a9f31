"""Confidential batches with honest workers: results, prices, keys, and who gets to read what."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from compute.batch.api import ReadingOptions, identify_batch, read_key, read_record
from compute.contributor import site
from compute.contributor.api import BatchConsent
from compute.sdk.batches import BatchTerms, Confidentiality, open_batch
from compute.sdk.buying import offers
from compute.sdk.buying.core import confidential
from compute.sdk.buying.core.book import OrderBook
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk.transport import Transport
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.pretrained import AllowedBases, PretrainedBase
from p2p_aios.units import ZERO_HASH
from tests.compute.pretrained.tiny import BERT, LLAMA, write_pretrained
from tests.jobs.buying import account, alice, patch_buyer
from tests.jobs.confidential import TABLE, Purchase, killed, terms_for

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "table_model")]
TEXTS = ("embed", "texts.csv", "encoder")


@pytest.fixture(scope="module")
def second(net):
    with net.working() as started:
        yield started


@pytest.mark.parametrize(
    ("job", "text", "out"),
    [
        (TABLE, "", "a.csv"),
        (TEXTS, "text", "a.parquet"),
        (("chat", "prompts.jsonl", "decoder"), "", "a.jsonl"),
        (("chat", "acting.jsonl", "qwen"), "", "acted.jsonl"),
        (("predict", "texts.csv", "classifier"), "", "classes.csv"),
        (("rerank", "pairs.csv", "reranker"), "passage", "scores.parquet"),
    ],
)
def test_each_task_gives_the_bytes_of_a_local_run(net, aios, worker, job, text, out):
    purchase, terms = Purchase(net, out, job, ReadingOptions(text)), terms_for(worker, part_rows=99)
    quote, summary = purchase.quote(terms), purchase.finish(terms)
    assert quote.confidential.group_rows == (64 if job is TABLE else 1)
    assert (
        ("up to 64 rows" in quote.readers[1]) == ("weights" in quote.readers[1]) == (job is TABLE)
    )
    assert summary.checked_rows == quote.confidential.checked_rows == (2 if job is TABLE else 1)
    assert (summary.paid, summary.workers) == (quote.payment, (worker.key.address,))
    assert [job.code for job in purchase.jobs] == [None] * summary.parts
    aios("verify", "job", out, "--all")


def test_the_buyer_repeats_its_share_of_a_job_whose_parts_have_one_row(net):
    Path("twenty.csv").write_text("".join(Path("new.csv").read_text().splitlines(True)[:21]))
    purchase = Purchase(net, "single.csv", ("predict", "twenty.csv", "model"))
    terms = terms_for(part_rows=1, check=0.1)
    quote, summary = purchase.quote(terms), purchase.finish(terms)
    assert (summary.parts, summary.checked_rows, quote.confidential.checked_rows) == (20, 2, 2)


def test_a_worker_names_its_draft_model_and_gives_the_same_bytes(net):
    small = write_pretrained(Path("small").absolute(), LLAMA | {"num_hidden_layers": 1})
    consent = BatchConsent(net.plan.allowed_batches, draft=str(small))
    with (
        patch.object(site, "ProgressEvent", wraps=site.ProgressEvent) as events,
        net.working(batches=consent) as drafting,
    ):
        purchase = Purchase(net, "drafted.jsonl", ("chat", "prompts.jsonl", "decoder"))
        purchase.finish(terms_for(drafting))
    assert any(f"drafts chats with {small}" in call.args[1] for call in events.call_args_list)


def test_the_quote_bounds_both_copies_and_all_fees(net, aios, worker, second):
    purchase, terms = Purchase(net, "twice.csv"), terms_for(twice=True)
    once, quote = purchase.quote(terms_for()), purchase.quote(terms)
    assert quote.payment == 2 * once.payment
    assert quote.batch != once.batch
    assert "Anybody can become a worker" in quote.readers[0]
    with pytest.raises(Invalid, match="max_cost_exceeded"):
        purchase.run(replace(terms, max_cost=quote.payment + quote.fees - 1))
    assert not [*Path().glob("twice.csv*")]
    summary = purchase.finish(replace(terms, max_cost=quote.payment + quote.fees))
    assert (summary.paid, summary.compared_rows, summary.checked_rows) == (quote.payment, 120, 2)
    assert account(net).nonce - purchase.before.nonce <= 6 + 3
    workers = {job.id: job.worker for job in purchase.jobs}
    for part in read_record("twice.csv").parts:
        assert {workers[part.job], workers[part.second]} == {worker.key.address, second.key.address}
    aios("verify", "job", "twice.csv")


@pytest.mark.usefixtures("second")
def test_little_room_in_transit_only_makes_it_wait(net, monkeypatch):
    add, counts = OrderBook.add, []

    def add_and_count(book, order):
        add(book, order)
        counts.append(len(book.list_open()))

    monkeypatch.setattr(OrderBook, "add", add_and_count)
    monkeypatch.setattr(confidential, "TRANSIT_BYTES", 1)
    Purchase(net, "narrow.csv").finish(terms_for(twice=True))
    assert counts == [1, 2] * 3


@pytest.mark.parametrize("job", [TABLE, TEXTS])
def test_the_node_is_sent_nothing_plain(net, worker, monkeypatch, job):
    sent = []
    for name in ("call", "batch", "upload", "read", "_head"):
        real = getattr(Transport, name)

        def listen(node, *arguments, real=real, **options):
            sent.extend(it if isinstance(it, bytes) else repr(it).encode() for it in arguments)
            return real(node, *arguments, **options)

        patch_buyer(monkeypatch, Transport, name, listen)
    out = f"hidden-{job[0]}.csv"
    Purchase(net, out, job).finish(terms_for(worker))
    with open_batch(*job, "unsent.csv") as batch:
        batch._read()
        task, spool = batch.task, batch._spool
        plain = identify_batch(read_record(out).chain, task.spec, spool.hasher.digest())
        secrets = [*spool.rows(0, spool.count), plain, read_key(out).secret, *task.spec.blobs]
    secrets += [blob[-48:] for blob in task.blobs]
    secrets += [format_cid(cid).encode() for cid in task.spec.blobs]
    secrets += [cell for cell in Path(job[1]).read_bytes().split(b",") if len(cell) > 12]
    traffic = b"".join(sent)
    assert b"/transit/" in traffic
    calls = b"".join(word for word in sent if len(word) < 100)
    assert b"blob" not in calls.replace(b"'blob.retention'{'cids': []}", b"")
    assert not [it for it in secrets if it in traffic or it.hex().encode() in traffic]


def test_a_key_is_restored_but_never_destroyed(net, worker):
    purchase, terms = Purchase(net, "key.csv"), terms_for(worker, part_rows=120)
    summary = purchase.finish(terms)
    file = Path(summary.key_file)
    first = file.read_bytes()
    assert file.stat().st_mode & 0o77 == 0
    file.unlink()
    assert purchase.finish(terms) == summary
    assert file.read_bytes() == first

    Path("key.csv").rename("moved.csv")
    (again := Purchase(net, "key.csv")).finish(terms)
    (kept,) = Path().glob("key.csv.*.job.key")
    assert kept.read_bytes() == first != file.read_bytes()
    assert again.has_told("paid anew")
    assert again.has_told(kept.name)


def test_a_forgotten_option_never_adds_readers(net, worker, second):
    purchase = Purchase(net, "same.csv")
    terms = terms_for(worker, second, may_dispute=False, twice=True, check=0.5)
    with killed(SubmitJob, is_sent=False):
        purchase.run(terms)
    for _ in ("begun", "finished"):
        for lacking, other in (
            (f"--worker {worker.name}", BatchTerms()),
            (f"--worker {worker.name}", terms_for(twice=True, check=0.5)),
            ("--no-dispute;", terms_for(worker, second, twice=True, check=0.5)),
            ("--twice --check 0.5;", terms_for(worker, may_dispute=False)),
        ):
            with pytest.raises(Invalid, match=f"confidentiality_differs.* with {lacking}"):
                purchase.run(other, overwrite=True)
        with pytest.raises(Invalid, match=r"confidentiality_differs.*leave out --public"):
            purchase.run(BatchTerms(confidential=False), overwrite=True)
        purchase.finish(terms)


def test_a_public_batch_never_passes_for_a_confidential_one(net, worker):
    purchase = Purchase(net, "public.csv")
    with killed(SubmitJob, is_sent=True):
        purchase.run(BatchTerms(confidential=False))
    with pytest.raises(Invalid, match=r"confidentiality_differs.*is public"):
        purchase.run(terms_for(worker))
    assert purchase.finish(BatchTerms()).key_file is None
    with pytest.raises(Invalid, match="file_exists"):
        purchase.run(terms_for(worker))
    assert purchase.run(terms_for(worker), overwrite=True).key_file
    assert purchase.has_told("stay public")


def test_a_named_worker_that_cannot_serve_is_explained(net, worker):
    purchase, nobody = Purchase(net, "named.csv"), alice(net).address
    both, why = (nobody, worker.key.address), f"{format_address(nobody)} is not registered"
    for choices in Confidentiality((nobody,)), Confidentiality(both, twice=True):
        with pytest.raises(Invalid, match=f"no_worker.*{why}"):
            purchase.run(BatchTerms(confidential=choices))
    assert purchase.quote(BatchTerms(confidential=Confidentiality(both))).workers == 1
    assert purchase.has_told(why)
    assert not purchase.spent


def test_a_refusal_says_how_a_large_model_is_allowed(net, monkeypatch):
    purchase = Purchase(net, "large.csv", TEXTS)
    monkeypatch.setattr(offers, "OWNER_PARAMETERS", 1)
    assert "OWNER/* ends at" in offers.advise_allowing(PretrainedBase("a/b@c", ZERO_HASH, 2))
    with pytest.raises(Invalid, match=r"is not registered.*testnet up` need `--allow-batch"):
        purchase.run(BatchTerms(confidential=Confidentiality((alice(net).address,))))


def test_a_model_that_validators_lack_runs_only_without_disputes(net):
    other = write_pretrained(Path("other").absolute(), BERT | {"num_hidden_layers": 1})
    purchase = Purchase(net, "other.csv", ("embed", "texts.csv", "other"))
    with net.working(batches=BatchConsent(AllowedBases((str(other),)))) as trusted:
        with pytest.raises(Invalid, match=r"base_not_accepted.*--no-dispute"):
            purchase.run(terms_for(trusted))
        purchase.finish(terms_for(trusted, may_dispute=False))
        trusted.stop()
        with pytest.raises(Invalid, match="has stopped"):
            Purchase(net, "stopped.csv").run(terms_for(trusted))
        trusted.start()


def test_a_batch_without_questions_costs_nothing(net):
    Path("blank.csv").write_text('id,text\n1," "\n')
    purchase = Purchase(net, "nothing.csv", ("embed", "blank.csv", "encoder"))
    assert (purchase.finish(terms_for()).bad_rows, purchase.spent) == (1, 0)
