"""The page that checks a receipt comes to the verdicts of `aios verify answer`."""

import json
from dataclasses import replace

import pytest

from compute.answers.receipts import hash_steps, sign_claim
from compute.export.manifest import plain_features
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.solo.chain import open_solo
from p2p_aios.types.answers import Skill
from p2p_aios.types.datasets import DataUse, Purpose
from p2p_aios.types.governance import ExecuteProposal
from p2p_aios.types.model import ModelKind, ModelSpec, Objective
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import EmbeddingRule, Pooling
from p2p_aios.units import ZERO_HASH
from tests.explorer.answering import AGENT, INPUT, OUTPUT, claim_of, signed
from tests.explorer.auditing import MARKUP, train_fairly
from tests.explorer.deploying import GAS
from tests.explorer.governing import QUICK, await_state, govern
from tests.explorer.memory import register
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_dao_pages import see
from tests.explorer.test_explorer_access import AXE_SCRIPT, check_access
from tests.explorer.visiting import needs_chromium, visit
from tests.rpc.world import ALICE, TASK, VALIDATOR, WORKER

pytestmark = [pytest.mark.slow, needs_chromium]
CHECK = """async (text) => {
    const { checkAnswer } = await import("/explorer/proof/answers.js");
    const { openChecker } = await import("/explorer/proof/open.js");
    globalThis.light ??= (await openChecker(proof.call)).checker.light;
    const { verdict, reasons, notes = [] } = await checkAnswer(light, text);
    return [verdict, ...reasons, ...notes].join(" ");
}"""
PLAIN = """async (spec) => (await import("/explorer/proof/model_files.js")).plainFeatures(spec)"""
LISTEN = """{
    const send = WebSocket.prototype.send;
    globalThis.sent = [];
    WebSocket.prototype.send = function (text) { sent.push(text); send.call(this, text); };
}"""
OTHER = cid_of(b"other")


async def check_verdicts(browser, cases):
    """cases: (a receipt, its JSON or any text; the verdict; words of its reasons or notes)."""
    values = [case.to_json() if hasattr(case, "claim") else case for case, *_ in cases]
    texts = [value if isinstance(value, str) else json.dumps(value) for value in values]
    for found, (_, verdict, why) in zip(await verdicts(browser, CHECK, texts), cases, strict=True):
        assert found["value"].startswith(verdict), (why, found)
        assert why in found["value"] if why else found["value"] == verdict


def changed(receipt):
    """What others can make of a receipt without its key."""
    good, text = receipt.to_json(), json.dumps(receipt.to_json())

    def claiming(**fields):
        return good | {"claim": good["claim"] | fields}

    return [
        (json.loads(text, parse_int=float), "genuine", ""),
        (good | {"proofs": "AAAA"}, "genuine", ""),
        ({"output": {}, "receipt": good}, "genuine", "What stands around"),
        (good | {"input": INPUT | {"age": 40}}, "false", "The input is not"),
        (good | {"output": OUTPUT | {"decision": "no"}}, "false", "The output is not"),
        (text.replace('"age"', '"__proto__": 1, "age"'), "false", "The input is not"),
        (claiming(seed=1), "false", "The signature"),
        (good | {"chain": ZERO_HASH.hex()}, "false", "The signature"),
        (good | {"signer": "00" * 33}, "false", "The signature"),
        (text[:-1], "malformed", "not JSON"),
        *((value, "malformed", "it needs") for value in ("null", "[]", "7", {"receipt": None})),
        (text.replace('"age"', '"age": 17, "age"'), "malformed", "twice"),
        (text.replace("null", "1e999", 1), "malformed", "too large"),
        (good | {"input": {"text": "\ud800"}}, "malformed", "UTF-8"),
        (good | {"input": {"text": "x" * 70_000}}, "malformed", "larger than"),
        (good | {"input": {"pixels": "A" * 200_704}}, "false", "The input is not"),
        ("[" * 100_000 + "]" * 100_000, "malformed", "nested"),
        (good | {"verified": True}, "malformed", "`verified`"),
        (claiming(is_ai_generated="yes"), "malformed", "`is_ai_generated`"),
        (claiming(skill="guess"), "malformed", "guess"),
        (claiming(version=3), "malformed", "`version`"),
        (claiming(version=7), "unproven", "newer AIOS"),
        (good | {"steps": [{}]}, "false", "The steps are not"),
        ({"receipts": [good, good]}, "unproven", "list of receipts"),
        ({"receipts": [claiming(base={"name": "a/b"})]}, "unproven", "pretrained"),
    ]


