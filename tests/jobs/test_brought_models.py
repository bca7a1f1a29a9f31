"""An ONNX model travels with its batch, to the workers and validators that have opted in."""

import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import patch

import numpy as np
import onnx
import pytest
import trio

from compute.batch.api import choose_model
from compute.batch.calculating import open_engine
from compute.contributor.api import BatchConsent
from compute.contributor.standalone.inputs import InputFetcher
from compute.engines import list_engines
from compute.sdk.batches import BatchTerms, DisputeOutcome
from compute.sdk.buying.confidential import parts
from compute.sdk.buying.core.draw import WorkerDraw
from compute.sdk.buying.offers import require_opt_ins
from compute.service.models import ServedModels
from p2p_aios import jobs
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.sdk.transit import TransitCalls
from p2p_aios.system.sandbox import callfilter
from p2p_aios.types.pretrained import AllowedBases
from tests.jobs.buying import (
    account,
    alice,
    ask,
    check_run,
    interrupted,
    patch_buyer,
    refusal,
    wait_until,
)
from tests.jobs.confidential import Purchase, terms_for
from tests.jobs.network import job_network
from tests.onnx_models.applying import save
from tests.onnx_models.test_former import CODES, FLAGS

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios")]

JOB = ("predict", "numbers.csv", "lookup.onnx")
COMMAND = ("job", "run", *JOB[:2], "--model", JOB[2])
WEIGHTS = np.random.default_rng(0).random(300_000, np.float32)
"""More than 1 MiB."""
GRAPH = """<ir_version: 9, opset_import: ["": 20]>
lookup (int64[N] place, int64[N] times) => (float[N] value) {
    weight = Gather(weights, place)
    copies = Expand(weight, times)
    value = ReduceMax(copies)
}"""
SECRECY = pytest.mark.parametrize("flags", [("--public",), ()])


def write_model(path, weights):
    model = onnx.parser.parse_model(GRAPH)
    model.graph.initializer.append(onnx.numpy_helper.from_array(weights, "weights"))
    onnx.save(model, path)


@pytest.fixture(scope="class")
def worker(net):
    with net.working(batches=accepting(2)) as started:
        yield started


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("brought")
    write_model(root / JOB[2], WEIGHTS)
    (root / JOB[1]).write_text("place,times\n" + "".join(f"{row},2\n" for row in range(12)))
    with job_network(root) as network:
        yield network


def accepting(mib):
    return BatchConsent(AllowedBases(brought_mib=mib))


def offers_of(net):
    return ask(net, lambda client: client.read(get_offers, GetOffers()))


def spying(owner, name):
    return patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


@pytest.mark.parametrize(
    ("mib", "has_sandbox", "words"),
    [(0, True, "no such model"), (2, False, "no such model"), (1, True, "at most 1 MiB")],
)
def test_a_model_that_no_worker_accepts_costs_nothing(net, aios, mib, has_sandbox, words):
    before = account(net)
    with (
        patch.object(callfilter, "is_available", lambda: has_sandbox),
        net.working(batches=accepting(mib)),
    ):
        (offer,) = offers_of(net).workers
        assert any(engine.is_brought for engine in offer.engines) == (mib == 1)
        for flags in ("--public",), ():
            error = refusal(aios, *COMMAND, "-o", "none.csv", "--yes", *flags)
            assert all(part in error for part in ("model_not_accepted", words, "--brought-mib 2"))
    assert account(net).balance == before.balance


def test_validators_need_the_opt_in_too(net):
    task = choose_model("predict", JOB[2])
    with pytest.raises(Invalid, match=r"audit at most 1 MiB.*compute\.brought_mib = 2"):
        require_opt_ins(replace(offers_of(net), brought_mib=1), 2, task.title)
    with pytest.raises(Invalid, match="model_not_accepted"):
        open_engine(task.spec, task.blobs, AllowedBases())


@SECRECY
def test_a_false_size_is_handed_back_without_harm(net, aios, flags):
    with (
        net.working(batches=accepting(1)) as worker,
        patch("compute.batch.task.count_brought_mib", lambda *_: 1),
    ):
        bond = worker.record.bond
        error = refusal(aios, *COMMAND, "-o", f"false{len(flags)}.csv", "--yes", *flags)
        assert "job_declined" in error
        (offer,) = offers_of(net).workers
        assert (offer.bond, offer.condition.name) == (bond, "READY")


