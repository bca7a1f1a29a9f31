"""The folder of a training job: its checks, its record on the chain, and its uses."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import trio

from compute.exact.parameters import write_parameters
from compute.export.api import load_model
from compute.fitting.api import FitOptions, StateStore, finish_training, read_state, run_locally
from compute.fitting.folder.api import prove_trainings, write_training
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_folder
from compute.planning.training_job import plan_training
from compute.sdk.agents import recompute_answer, verify_answer_offline
from compute.sdk.models import export_model
from compute.sdk.publishing import draft_training_record
from compute.sdk.standards import draft_standard
from compute.sdk.verify import verify_audit, verify_folder
from compute.verify.audits import answer_audit
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid
from p2p_aios.node.archivist import Archivist
from p2p_aios.sdk import Client
from p2p_aios.sdk.datasets import DatasetClient
from p2p_aios.sdk.datasets.training import check_training_data
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.standards import CountGroups, GateLimits
from p2p_aios.units import AIOS
from tests.cli.test_cli_model import error_of
from tests.cli.test_cli_model_publish import FRAME, receipt_of
from tests.compute.export.bought import pass_training, register_trainers
from tests.explorer.auditing import audit
from tests.hub.chain import open_chain
from tests.hub.test_following import verify
from tests.ledger.governance.test_changes import OPEN, promote
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB

ROWS = FRAME.drop(columns="visits").assign(age=FRAME.age + np.arange(300) % 7 / 8)
ROWS.loc[::5, "ill"] = "no"  # With noise, the trees stop early.
VERIFY = ("verify", "model", "model")
RETRAIN = (*VERIFY, "--retrain", "rows.csv")
OTHER = cid_of(b"other")


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    root = tmp_path_factory.mktemp("training")
    ROWS.to_csv(root / "rows.csv", index=False)
    plan = plan_training(root / "rows.csv", FitOptions("ill", model="trees", search=2), part_ms=30)
    fit = run_locally(plan, store := StateStore(root / "store"))
    assert len(fit.trials[fit.best].states) > 2
    write_training(root / "model", fit, store.load)
    return fit, store


@pytest.fixture(autouse=True)
def own_copy(trained, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(trained[1].folder.parent, tmp_path / "own"))


def difference(ran):
    assert ran.code == 1
    assert "✓" not in ran.out
    return next(line for line in ran.out.splitlines() if line.startswith("✗"))


def contents(folder):
    return {it.relative_to(folder): it.read_bytes() for it in Path(folder).rglob("*.*")}


def change_json(name, keys, value):
    path = Path("model", name)
    place = document = json.loads(path.read_text())
    for key in keys[:-1]:
        place = place[key]
    assert place[keys[-1]] != value
    place[keys[-1]] = value
    path.write_text(json.dumps(document))


async def buy(solo, url, trained, data=None):
    fit, store = trained
    await register_trainers(solo)
    ids = [
        await pass_training(solo, planned.work, trial.states, data)
        for planned, trial in zip(fit.plan.trials, fit.trials, strict=True)
    ]
    async with Client(url) as client:
        write_training(Path("bought"), fit, store.load, await prove_trainings(client, ids))
    return ids[fit.best]


def forge_scores(trained):
    """Write a folder whose files all agree with a false last state."""
    fit, store = trained
    states = [list(trial.states) for trial in fit.trials]
    last = read_state(store.load(states[fit.best][-1]))
    false = replace(last, result=replace(last.result, test=last.result.baseline))
    states[fit.best][-1] = store.save(schema.encode(false))
    write_training(
        Path("model"), finish_training(fit.plan, states, store.load), store.load, may_replace=True
    )
    return len(states[fit.best])


def test_each_verdict_says_what_was_repeated(run):
    plain, one, whole = run(*VERIFY), run(*RETRAIN, "--part", "2"), run(*RETRAIN)
    assert (plain.code, one.code, whole.code) == (3, 3, 0)
    assert "nothing ties them to a chain; the training was not repeated" in plain.out
    assert "your data gives 1 of its" in one.out
    assert "✓ your data gives this model" in whole.out
    for words in ("claimed scores", "not checked: the losses of the trials that lost"):
        assert [words in ran.out for ran in (plain, one, whole)] == [True, True, False]
    shutil.rmtree("model/states")
    assert run(*RETRAIN, "--part", "1", "--json").json["training"]["repeated"] == 1
    for part in ("2", "999"):
        assert "retraining_impossible" in error_of(run(*RETRAIN, "--part", part))


def test_every_file_is_checked(run):
    for name, content in contents("model").items():
        path = Path("model", name)
        path.write_bytes(content[:-2] + bytes([content[-2] ^ 1]) + content[-1:])
        ran = run(*VERIFY)
        assert ran.code == 1
        assert str(name) in (ran.err if name.name == "model.json" else difference(ran))
        path.write_bytes(content)
    Path("model/states/config.json").touch()
    assert "no part of this model" in difference(run(*VERIFY))


@pytest.mark.parametrize(
    ("name", "keys", "value", "cause"),
    [
        ("model.json", ("best", "score", "correct"), 1, "'best' does not follow"),
        ("features.json", ("label", "classes"), ["yes", "no"], "features.json"),
        ("training.json", ("inputs", 0), format_cid(OTHER), "hash of the data"),
        ("training.json", ("options", "seed"), 7, "does not follow from training.json"),
        ("training.json", ("trials", "BEST", "recipe", "seed"), 7, "another recipe"),
        ("training.json", ("trials", "BEST", "states", 0), format_cid(OTHER), "1.state"),
        ("training.json", ("trials", "BEST", "validation_loss"), 1, "another validation loss"),
    ],
)
def test_a_changed_value_is_named(run, trained, name, keys, value, cause):
    change_json(name, [trained[0].best if key == "BEST" else key for key in keys], value)
    assert cause in difference(run(*VERIFY))


def test_other_data_is_named(run):
    changed = ROWS.copy()
    changed.loc[0, "ill"] = "yes"
    for rows, cause in ((changed, "a label"), (ROWS[1:], "299 usable rows, not 300")):
        rows.to_csv("rows.csv", index=False)
        assert cause in difference(run(*RETRAIN))
    ROWS.drop(columns="ill").to_csv("rows.csv", index=False)
    assert "'ill'" in error_of(run(*RETRAIN))


def test_only_retraining_finds_a_consistent_forgery(run, trained):
    last = forge_scores(trained)
    assert "not clearly better than a constant" in run(*VERIFY).err
    assert run(*RETRAIN, "--part", "1").code == 3
    for more in ((), ("--part", str(last))):
        assert f"part {last} of trial" in difference(run(*RETRAIN, *more))
    fit, store = trained
    trials = list(fit.trials)
    trials[1 - fit.best] = replace(trials[1 - fit.best], validation_loss=9.0)
    plan = replace(fit.plan, options=replace(fit.plan.options, search=1))
    for changes, cause in (({"trials": trials}, "validation loss"), ({"plan": plan}, "options")):
        write_training(Path("model"), replace(fit, **changes), store.load, may_replace=True)
        assert cause in difference(run(*RETRAIN))


def test_the_commands_and_a_hub_take_the_folder(run):
    assert len(run("model", "predict", "model", "rows.csv").out.splitlines()) == 301
    assert run("model", "score", "model", "rows.csv", "--json").json["metrics"]["accuracy"] > 0.8
    assert "baseline" in run("model", "show", "model").out
    assert run("model", "fairness", "model", "rows.csv", "--group", "sex").code == 0
    assert "give a table" in error_of(run("model", "fairness", "model"))
    receipt = trio.run(receipt_of, HubAgent("model", ALICE, open_served_folder(Path("model"))))
    checks = verify_answer_offline(receipt, "model")
    assert recompute_answer(checks, receipt, load_model("model")).differences == ()


@pytest.mark.usefixtures("keys")
def test_dataset_training_and_record_lead_to_each_other(run, node, trained):
    async def register_and_buy():
        async with Client(node.url) as client:
            datasets, warnings = DatasetClient(client, ALICE), []
            await datasets.pump_in("rows.csv", "rows")
            use = DataUse((await datasets.register("rows"),), Purpose.COMMERCIAL)
            await check_training_data(client, ALICE, Path("rows"), use, pytest.fail)
            await check_training_data(client, ALICE, Path("rows.csv"), use, warnings.append)
            assert "is not compared" in warnings[0]
            ROWS[1:].to_csv("other.csv", index=False)
            await datasets.pump_in("other.csv", "other")
            for key, code in ((BOB, "use_not_allowed"), (ALICE, "content_mismatch")):
                with pytest.raises(Invalid, match=code):
                    await check_training_data(client, key, Path("other"), use, pytest.fail)
        await node.stop()
        id = await buy(node.backend, node.url, trained, use)
        await node.begin()
        return use.datasets[0].hex(), id.hex()

    dataset, training = node.call(register_and_buy)
    bought = contents("bought")
    proofs = bought.pop(Path("proofs.cbor"))
    assert bought == contents("model")
    kept, naming = set(node.backend.blobs), ("--name", "heart", "--key")
    assert "not_submitter" in error_of(run("model", "publish", "bought", *naming, "bob"))
    assert "model import" in error_of(run("model", "publish", "model", *naming, "alice"))
    assert set(node.backend.blobs) == kept
    assert training[:16] in run("model", "publish", "bought", *naming, "alice").out
    for text in (
        run("verify", "model", "bought").out,
        run("model", "show", "bought").out,
        run("model", "show", "heart", "--json").out,
        run("model", "export", "heart", "-o", "exported").out,
        Path("exported/README.md").read_text(),
    ):
        assert training in text
        assert dataset in text
    assert "and of the last state of training" in run("verify", "model", "exported").out
    assert "model heart@1" in run("data", "lineage", dataset, "--plot", "lineage.svg").out
    assert "model heart@1" in Path("lineage.svg").read_text()
    assert "imported" in run("model", "import", "model", *naming, "alice").out
    forge_scores(trained)
    Path("model/proofs.cbor").write_bytes(proofs)
    assert "the chain has other hashes" in difference(run(*VERIFY))


async def test_a_record_with_other_weights_than_its_training_is_found(trained):
    async with serving() as served, Client(served.url) as client:
        await buy(solo := served.backend, served.url, trained)
        action, blobs = await draft_training_record(client, ALICE.address, "bought", "heart")
        parameters = trained[0].model.parameters.copy()
        parameters[-1] += 1
        await client.blobs.put_missing([*blobs, weights := write_parameters(parameters)])
        await solo.act((ALICE, replace(action, weights=cid_of(weights))))
        await export_model(client, 1, "exported")
    (found,) = verify_folder("exported").differences
    assert "gave other weights" in found


async def test_audits_the_dao_and_bonded_agents_take_the_record(trained, tmp_path):
    async with open_chain() as chain:
        solo, client = chain.solo, chain.client
        await buy(solo, chain.url, trained)
        action, blobs = await draft_training_record(client, ALICE.address, "bought", "heart")
        await client.blobs.put_missing(blobs)
        await solo.act((ALICE, action))
        archivist = Archivist(solo.chain, store := BlobStore(tmp_path / "b", blob_bytes_max=9))
        archivist.collect(10**9)
        store.close()
        assert {*map(cid_of, blobs)} <= dict(archivist.missing_models).keys()
        draft = draft_standard("loans", ROWS, "ill", ["sex"], GateLimits())
        solo.blobs.put(draft.rows)
        await solo.act((ALICE, draft.spec))
        asked = CountGroups(draft.spec, action.model, action.weights, action.features, 3)
        counted = answer_audit(asked, [*map(solo.blobs.get, asked.blobs)]).answer.finding
        assert [tally.rows for tally in counted.tallies] == [150, 150, 0]
        await audit(solo, 2, 1, counted)
        assert (await verify_audit(client, 2, 1)).differences == ()
        gate = replace(OPEN.gate, limits=draft.spec.limits)
        await chain.enact(replace(OPEN, gate=gate), promote(2))
        assert (await chain.register("dao/loans")).served.number == 2
        receipt = await receipt_of(await chain.register("bought", bond=AIOS), client)
        checks = recompute_answer(await verify(chain, receipt), receipt, load_model("model"))
        assert checks.differences == ()
