"""Confidential trainings: the model of a local run, its price, its readers, and its cheats."""

import filecmp
import json
import pickle
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
import trio

from compute.batch.encryption import decrypt_state, encrypt_state
from compute.contributor.trainings.placing import TrainingPlacer
from compute.fitting.api import FailureCause, read_state
from compute.planning.training_job import plan_training
from compute.sdk.batches import DisputeOutcome
from compute.sdk.buying.confidential import training
from compute.sdk.buying.core import fetching, seats
from compute.sdk.buying.core.draw import WorkerDraw
from compute.sdk.buying.journal import open_part_journal, training_journal_place
from compute.sdk.trainings import (
    Confidentiality,
    FitOptions,
    TrainingTerms,
    cancel_training,
    open_training,
)
from p2p_aios import jobs
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.lookup import read_job
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.batches import PART_BYTES_MAX
from p2p_aios.types.compute import SubmitJob
from p2p_aios.types.confidential import DisputePart, PayParts
from p2p_aios.types.pretrained import NONE_ALLOWED
from testnet.ensemble.roster import AIOS
from testnet.lab.attack.false_label import changing_a_label
from tests.disk import read_files
from tests.jobs.buying import WAIT_S_MAX, account, alice, ask, refusal, wait_until
from tests.jobs.confidential import killed
from tests.jobs.inputs import TRAIN, by_default
from tests.jobs.test_job_commands import histories as histories

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "partner")]
MLP = FitOptions(label="price", epochs=20)


@pytest.fixture(scope="module")
def partner(net):
    with net.working() as started:
        yield started


@pytest.fixture
def cheat(net, monkeypatch):
    """A worker that wins every draw in which it takes part."""
    with net.working() as started:

        def favour(_draw, workers):
            return max(workers, key=lambda offer: offer.address == started.key.address)

        monkeypatch.setattr(WorkerDraw, "draw_by_bond", favour)
        yield started


def terms_for(*workers, max_cost=None, **choices):
    named = tuple(worker.key.address for worker in workers)
    return TrainingTerms(max_cost=max_cost, confidential=Confidentiality(named, **choices))