def test_workers_of_version_1_get_only_the_models_that_need_no_more(net, aios):
    save(CODES, "codes.onnx")
    save(FLAGS, "flags.onnx")
    Path("odd.csv").write_text("code,flag\n,true\n")
    engines = tuple(replace(it, format_version=1) if it.is_brought else it for it in list_engines())
    with (
        patch("compute.engines.list_engines", lambda: engines),
        net.working(batches=accepting(1)),
    ):
        Purchase(net, "codes.csv", ("predict", "odd.csv", "codes.onnx")).finish(
            BatchTerms(confidential=False)
        )
        values = Path("codes.csv").read_text().splitlines()[1].split(",")[:2]
        assert [*map(float, values)] == [0, 0]
        before, command = account(net), ("job", "run", "predict", "odd.csv", "--model")
        error = refusal(aios, *command, "flags.onnx", "-o", "refused.csv", "--yes", "--public")
        assert "do not list the engine predict/onnx 4.2" in error
        assert "must install AIOS" in error
        assert account(net).balance == before.balance


def test_a_batch_that_has_begun_in_version_1_is_not_bought_again(net):
    """AIOS 0.15.0 chose that version if it made the same rows."""
    save(FLAGS, "begun.onnx")
    Path("plain.csv").write_text("flag\nTrue\n")
    purchase = Purchase(net, "begun.csv", ("predict", "plain.csv", "begun.onnx"))
    task = choose_model("predict", "begun.onnx")
    first = replace(task, model=task.model.with_fields(version=1))
    with net.working(batches=accepting(1)):
        purchase.run(BatchTerms(confidential=False), chosen=first)
        spent, output = purchase.spent, Path(purchase.out).read_bytes()
        Path(purchase.out).unlink()
        purchase.run(BatchTerms(confidential=False))
    assert (purchase.spent, Path(purchase.out).read_bytes()) == (spent, output)
    assert purchase.has_told("keeps the engine predict/onnx 4.1")


@pytest.mark.parametrize(
    ("name", "graph"), [("code", CODES), ("flag", FLAGS)], ids=["code", "flag"]
)
def test_a_batch_of_an_uncorrected_model_is_not_bought_again_but_warns(net, name, graph):
    save(graph, f"{name}.onnx")
    Path("gaps.csv").write_text("code,flag\n,true\n")
    purchase = Purchase(net, f"former-{name}.csv", ("predict", "gaps.csv", f"{name}.onnx"))
    task = choose_model("predict", f"{name}.onnx")
    with net.working(batches=accepting(1)):
        purchase.run(
            BatchTerms(confidential=False), chosen=replace(task, model=task.model.find_former())
        )
        spent, output, purchase.notes = purchase.spent, Path(purchase.out).read_bytes(), []
        purchase.run(BatchTerms(confidential=False))
    assert (purchase.spent, Path(purchase.out).read_bytes()) == (spent, output)
    assert purchase.has_told("began with AIOS 0.14")


def test_python_finds_the_open_batch_of_an_uncorrected_model(net, capsys):
    save(CODES, "open.onnx")
    rows = {"code": [None, 1.0, None, 0.0]}
    buy = partial(jobs.predict, rows, model="open.onnx", part_rows=2, max_cost=50)
    task = choose_model("predict", "open.onnx")
    former = replace(task, model=task.model.find_former())
    calls = Path(os.environ["AIOS_HOME"], "calls")
    earlier = {*calls.glob("*")}
    with net.working(batches=accepting(1)):
        with (
            patch("p2p_aios.frames.batches.choose_model", return_value=former),
            interrupted(lambda part: part.is_fetched),
            pytest.raises(KeyboardInterrupt),
        ):
            buy(confidential=False)
        assert buy().num_rows == 4
        assert "began with AIOS 0.14" in capsys.readouterr().err
        assert len({*calls.glob("*")} - earlier) == 1
        assert buy() == jobs.predict(rows, model="open.onnx", local=True)