def of_version_4(solo, claim):
    steps = ({"result": MARKUP},)
    bare = signed(solo, claim, rules=3, steps=hash_steps(steps))
    return [
        (signed(solo, claim, rules=3, skill=Skill.RERANK), "genuine", "answers of version 3"),
        (signed(solo, claim, rules=4), "genuine", "answers of version 4"),
        (signed(solo, claim, rules=5), "genuine", "answers of version 5"),
        (replace(bare, steps=steps), "genuine", "only the command checks that they follow"),
        (replace(bare, steps=({"result": "other"},)), "false", "The steps are not"),
        (bare, "false", "The steps are not"),
        (bare.to_json() | {"steps": [7]}, "malformed", "`steps`"),
        (signed(solo, claim, rules=3, arithmetic=2), "malformed", "`arithmetic`"),
        (signed(solo, claim, rules=2, steps=ZERO_HASH), "malformed", "`steps` is missing"),
    ]


def misclaimed(solo, claim, imported):
    """What a signer can claim. `claim` is of agent 1 and a trained model."""

    def saying(base=claim, **changes):
        return signed(solo, base, **changes)

    unrecorded = replace(claim, agent=None, model=None)
    return [
        (saying(), "genuine", ""),
        (saying(imported, rules=2, embedding=EmbeddingRule(Pooling.CLS, 9, True)), "genuine", ""),
        (saying(rules=2), "genuine", "takes disputes"),
        (saying(imported), "genuine", ""),
        (saying(imported, features=OTHER), "genuine", "the chain names none"),
        (saying(unrecorded, weights=cid_of(b"model 0")), "genuine", ""),
        (saying(unrecorded, weights=OTHER), "false", "The weights"),
        (saying(unrecorded, task=ZERO_HASH), "false", "does not have its task"),
        (saying(unrecorded, task=None), "malformed", "neither a model nor a task"),
        (saying(weights=cid_of(b"model 0")), "false", "The weights"),
        (saying(task=None), "false", "The weights"),
        (saying(features=OTHER), "false", "The features"),
        (saying(height=1), "false", "did not exist"),
        (saying(is_ai_generated=False), "false", "The mark"),
        (saying(model=9), "false", "no model 9"),
        (saying(agent=9), "false", "no agent 9"),
        (saying(key=ALICE), "false", "is not agent 1"),
        (saying(name="other"), "false", "is not agent 1"),
        (saying(imported, agent=1), "false", "had to answer with model 1"),
        (replace(saying(), signed=sign_claim(WORKER, ZERO_HASH, claim)), "foreign", "0" * 64),
    ]


async def paste(browser, text):
    await browser.run("document.querySelector('textarea').select()")
    await browser.run("document.querySelector('textarea').focus()")
    await browser.send("Input.insertText", text=text)
    await browser.run("document.querySelector('.receipt button').click()")


