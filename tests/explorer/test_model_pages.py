"""Pages about models and about tasks of version 2, and the files that the browser makes."""

import json
from dataclasses import replace

import pytest
import trio

from compute.features.document import AnswerLabel, ImageFeature, TokenFeature
from compute.features.encoding import encode_features, format_features
from compute.sdk.models import export_model
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.sdk import Client
from p2p_aios.types.learning import CancelTask, DeclineSeat, NamedContributor, SeatRefusal
from p2p_aios.types.model import ModelKind, ModelSpec, Objective
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import PretrainedBase
from tests.compute.export.training import PLAN, TRAIN, register_worker, train_on_chain
from tests.compute.features.samples import DOCUMENT, fit_features
from tests.compute.features.shopping import GROCERIES
from tests.explorer.auditing import TERMS
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, TASK, WORKER

pytestmark = [pytest.mark.slow, needs_chromium]
TEXT = "document.querySelector('main').innerText"
MAKER = "import('/explorer/proof/model_files.js')"
CHECKING = "import('/explorer/frame/checking.js').then(({ checking }) => checking)"
MODEL_READS = [
    ("model.get", {"number": 1}),
    ("model.list", {}),
    ("model.list", {"before": 2, "limit": 5}),
    ("model.find", {"owner": format_address(WORKER.address), "name": "plans"}),
    ("model.find", {"owner": format_address(ALICE.address), "name": "plans", "version": 1}),
]
WORDS = "<img src=x> no column 'age'"
TOKENS = TokenFeature("chat", PretrainedBase(f"a/b@{'0' * 40}", bytes(32), 2**33), 128, True)
CHATS = replace(DOCUMENT, label=AnswerLabel("chat"), features=(TOKENS,))
SCANS = replace(
    DOCUMENT, version=2, features=(ImageFeature("file", TOKENS.base, 112, (-9, 2**32)),)
)


async def make_models(solo):
    """A regression, an import, and a cancelled task with a refusal. Returns both tasks."""
    features = fit_features(TRAIN, "age").document
    spec = ModelSpec(ModelKind.MLP, (features.width, 8, 1), objective=Objective.REGRESSION)
    await register_worker(solo)
    plan, named = replace(PLAN, learning_rate=10**7), (NamedContributor(WORKER.address, 300),)
    trained = await train_on_chain(solo, spec, features, plan=plan, contributors=named)
    await solo.act((WORKER, ImportModel("plans", TASK.model, solo.blobs.put(b"x"), None)))
    (refused,) = await solo.act((ALICE, TASK))
    await solo.finalize()
    declining = DeclineSeat(refused, 0, SeatRefusal("column_missing", WORDS, True))
    # In the next block, the task would end by itself.
    await solo.act((WORKER, declining), (ALICE, CancelTask(refused)))
    return trained, refused


def lie_about_models(solo):
    """From now on, it hides the newest model of a list, and gives other weights for a model."""
    read = solo.read

    async def lie(query, *arguments, **options):
        truth = await read(query, *arguments, **options)
        if not query.name.startswith("model."):
            return truth
        return truth[1:] if isinstance(truth, tuple) else replace(truth, best=TASK.test_shard)

    solo.read = lie


async def read_pages(browser, url, pages):
    """Wait for the texts of each page, and then until the browser checks its reads."""
    await browser.send("Page.navigate", url=url)
    await browser.until("document.querySelector('.live.on')")
    for path, texts in pages.items():
        await visit(browser, path)
        for text in texts:
            await browser.until(f"{TEXT}.includes({text!r})")
    await browser.run(f"{CHECKING}.then((checking) => {{ globalThis.checking = checking; }})")
    await browser.until("checking.phase === 'ready'")


async def mark_of(browser, read):
    return await browser.run(f"checking.read(...{json.dumps(read)}).then((r) => r.mark)")


async def test_models_are_shown_found_and_downloaded(tmp_path):
    async with serving(routes=explorer_routes()) as served, browsing(tmp_path) as browser:
        trained, refused = await make_models(served.backend)
        async with Client(served.url) as client:
            await export_model(client, 1, tmp_path / "model")
        pages = {
            "models": ("RMSE 1", "Unchecked"),
            "model/2": ("No task has scored",),
            f"task/{trained.hex()}": ("R²", "no guarantee", "with 300 rows", "plans@1"),
            f"task/{refused.hex()}": (WORDS, "Cancelled by its submitter"),
            f"round/{refused.hex()}/0": (WORDS,),
            "search/plans": (format_address(ALICE.address), format_address(WORKER.address)),
            f"search/{format_address(ALICE.address)}%2Fplans": ("Learning curve",),
        }
        await read_pages(browser, served.url, pages)
        of_task = [("learn.get", {"id": trained.hex()}), ("learn.rounds", {"task": trained.hex()})]
        for read in (*MODEL_READS, *of_task):
            mark = await mark_of(browser, read)
            assert (mark["state"], {*mark["except"]} - {"reason", "bond"}) == ("proven", set())

        await browser.send("Page.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
        for place, name in enumerate(("model.safetensors", "features.json")):
            await browser.until("!document.querySelector('.turns [aria-disabled=true]')")
            await browser.run(f"document.querySelectorAll('.turns button')[{place}].click()")
            with trio.fail_after(60):
                while not (tmp_path / name).exists():
                    await trio.sleep(0.05)
            assert (tmp_path / name).read_bytes() == (tmp_path / "model" / name).read_bytes()

        grouped = replace(DOCUMENT, fairness=replace(TERMS, positive="yes"))
        for document in (grouped, GROCERIES, CHATS, SCANS):
            cid = format_cid(served.backend.blobs.put(encode_features(document)))
            make = f"{MAKER}.then((maker) => maker.makeFeatures('{cid}'))"
            assert bytes(await browser.run(f"{make}.then(Array.from)")) == format_features(document)
        lie_about_models(served.backend)
        for read in MODEL_READS:
            mark = await mark_of(browser, read)
            assert mark["state"] == "wrong", read
        await browser.run(
            "import('/explorer/frame/connection.js')"
            ".then(({ connection }) => { connection.call = async () => 'AAAA'; })"
        )
        assert await browser.run(f"{make}.catch((fault) => fault.code)") == "blob_mismatch"
        assert browser.complaints == []