def test_a_callers_name_never_opens_a_path_of_the_node(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("owner/folder").mkdir(parents=True)
    Path("owner/model.onnx").touch()
    models = ServedModels(None, AllowedBases(("owner/*",)), tmp_path)
    assert models.resolve_base("owner/name") == "owner/name"
    for name in "owner/folder", "owner/model.onnx":
        with pytest.raises(Invalid, match="unknown_model"):
            models.resolve_base(name)


@pytest.mark.usefixtures("worker")
class TestWithAnHonestWorker:
    def test_a_public_model_is_fetched_once_and_audited(self, net, aios, worker):
        async def buy(batch, client):
            batch.on_step = lambda step, _: phases.add(step)
            return await batch.run(client, alice(net), terms, lambda *_: phases.add(batch.phase))

        write_model("unseen.onnx", -WEIGHTS)
        purchase = Purchase(net, "public.csv", (*JOB[:2], "unseen.onnx"))
        terms, phases = BatchTerms(part_rows=2, confidential=False), set()
        assert "publishes your model" in " ".join(purchase.quote(terms).readers)
        pool = worker.agent.pool
        with (
            spying(InputFetcher, "download") as downloads,
            patch.object(pool, "begin", wraps=pool.begin) as calls,
        ):
            summary = purchase.call(buy)
        assert (summary.parts, summary.audited_parts) == (6, 6)
        assert set(Counter(call.args[2] for call in downloads.mock_calls).values()) == {1}
        assert sum(len(call.args[2]) > 1 for call in calls.mock_calls) <= worker.record.capacity
        assert "uploading the model" in phases
        values = np.genfromtxt("public.csv", np.float32, delimiter=",", skip_header=1, usecols=0)
        assert values.tolist() == (-WEIGHTS[:12]).tolist()
        aios("verify", "job", "public.csv", "--all")

    def test_a_confidential_model_is_fetched_once_and_never_plain(self, net, aios):
        with spying(TransitCalls, "fetch") as fetches, spying(TransitCalls, "put") as puts:
            Purchase(net, "secret.csv", JOB).finish(terms_for(part_rows=2))
        assert set(Counter(call.args[2] for call in fetches.mock_calls).values()) == {1}
        largest = max((call.args[1] for call in puts.mock_calls), key=len)
        assert len(largest) > WEIGHTS.nbytes
        assert WEIGHTS[:8].tobytes() not in largest
        aios("verify", "job", "secret.csv", "--all")

    def test_a_slow_upload_renews_its_earlier_blobs(self, net, monkeypatch):
        async def put_slowly(calls, blob, job=None, cid=None):
            while len(blob) > WEIGHTS.nbytes and max(sent.values()) < 2:
                await trio.sleep(0.01)
            sent[cid] += 1
            return await put(calls, blob, job, cid)

        put, sent = TransitCalls.put, Counter()
        monkeypatch.setattr(parts, "RENEWING_S", 0.01)
        patch_buyer(monkeypatch, TransitCalls, "put", put_slowly)
        assert Purchase(net, "slow.csv", JOB).finish(terms_for()).parts == 1

    @SECRECY
    def test_a_row_beyond_its_ceiling_has_one_error_everywhere(self, net, aios, worker, flags):
        Path("costly.csv").write_text(f"place,times\n1,2\n2,{2**40}\n")
        before, command = account(net), (*COMMAND[:3], "costly.csv", *COMMAND[4:])
        out = f"costly{len(flags)}.csv"
        summary = aios(*command, "-o", out, "--yes", "--part-rows", "1", *flags)
        assert (summary["parts"], summary["audited_parts"]) == (2, 2 if flags else 0)
        assert Path(out).read_text().count("row_too_costly") == 1
        assert worker.has_bond
        check_run(net, aios, command, summary, before)

    def test_an_audit_catches_a_liar(self, net, aios, worker):
        before = account(net)
        with ThreadPoolExecutor() as pool, net.working() as liar, liar.lying(), worker.paused():
            line = (*COMMAND, "-o", "lied.csv", "--yes", "--public", "--part-rows", "3")
            buying = pool.submit(aios, *line)
            wait_until(lambda: not liar.has_bond or buying.done())
        assert buying.result()["struck"] == [liar.name]
        check_run(net, aios, COMMAND, buying.result(), before)

    def test_a_dispute_catches_a_liar(self, net, monkeypatch):
        def favour(_draw, offers):
            return max(offers, key=lambda offer: offer.address == liar.key.address)

        # A row and a result of nearly the largest size.
        graph = '<ir_version: 9, opset_import: ["": 20]> '
        graph += "g (float[N,M] x) => (float[N,M] y) {y = Neg(x)}"
        onnx.save(onnx.parser.parse_model(graph), "wide.onnx")
        np.savez("wide.npz", x=np.resize(WEIGHTS, (1, 1_150_000)))
        purchase = Purchase(net, "wide.parquet", ("predict", "wide.npz", "wide.onnx"))
        monkeypatch.setattr(WorkerDraw, "draw_by_bond", favour)
        with net.working() as liar, liar.lying():
            summary = purchase.finish(terms_for())
            assert [dispute.outcome for dispute in summary.disputes] == [DisputeOutcome.STRUCK]
            assert not liar.has_bond
