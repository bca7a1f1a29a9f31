"""The model of a study gets a record, an audit, a promotion, a bonded agent and disputes."""

import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pandas as pd
import pytest
import trio

from compute.answers.skills import canonical
from compute.export.model import load_model
from compute.export.tabular import as_tabular, as_trained
from compute.features.encoding import encode_features, stamp_features
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_folder
from compute.models.registry import FAMILIES, numbered_family
from compute.sdk.agents import HubClient, recompute_answer
from compute.sdk.models import fetch_model
from compute.sdk.publishing import draft_publishing
from compute.sdk.standards import draft_standard
from compute.sdk.study_folder import save_study
from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.model_folder import read_training, write_adapted
from compute.studies.protocol import StudyMember, join_study, steps_needed
from compute.studies.result import ResultTable
from compute.studies.rules import DisclosureRules
from compute.studies.sealing import box_key, result_secret
from compute.studies.settings import write_settings
from compute.studies.statement import state_model
from compute.verify.answers import repeat_answer
from compute.verify.audits import answer_audit, verify_audit
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents.queries import GetDispute, get_dispute
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.studies.records import StudyAgreement
from p2p_aios.node.archivist import Archivist
from p2p_aios.sdk import Client
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.types.answers import RepeatAnswer, ReportDispute, SealDispute
from p2p_aios.types.money import Transfer
from p2p_aios.types.pretrained import NONE_ALLOWED
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.standards import CountGroups, GateLimits
from p2p_aios.types.studies import SignResult
from p2p_aios.units import AIOS, ZERO_HASH
from tests.cli.test_cli_model import error_of
from tests.explorer.auditing import audit
from tests.hub.chain import open_chain
from tests.hub.serving import open_hub
from tests.hub.test_following import signed_again, verify
from tests.ledger.governance.test_changes import OPEN, promote
from tests.ledger.studies.sites import OFFER
from tests.rpc.world import ALICE, BOB, PEER, WORKER
from tests.studies.local import rows_of
from tests.studies.test_protocol import members_of, request