async def test_a_receipt_is_checked_and_leads_back_to_the_data(tmp_path):
    async with open_solo(QUICK, VALIDATOR) as solo:
        dataset = await register(solo, WORKER, "clinic")
        task = await train_fairly(solo, 3, data=DataUse((dataset,), Purpose.HEALTH_RESEARCH))
        await solo.act((WORKER, AGENT), (WORKER, ImportModel("digits", TASK.model, OTHER, None)))
        claim, imported = await claim_of(solo, 1), await claim_of(solo, None, 2)
        receipt = signed(solo, claim)
        async with proving(tmp_path / "browser", solo) as browser:
            await check_verdicts(browser, [*changed(receipt), *misclaimed(solo, claim, imported)])
            await check_verdicts(browser, of_version_4(solo, claim))
            regression = ModelSpec(ModelKind.LINEAR, (3, 1), objective=Objective.REGRESSION)
            specs = regression, ModelSpec(ModelKind.LOGISTIC, (3, 1))
            assert await verdicts(browser, PLAIN, [schema.to_json(spec) for spec in specs]) == [
                {"value": format_cid(plain_features(spec).cid)} for spec in specs
            ]

            await browser.run(LISTEN)
            await visit(browser, "receipt")
            await paste(browser, json.dumps(receipt.to_json()))
            await see(browser, "is genuine", "--recompute", f"{MARKUP}: 1", "clinic", "Parity gap")
            links = await browser.run("[...document.querySelectorAll('main a')].map((a) => a.hash)")
            pages = "agent/1", "model/1", f"task/{task.hex()}", f"dataset/{dataset.hex()}"
            assert {f"#/{page}" for page in pages} <= {*links}
            assert await browser.run("document.querySelector('main img')") is None
            sent = await browser.run("sent.join()")
            assert "state.proof" in sent
            assert not any(own in sent for own in (MARKUP, claim.input.hex(), claim.output.hex()))
            assert browser.complaints == []
            await browser.run(AXE_SCRIPT.read_text())
            for width, theme in ((1280, "light"), (320, "dark")):
                await browser.show(width, theme=theme)
                await check_access(browser, width)

            await paste(browser, json.dumps(signed(solo, imported).to_json()))
            await see(browser, "no registered agent", "the model was imported")
            file = tmp_path / "answer.json"
            file.write_text(json.dumps(receipt.to_json() | {"output": {"decision": "forged"}}))
            field = "document.querySelector('[type=file]')"
            found = (await browser.send("Runtime.evaluate", expression=field))["result"]
            await browser.send(
                "DOM.setFileInputFiles", files=[str(file)], objectId=found["objectId"]
            )
            await see(browser, "The receipt is false", "answer.json")
            assert not await browser.run("document.body.innerText.includes('forged')")

            prove = solo.prove_state
            solo.prove_state = lambda _, height: prove(b"\x00", height)
            await check_verdicts(browser, [(receipt, "unproven", "proof is false")])


async def test_an_agent_of_a_channel_is_held_to_the_model_of_its_time(tmp_path):
    async with open_solo(QUICK, VALIDATOR) as solo:
        await govern(solo)
        await solo.act((WORKER, replace(AGENT, model=None, channel="income")))
        before = await claim_of(solo, 1, 3)
        await await_state(solo, 7, ProposalState.READY)
        await solo.act((ALICE, ExecuteProposal(7, GAS, ())))
        now = await claim_of(solo, 1, 2)
        cases = [
            (signed(solo, before), "genuine", ""),
            (signed(solo, now), "genuine", ""),
            (signed(solo, before, height=now.height), "false", "had to answer with model 2"),
            (signed(solo, before, height=before.height - 1), "false", "agent did not exist"),
            (signed(solo, before, height=10**9), "false", "had to answer with model 2"),
        ]
        forgotten = before.height - 2
        cases += [
            (signed(solo, before, height=forgotten), "false", "has taken it back"),
            (signed(solo, await claim_of(solo, 1), height=forgotten), "genuine", "another one"),
        ]
        prove = solo.prove_block
        solo.prove_block = lambda height: prove(0 if height == forgotten else height)
        async with proving(tmp_path, solo) as browser:
            await check_verdicts(browser, cases)
            await visit(browser, "agent/1")
            await see(browser, "dao/income", "model 2 (digits@2)", "Checked here")
