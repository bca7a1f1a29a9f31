"""Batches with trees and with a fine-tuned encoder: in S3, and on a private network."""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

import pyarrow.csv
import pytest
import trio

from compute.batch.api import choose_model
from compute.engines import list_engines
from compute.exact.parameters import write_parameters
from compute.features.encoding import encode_features
from compute.sdk.batches import BatchTask, BatchTerms, open_batch
from compute.sdk.contributing import BatchConsent, contribute
from compute.sdk.models import export_model
from compute.sdk.verify import verify_job
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.parts import check_part
from p2p_aios.ledger.state import State
from p2p_aios.sdk import Client
from p2p_aios.tables.s3 import local_copy, upload
from p2p_aios.types.audit import PartFinding
from p2p_aios.types.engines import ListEngines
from p2p_aios.types.legacy_batches import released_model
from p2p_aios.types.membership import AcceptInvitation, acceptance_digest
from p2p_aios.types.model_records import ImportModel
from tests.compute.batch.test_calculating import CELLS, results_of
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.compute.pretrained.tuning import model_of, plan, texts
from tests.ledger.compute.test_batch_parts import batch_world, part_order
from tests.rpc.private_world import invite, serving_members
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, VALIDATOR
from tests.s3_server import bucket as bucket
from tests.s3_server import s3_server as s3_server
from tests.studies.trained import PATIENTS, save_training

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("batch_models")]


async def export_tuned(root):
    model = model_of(
        plan(write_pretrained(root / "base", BERT), texts().rename_columns(["note", "intent"]))
    )
    blobs = write_parameters(model.parameters), encode_features(model.features)
    async with serving() as served, Client(served.url) as client:
        weights, features, _ = map(served.backend.blobs.put, (*blobs, *model.family.documents))
        await served.backend.act(
            (ALICE, ImportModel("tuned", model.family.spec, weights, features))
        )
        await export_model(client, 1, root / "tuned")


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("models")
    save_training(root / "trees", PATIENTS, depth=2)
    PATIENTS[0][:9].to_csv(root / "trees.csv", index=False)
    trio.run(export_tuned, root)
    pyarrow.csv.write_csv(texts(9).select([0]).rename_columns(["note"]), root / "tuned.csv")
    return root


@pytest.fixture(autouse=True)
def inside(root, monkeypatch):
    monkeypatch.chdir(root)


def run_locally(run, task, source, model, out):
    ran = run("job", "run", task, source, "--model", model, "-o", out, "--local")
    assert ran.code == 0, ran.err
    assert "✓ a local run: 9 of 9" in run("verify", "job", out).out


@pytest.mark.parametrize("name", ["trees", "tuned"])
def test_predictions_are_those_of_model_predict_whatever_the_neighbours(run, name):
    run_locally(run, "predict", f"{name}.csv", name, out := f"{name}.out.csv")
    added = 2 if name == "tuned" else 1  # `is_cut` and `error`
    lines = [line.rsplit(",", added)[0] for line in Path(out).read_text().splitlines()]
    assert lines == run("model", "predict", name, f"{name}.csv").out.splitlines()
    chosen = choose_model("predict", name)
    check_part(
        State(batch_world(0).state), part_order(released_model(replace(chosen, version=2).spec))
    )
    empty = dict.fromkeys(feature.name for feature in chosen.model.trained.features.features)
    results_of(chosen, [empty | {column: cell} for column in empty for cell in CELLS])


def test_a_prediction_tells_of_cut_texts(run):
    Path("long.csv").write_text(f"note\nshort\n{'long words ' * 500}\n")
    ran = run("job", "run", "predict", "long.csv", "--model=tuned", "-o", "long.out.csv", "--local")
    assert ["cut", "texts", "1"] in map(str.split, ran.out.splitlines())


def test_a_tuned_encoder_embeds_from_s3_to_s3(run, bucket):
    upload(Path("tuned.csv"), f"{bucket}/in.csv")
    vectors = []
    for name in ("tuned", "./base"):
        run_locally(run, "embed", f"{bucket}/in.csv", name, out := f"{bucket}/{len(vectors)}.jsonl")
        with local_copy(out) as path:
            vectors.append(json.loads(path.read_text().splitlines()[0])["embedding"])
    assert len(vectors[0]) == len(vectors[1])
    assert vectors[0] != vectors[1]


async def test_members_run_a_batch_on_their_allowance(tmp_path):
    async def pass_audits():
        async for notice in notices:
            with solo.chain.state() as state:
                audit = State(state).require(AUDITS, notice.event.job)
            await solo.transactions.submit_own(VALIDATOR, audit.report(PartFinding.RIGHT), 0)

    async with (
        serving_members() as served,
        Client(served.url, signer=ALICE) as client,
        client.subscribe_events(["AuditOpened"]) as notices,
        trio.open_nursery() as nursery,
    ):
        solo, site, out = served.backend, generate_key(), tmp_path / "out.csv"
        ticket = await invite(solo, "West Clinic")
        proof = ticket.sign_digest(acceptance_digest(solo.chain_id, site.address))
        await solo.transactions.submit_own(site, AcceptInvitation(ticket.public_key, proof), 0)
        await solo.act((VALIDATOR, ListEngines(list_engines())))
        work = partial(contribute, served.url, site, None, tmp_path / "w", batches=BatchConsent())
        for task in (solo.run, work, pass_audits):
            nursery.start_soon(task)
        while not await client.workers():
            await trio.sleep(0.1)
        with open_batch(BatchTask.PREDICT, "trees.csv", "trees", out) as batch:
            terms = BatchTerms(confidential=False)
            assert (await batch.quote(client, ALICE.address, terms)).is_private
            summary = await batch.run(client, ALICE, terms)
        assert (summary.workers, summary.bad_rows, summary.audited_parts) == ((site.address,), 0, 1)
        assert not (await verify_job(client, out)).differences
        nursery.cancel_scope.cancel()