class Purchase:
    """All of Alice's runs for one model. Each trial has about three parts."""

    def __init__(self, net, out, options=MLP, source="houses.csv"):
        self.net, self.out, self.options, self.source = net, out, options, source
        self.before, self.events = account(net), []
        self.part_ms = max(1, plan_training(source, options).trials[0].part_ms * 2 // 5)

    def open(self, out):
        return open_training(self.source, out, self.options, overwrite=True, part_ms=self.part_ms)

    def call(self, use):
        async def run(client):
            with trio.fail_after(WAIT_S_MAX):
                return await use(opened, client)

        with self.open(self.out) as opened:
            return ask(self.net, run)

    def quote(self, terms):
        return self.call(lambda it, client: it.quote(client, alice(self.net), terms))

    def run(self, terms):
        listen = self.events.append
        return self.call(lambda it, client: it.run(client, alice(self.net), terms, listen))

    def finish(self, terms):
        """Run it. The folder is that of a local run, and the summary names all that was spent."""
        summary = self.run(terms)
        with self.open(local := f"local-{self.out}") as opened:
            opened.run_here()
        files = [
            [it.relative_to(root) for it in Path(root).rglob("*.*")] for root in (self.out, local)
        ]
        assert sorted(files[0]) == sorted(files[1])
        assert filecmp.cmpfiles(self.out, local, files[0], shallow=False)[1:] == ([], [])
        assert self.spent == summary.paid + summary.fees
        assert not any(job.status.is_open for job in self.jobs)
        return summary

    @property
    def spent(self):
        return self.before.balance - account(self.net).balance

    @property
    def jobs(self):
        with open_part_journal(training_journal_place(self.out)) as journal:
            return [
                job for id in journal.read_book().orders if (job := self.net.read(read_job, id))
            ]

    def has_told(self, words):
        return any(words in event.text for event in self.events)


@contextmanager
def changing(worker, change, part=None):
    """Let it change its state, in one part or in all."""
    honest = worker.agent.pool.answer

    def answer(ordered, inputs, key):
        state = decrypt_state(key.outer, honest(ordered, inputs, key))
        return encrypt_state(key.outer, change(state) if part in (None, ordered.part) else state)

    with patch.object(worker.agent.pool, "answer", answer):
        yield


def lower_loss(blob):
    """A change that later parts keep."""
    first, *others = (state := read_state(blob)).curve
    return schema.encode(replace(state, curve=(replace(first, total=0), *others)))


def outcomes(summary):
    return [(dispute.outcome, dispute.shown_rows) for dispute in summary.disputes]


@pytest.mark.parametrize(
    ("source", "options"),
    [
        ("houses.csv", MLP),
        ("houses.csv", FitOptions(label="price", model="trees", search=3)),
        ("houses.csv", FitOptions(label="price", model="linear")),
        ("tickets.csv", FitOptions(label="topic", text="text", base="encoder", epochs=2)),
    ],
    ids=["mlp", "trees", "linear", "lora"],
)
def test_each_learner_gives_the_folder_of_a_local_run(net, aios, request, source, options):
    purchase = Purchase(net, out := request.node.callspec.id, options, source)
    quote = purchase.quote(terms_for(check=0))
    summary = purchase.finish(terms_for(check=0, max_cost=quote.payment + quote.fees))
    assert (summary.checked_parts, summary.disputes, len(summary.workers)) == (0, (), 2)
    assert len(purchase.jobs) == 2 * summary.parts <= 2 * quote.parts
    assert sum(event.event == "part" for event in purchase.events) == summary.parts
    assert aios.run("verify", "model", out, "--retrain", source)[0] == 0
    spent = purchase.spent
    assert (purchase.run(terms_for(check=0)), purchase.spent) == (summary, spent)


def test_no_file_of_a_node_or_a_worker_has_rows_or_states(net):
    purchase = Purchase(net, "hidden", replace(MLP, seed=11))
    with purchase.open("unused") as opened:
        blobs = [*opened.plan.blobs.values()]
    seen = []

    def look(*_):
        seen.extend(read_files(net.layout.root).values())

    with killed(PayParts, is_sent=False, after=0):
        purchase.run(terms_for(check=0))
    look()
    purchase.finish(terms_for(check=0))
    look()
    blobs += [it.read_bytes() for it in Path("hidden").rglob("*.state")]
    secrets = [it[len(it) // 2 :][:40] for it in blobs] + [*map(cid_of, blobs)]
    secrets += [format_cid(cid_of(it)).encode() for it in blobs]
    assert len(blobs) >= 4
    assert any(job.receipt.output in content for job in purchase.jobs for content in seen)
    assert not [it for it in secrets for content in seen if it in content]


def test_ray_gets_no_plain_rows_states_or_cids(net, worker, partner):
    purchase, stored = Purchase(net, "actors", replace(MLP, seed=12)), []
    with purchase.open("unused") as opened:
        blobs = [*opened.plan.blobs.values()]

    def run(_placer, _pool, _part, work, *arguments):
        stored.append(pickle.dumps((work, arguments, result := work(*arguments))))
        return result

    def answer(*arguments):
        return TrainingPlacer(Mock(), NONE_ALLOWED).answer(None, *arguments)

    with (
        patch.object(TrainingPlacer, "_run", run),
        patch.object(worker.agent.pool, "answer", answer),
    ):
        assert purchase.finish(terms_for(worker, partner, check=0)).parts == len(stored)
    blobs += [it.read_bytes() for it in Path("actors").rglob("*.state")]
    secrets = [it[len(it) // 2 :][:40] for it in blobs] + [*map(cid_of, blobs)]
    assert not [it for it in secrets for content in stored if it in content]


def test_a_state_may_be_larger_than_the_output_of_a_batch(net):
    purchase = Purchase(net, "wide", replace(MLP, hidden=(900, 900), epochs=2, batch=64))
    assert purchase.finish(terms_for(check=0)).parts > 1
    assert max(it.stat().st_size for it in Path("wide").rglob("*.state")) > PART_BYTES_MAX


def test_python_is_told_of_readers_in_its_own_keywords():
    price = jobs.train("houses.csv", label="price", model="linear", confidential=True, quote=True)
    assert "`workers` limits the job" in price.readers[0]


def test_a_trial_keeps_its_two_workers_also_if_they_are_busy(net, monkeypatch):
    with net.working(), net.working():
        monkeypatch.setattr(WorkerDraw, "has_place", lambda *_: False)
        purchase = Purchase(net, "pair")
        with killed(SubmitJob, is_sent=True, after=1):
            purchase.run(terms_for(check=1))
        summary = purchase.finish(terms_for(check=1))
    assert (len({job.worker for job in purchase.jobs}), summary.checked_parts) == (2, 3)


@pytest.mark.parametrize("is_sent", [False, True])
@pytest.mark.parametrize(("kind", "after"), [(SubmitJob, 2), (PayParts, 0)])
def test_the_buyer_dies_at_a_transaction(net, kind, after, is_sent):
    purchase = Purchase(net, f"{kind.__name__}-{is_sent}")
    quote = purchase.quote(terms_for())
    terms = terms_for(max_cost=quote.payment + quote.fees)
    with killed(kind, is_sent=is_sent, after=after):
        purchase.run(terms)
    assert (purchase.finish(terms).paid, len(purchase.jobs)) == (quote.payment, 6)


def test_one_false_label_costs_the_bond_and_shows_the_validators_all_rows(net, cheat, worker):
    purchase = Purchase(net, "label")
    with changing_a_label(cheat.agent.pool):
        net.call(cheat._end_actors)
        with killed(DisputePart, is_sent=False):
            purchase.run(terms_for(check=0))
        summary = purchase.finish(terms_for(check=0))
    assert outcomes(summary) == [(DisputeOutcome.STRUCK, 200)]
    assert (summary.struck, cheat.has_bond, worker.has_bond) == ((cheat.key.address,), False, True)


def test_rubbish_costs_the_bond(net, cheat):
    purchase = Purchase(net, "rubbish")
    with cheat.returning_rubbish():
        assert outcomes(purchase.finish(terms_for(check=0))) == [(DisputeOutcome.STRUCK, 200)]
    assert purchase.has_told("shows the validators all rows")


def test_a_false_accusation_costs_an_honest_worker_nothing(net, worker, partner):
    purchase, wrong = Purchase(net, "accusing"), "compute.sdk.buying.confidential.states.run_opened"
    with patch(wrong, return_value=b"false"), pytest.raises(Invalid, match="has cheated"):
        purchase.run(terms_for(check=1))
    assert [(job.status.name, job.code) for job in purchase.jobs] == [("SETTLED", None)] * 2
    assert (worker.has_bond, partner.has_bond) == (True, True)


@pytest.mark.parametrize(
    "change",
    [
        lambda _: b"no state",
        lambda blob: schema.encode(replace(read_state(blob), failure=FailureCause.DIVERGED)),
        lambda blob: schema.encode(replace(read_state(blob), steps=0)),
    ],
    ids=["unreadable", "failed", "standing"],
)
def test_a_pair_cannot_agree_on_a_cheap_state(net, request, change):
    purchase = Purchase(net, f"cheap-{request.node.callspec.id}")
    with (
        net.working() as one,
        net.working() as other,
        changing(one, change),
        changing(other, change),
    ):
        with pytest.raises(Invalid, match="has cheated"):
            purchase.run(terms_for(one, other, check=0))
        assert (one.has_bond, other.has_bond) == (False, False)


def test_all_parts_of_a_pair_that_is_caught_are_trained_again(net, worker, partner):
    purchase = Purchase(net, "colluding")
    with net.working() as one, net.working() as other:
        with changing(one, lower_loss, 1), changing(other, lower_loss, 1):
            with killed(SubmitJob, is_sent=True, after=3):
                purchase.run(terms_for(one, other, check=0))
            one.stop()
        one.start()
        with changing(one, lambda _: b"?"), changing(other, lambda _: b"?"):
            summary = purchase.finish(terms_for(one, other, worker, partner, check=0))
    assert set(summary.struck) == {one.key.address, other.key.address}
    assert set(summary.workers) == {worker.key.address, partner.key.address}


def test_right_parts_of_a_pair_that_is_caught_lead_to_the_same_states_again(net, worker, partner):
    purchase = Purchase(net, "late", replace(MLP, seed=4))
    with net.working() as one, net.working() as other:
        with (
            changing(one, lambda _: b"?", 3),
            changing(other, lambda _: b"?", 3),
            pytest.raises(Invalid, match="has cheated"),
        ):
            purchase.run(terms_for(one, other, check=0))
        purchase.finish(terms_for(one, other, worker, partner, check=0))
    assert len(purchase.jobs) == 12


def test_without_disputes_no_row_is_shown(net, worker, partner, cheat, monkeypatch):
    monkeypatch.setattr(PartKey, "disclose", lambda *_: pytest.fail("the rows were shown"))
    terms = terms_for(worker, partner, cheat, may_dispute=False)
    with changing(cheat, lower_loss):
        summary = Purchase(net, "silent").finish(terms)
    assert (summary.disputes, summary.struck, cheat.has_bond) == ((), (cheat.key.address,), True)


def test_a_withheld_state_is_refunded_without_a_fine(net, cheat, monkeypatch):
    monkeypatch.setattr(fetching, "UNSERVED_S", 0)
    bond = cheat.record.bond
    with cheat.withholding():
        summary = Purchase(net, "withheld").finish(terms_for(check=0))
    assert (outcomes(summary), cheat.record.bond) == ([(DisputeOutcome.WITHHELD, 0)], bond)


def test_a_run_gives_the_rows_to_few_workers(net, cheat, monkeypatch):
    monkeypatch.setattr(seats, "DRAWS_MAX", 2)
    purchase = Purchase(net, "few")
    with cheat.returning_rubbish(), pytest.raises(Invalid, match="each further one would read"):
        purchase.run(terms_for())
    assert len(purchase.jobs) == 2


def test_the_workers_of_an_earlier_run_count_among_these(net, cheat, monkeypatch):
    monkeypatch.setattr(seats, "DRAWS_MAX", 2)
    purchase = Purchase(net, "resumed")
    with cheat.returning_rubbish():
        with killed(SubmitJob, is_sent=True, after=1):
            purchase.run(terms_for())
        with pytest.raises(Invalid, match="each further one would read"):
            purchase.run(terms_for())
    assert len(purchase.jobs) == 2


def test_a_cancellation_in_a_new_process_finds_the_base(net, worker, cheat, tmp_path):
    options = FitOptions(label="topic", text="text", base="encoder", epochs=2, seed=5)
    purchase = Purchase(net, "elsewhere", options, "tickets.csv")
    with changing(cheat, lower_loss):
        with killed(SubmitJob, is_sent=True, after=1):
            purchase.run(terms_for(worker, cheat))
        wait_until(lambda: [job.receipt is not None for job in purchase.jobs] == [True, True])
    command = [*AIOS, "job", "cancel", str(Path("elsewhere").absolute())]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (ended.returncode, cheat.has_bond) == (0, False), ended.stderr


def test_a_cancellation_checks_without_the_input_and_the_training_goes_on(net, worker, cheat):
    shutil.copy("houses.csv", "gone.csv")
    purchase, notes = Purchase(net, "ended", source="gone.csv"), []
    with changing(cheat, lower_loss):
        with worker.paused(), ThreadPoolExecutor(1) as thread:
            running = thread.submit(purchase.run, terms_for(worker, cheat))
            wait_until(lambda: worker.record.parts)
            Path("gone.csv").rename("away.csv")
            ask(net, lambda client: cancel_training(client, alice(net), "ended", 0))
            assert running.exception().code == "job_cancelled"
        ended = ask(net, lambda client: cancel_training(client, alice(net), "ended", notes=notes))
    assert (ended.locked, ended.paid + ended.fees, cheat.has_bond) == (0, purchase.spent, False)
    assert any("has lost its bond" in note for note in notes)
    Path("away.csv").rename("gone.csv")
    with net.working() as other:
        purchase.finish(terms_for(worker, other))


def test_an_open_training_is_listed_and_needs_only_its_own_options(net, aios, worker, partner):
    purchase = Purchase(net, "listed", replace(MLP, seed=6))
    with killed(PayParts, is_sent=False):
        purchase.run(terms_for(worker, partner))
    _, *lines = aios.run("job", "list", "--trainings")[1].splitlines()
    assert {tuple(line.split()[1:3]) for line in lines} == {("training", "open")}
    with pytest.raises(Invalid, match=r"with( --worker \w+){2}; add"):
        purchase.run(TrainingTerms())
    purchase.finish(terms_for(worker, partner, twice=True))


def test_it_never_becomes_public_and_no_public_one_passes_for_it(net, worker, partner):
    purchase, terms = Purchase(net, "same"), terms_for(worker, partner, may_dispute=False)

    async def quote_and_forget(opened, client):
        await opened.quote(client, alice(net), terms)
        await opened.run(client, alice(net))

    with pytest.raises(Invalid, match="confidentiality_differs"):
        purchase.call(quote_and_forget)
    with killed(SubmitJob, is_sent=False):
        purchase.run(terms)
    with pytest.raises(Invalid, match="training_differs"):
        Purchase(net, "same", replace(MLP, seed=2)).run(terms)
    for _ in ("begun", "finished"):
        for other in (
            TrainingTerms(confidential=False),
            TrainingTerms(),
            terms_for(),
            terms_for(worker, partner),
        ):
            with pytest.raises(Invalid, match="confidentiality_differs"):
                purchase.run(other)
        purchase.finish(terms)

    public = Purchase(net, "public", replace(MLP, seed=3))
    with killed(object, is_sent=True):
        public.run(TrainingTerms(confidential=False))
    with pytest.raises(Invalid, match=r"training_differs.*is public"):
        public.run(terms)
    assert not public.run(TrainingTerms()).is_confidential


def test_rows_that_no_node_can_hold_are_refused_before_any_payment(net, monkeypatch):
    monkeypatch.setattr(training, "HELD_BYTES_MAX", training.RECIPE_BYTES_MAX + 1)
    purchase = Purchase(net, "large")
    with pytest.raises(Invalid, match=r"job_too_large.*use fewer rows"):
        purchase.run(terms_for())
    assert (purchase.spent, [*Path().glob("large*")]) == (0, [])


def test_the_command_says_who_reads_and_what_it_has_checked(aios):
    line = (*by_default(TRAIN), "--check", "1", "-o", "told")
    told = refusal(aios, *line)
    for words in ("Anybody can become a worker", "validators all rows", "100 % of the others"):
        assert words in told
    assert json.loads(aios.run("--json", *line, "--quote")[1])["trainings"] == []
    status, out, errors = aios.run(*line, "--yes")
    assert (status, "audited" in out, "aios model import" in errors) == (0, False, True)
    done = json.loads(aios.run("--json", *line, "--overwrite")[1].splitlines()[-1])
    assert (done["is_confidential"], done["checked_parts"]) == (True, done["parts"])
    assert aios("job", "show", done["trainings"][0])["totals"]["accepted"] == 2 * done["parts"]
    assert "rows" not in aios.run("job", "show", done["trainings"][0])[1]
    listed = aios.run("job", "list", "--closed")[1].splitlines()
    assert [line.split()[1] for line in listed if done["trainings"][0] in line] == ["training"]


def test_python_pays_once(net):
    options = {"label": "price", "max_cost": 5, "key": alice(net)}
    first, spent = jobs.train("houses.csv", **options), account(net).balance
    assert jobs.train("houses.csv", **options).scores == first.scores
    assert account(net).balance == spent
    assert not (first.folder / "proofs.cbor").exists()


def test_a_node_trains_in_confidence_and_predicts_with_the_model(node):
    before, file = node.wallet(), node.upload(b"price,area\n" + b"1,2\n3,4\n5,7\n9,8\n" * 40)
    order = {"task": "train", "file": file, "options": {"label": "price"}}
    job = node.end(node.call("job.run", **order)["id"])
    assert (job["error"], job["confidential"], job["quote"]["confidential"]) == (None, True, True)
    assert before.balance - node.wallet().balance == int(job["cost"])
    assert not node.call("blob.has", cid=file)
    assert node.call("batch.get", id=job["trials"][0]["id"])["totals"]["confidential"] >= 2
    assert node.end(node.start(task="predict", model=job["id"], rows=[{"area": 2}]))["rows"]