SITES = (BOB, PEER, WORKER)
RULES = DisclosureRules(allows_trees=True, allows_publishing=True)
AGES = 20 + np.arange(300) * 7 % 61
FRAME = pd.DataFrame({"age": AGES, "sex": np.resize(["f", "m"], 300), "visits": AGES**2 // 900})
FRAME["ill"] = np.where(AGES + np.arange(300) % 11 > 55, "yes", "no")
ROW = {"age": 70, "sex": "f"}
FOREST = {"label": "ill", "model": "trees", "rounds": 2, "depth": 2}
POISSON = {"label": "visits", "model": "linear", "goal": "poisson"}


async def train(solo, url, folder, **options):
    settings = ALGORITHM.make(columns=list(ROW), **options)
    rows = [rows_of(FRAME[n::3], ALGORITHM.needs(settings)) for n in range(3)]
    asked = {"settings": write_settings(settings), "steps_max": steps_needed(ALGORITHM)}
    spec = replace(request(ALICE, SITES), kind=ALGORITHM.kind, result_key=bytes(32), **asked)
    spec = replace(spec, result_key=box_key(result_secret(ALICE, spec)))
    offer = replace(OFFER, kinds=(ALGORITHM.kind,), submitters=(ALICE.address,))
    await solo.act(*((ALICE, Transfer(site.address, AIOS)) for site in SITES))
    await solo.act(*((site, offer) for site in SITES))
    (study,) = await solo.act((ALICE, spec))
    joins = tuple(join_study(solo.chain_id, study, key, sha256(key.secret), RULES) for key in SITES)
    await solo.act(*zip(SITES, joins, strict=True))
    members = members_of(StudyAgreement(spec, joins), solo.chain_id, study, SITES)
    while True:
        actions, messages = zip(*map(StudyMember.answer, members, rows), strict=True)
        await solo.act(*zip(SITES, actions, strict=True))
        if isinstance(actions[0], SignResult):
            break
        for member in members:
            member.absorb(messages)
    solo.blobs.put(messages[0])
    async with Client(url) as client:
        await save_study(client, study, ALICE, folder)


async def receipt_of(agent, client=None):
    async with open_hub([agent], client) as url, HubClient(url) as hub:
        return (await hub.add_proofs(await hub.ask(agent.name, arguments=ROW))).receipt


def lie_about(receipt):
    other = receipt.output | {"decision": 0}
    return signed_again(replace(receipt, output=other), output=sha256(canonical(other)))


async def dispute(solo, receipt, finding):
    (id,) = await solo.act((BOB, receipt.dispute))
    seal = answer_seal(solo.chain_id, id, solo.key.address, finding, ZERO_HASH)
    await solo.act((solo.key, SealDispute(id, seal)))
    await solo.act((solo.key, ReportDispute(id, finding, ZERO_HASH)))
    return (await solo.read(get_dispute, GetDispute(id))).status.name


@pytest.mark.parametrize(
    ("options", "kind"), [(FOREST, ("Forest", "BINARY")), (POISSON, ("LinearModel", "POISSON"))]
)
async def test_audits_the_dao_agents_and_disputes_work_with_it(options, kind, tmp_path):
    async with open_chain() as chain:
        solo, client, folder = chain.solo, chain.client, tmp_path / "joint"
        await train(solo, chain.url, folder, publish=True, **options)
        action, blobs = await draft_publishing(client, ALICE.address, folder, "joint")
        await client.blobs.put_missing(blobs)
        await solo.act((ALICE, action))
        model = await fetch_model(client, 2)
        assert (type(as_tabular(model)).__name__, as_tabular(model).goal.name) == kind
        archivist = Archivist(solo.chain, store := BlobStore(tmp_path / "b", blob_bytes_max=9))
        archivist.collect(10**9)
        store.close()
        assert len({*map(cid_of, blobs)} & dict(archivist.missing_models).keys()) == 3

        def finding_of(work, asked):
            return work(asked, [*map(solo.blobs.get, asked.blobs)]).answer.finding

        named = action.statement.model, action.statement.weights, action.statement.features
        goal = model.family.spec.objective.name.lower()
        draft = draft_standard("loans", FRAME, options["label"], ["sex"], GateLimits(), goal=goal)
        standard = draft.spec
        solo.blobs.put(draft.rows)
        await solo.act((ALICE, standard))
        counted = finding_of(answer_audit, counting := CountGroups(standard, *named, 3))
        assert [tally.rows for tally in counted.tallies] == [150, 150, 0]
        await audit(solo, 2, 1, counted)
        assert (await verify_audit(client, 2, 1)).differences == ()
        numbered_family.cache_clear()
        with patch.dict(FAMILIES, clear=True), pytest.raises(Invalid, match="recipe_too_new"):
            await verify_audit(client, 2, 1)  # A machine without the family gives no verdict.
        await chain.enact(
            replace(OPEN, gate=replace(OPEN.gate, limits=standard.limits)), promote(2)
        )
        assert (await chain.register("dao/loans", bond=AIOS)).served.number == 2

        true = await receipt_of(await chain.register(str(folder), bond=AIOS), client)
        assert true.output["decision"] == pytest.approx(load_model(folder).predict([ROW])[0])
        assert true.output["reasons"][0]["feature"] == "age"
        checks = recompute_answer(await verify(chain, true), true, model)
        assert (checks.differences, checks.stated) == ((), action.statement.stated)
        repeating = RepeatAnswer(true.question, *named, NONE_ALLOWED, 3)
        assert await dispute(solo, true, finding_of(repeat_answer, repeating)) == "DISMISSED"
        assert (
            await dispute(solo, lie_about(true), finding_of(repeat_answer, repeating)) == "UPHELD"
        )

        # Before version 3 of learning, all say what a program without this family says.
        columns = tuple(
            replace(column, notation=None) if hasattr(column, "notation") else column
            for column in model.features.features
        )
        plain = stamp_features(replace(model.features, features=columns, decision=None))
        first = solo.blobs.put(encode_features(plain))
        older = {"features": first, "learning": 2}
        assert finding_of(answer_audit, replace(counting, **older)).unfit == "recipe_too_new"
        with pytest.raises(Invalid, match="recipe_too_new"):
            finding_of(repeat_answer, replace(repeating, **older))


@pytest.fixture
def trained(node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def train_and_adapt(**options):
        with node.paused():
            node.call(lambda: train(node.backend, node.url, "joint", **FOREST, **options))
        joint = load_model("joint")
        own = as_tabular(joint)
        adapted = as_trained(joint.features, replace(own, bias=own.bias + 2**20))
        write_adapted(Path("own"), Path("joint"), adapted, ResultTable((), ()), rows=9, method="")

    return train_and_adapt


@pytest.mark.usefixtures("keys")
def test_commands_say_that_the_sites_have_stated_the_scores(run, node, trained):
    trained(publish=True)
    kept, naming = set(node.backend.blobs), ("--name", "heart", "--key")
    assert "not_submitter" in error_of(run("model", "publish", "joint", *naming, "bob"))
    for command in ("publish", "import"):
        assert "stays there" in error_of(run("model", command, "own", *naming, "alice"))
    assert set(node.backend.blobs) == kept
    auc = pd.read_csv("joint/metrics.csv", index_col=0).estimate["auc"]
    for text in (
        run("model", "publish", "joint", *naming, "alice").out,
        run("model", "list").out,
        run("model", "show", "heart").out,
        run("model", "export", "heart").out,
        run("verify", "model", "model").out,
        Path("model/README.md").read_text(),
    ):
        assert "stated by the sites" in text
        assert f"AUC {auc:.3f}" in text
    assert "already_published" in error_of(run("model", "publish", "joint", *naming, "alice"))
    assert "imported" in run("model", "import", "joint", *naming, "alice").out
    result = read_training(Path("joint")).result
    noisy = replace(result, facts={"epsilon": 0.1, "delta": 1e-6})
    assert state_model(ZERO_HASH, noisy, b"")[0].stated.guarantee == Guarantee(10**8, 10**12)


@pytest.mark.usefixtures("keys")
def test_without_consent_it_is_served_but_never_uploaded(run, node, trained):
    trained()
    kept = set(node.backend.blobs)
    for command in ("publish", "import"):
        refused = run("model", command, "joint", "--name", "heart", "--key", "alice")
        assert "publishing_not_agreed" in error_of(refused)
    assert set(node.backend.blobs) == kept
    for folder, other in (("joint", "own"), ("own", "joint")):
        true = trio.run(receipt_of, HubAgent(folder, ALICE, open_served_folder(Path(folder))))
        assert true.proofs is None
        checking = ("verify", "answer", "answer.json", "--recompute")
        for receipt, given, words in (
            (true, folder, "its model is that of the folder; it gives this answer again"),
            (true, other, "not of the model in this folder"),
            (lie_about(true), folder, "gives another answer"),
        ):
            Path("answer.json").write_text(json.dumps(receipt.to_json()))
            told = run(*checking, "--model", given)
            assert words in told.out + told.err
            if given == folder:  # It is found by the agent's name.
                found = run(*checking)
                assert (found.code, found.out) == (told.code, told.out)
    Path("own").rename("moved")
    Path("joint").rename("own")  # the right name, with other weights
    missed = run(*checking)
    assert (missed.code, "model_folder_missing" in missed.err) == (3, True)
