"""The page on which a person tries the agents of a hub."""

import json
from base64 import b64decode
from dataclasses import replace

import pyarrow as pa
import pytest
import trio

from compute.answers.receipts import read_receipt
from compute.exact.parameters import write_parameters
from compute.features.document import BasketFeature, ClassLabel, FeaturesDocument, TextFeature
from compute.features.encoding import encode_features
from compute.hub.access import ApiKey
from compute.hub.acting.file import ListedServer, ListedTools
from compute.hub.agents import HubAgent
from compute.hub.following import fetch_served, open_served_base
from compute.hub.server import HubSettings, serve_hub
from compute.models.initial import initial_parameters
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.ledger.fairness.report import make_report
from p2p_aios.sdk import Client
from p2p_aios.types.model import ModelKind, ModelSpec, Objective
from p2p_aios.types.model_records import ImportModel
from tests.compute.export.training import FEATURES, SPEC, TRAIN, train
from tests.compute.images.pictures import COLOURS, coloured, saved, served_colours, write_model
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.explorer.auditing import MARKUP, TERMS, tallies_of
from tests.explorer.test_dao_pages import see
from tests.explorer.test_explorer_access import AXE, AXE_SCRIPT, ask
from tests.explorer.test_receipt_page import paste
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.hub.acting.acted import dictate, open_acting, open_shop
from tests.hub.acting.shop import ORDER
from tests.rpc.serving import serving
from tests.rpc.world import WORKER

pytestmark = [pytest.mark.slow, needs_chromium]
KEY = "a-key-of-some-length"
PROOFS = bytes(range(256))
CLASSES = ClassLabel(f"topic {MARKUP}", (MARKUP, "cards", "loans"))
TEXTS = FeaturesDocument(1, CLASSES, (TextFeature("text", 64),), (), 8)
BASKETS = replace(TEXTS, features=(BasketFeature("user", 3),))


async def open_agents(served):
    """Imported models: of a table, with a report; of texts; and one that recommends."""
    solo, linear = served.backend, ModelSpec(ModelKind.LINEAR, (64, 3))
    ranking = ModelSpec(ModelKind.LINEAR, (3, 3))
    texts = pa.table(
        {"text": ["my card", "a loan", MARKUP] * 20, CLASSES.name: ["cards", "loans", MARKUP] * 20}
    )
    models = {
        "plans": (FEATURES, SPEC, train(FEATURES, SPEC, TRAIN).parameters),
        "topics": (TEXTS, linear, train(TEXTS, linear, texts).parameters),
        "shop": (BASKETS, ranking, initial_parameters(ranking, b"")),
    }
    agents = []
    async with Client(served.url) as client:
        for number, (name, (features, spec, weights)) in enumerate(models.items(), 1):
            cids = map(solo.blobs.put, (write_parameters(weights), encode_features(features)))
            await solo.act((WORKER, ImportModel(name, spec, *cids)))
            agents.append(HubAgent(name, WORKER, await fetch_served(client, number)))
    agents[0].served.report = make_report(TERMS, Objective.CLASSIFICATION, tallies_of(0))
    agents[0].served.proofs = PROOFS
    return agents


async def submit(browser, form, **values):
    await browser.until(f"document.querySelector('{form}')")
    script = f"""{{
        const form = document.querySelector('{form}');
        for (const [name, value] of Object.entries({json.dumps(values)})) {{
            form.querySelector(`[name=${{name}}]`).value = value;
        }}
        form.querySelector("button").click();
    }}"""
    await browser.run(script)


async def test_a_person_with_a_key_asks_and_checks_the_receipt(tmp_path):
    async with (
        serving(routes=explorer_routes()) as served,
        browsing(tmp_path / "browser") as browser,
        trio.open_nursery() as nursery,
    ):
        settings = HubSettings(port=0, keys={"shop": ApiKey(KEY)})
        url = await nursery.start(serve_hub, await open_agents(served), settings)
        await browser.send("Page.navigate", url=url)
        await submit(browser, "form", key="wrong")
        await see(browser, "does not know this key")
        await browser.run(AXE_SCRIPT.read_text())
        assert await ask(browser, AXE) == []
        await submit(browser, "form", key=KEY)

        await submit(browser, "[data-skill=decide]", age="old", town="Lima")
        await browser.until("document.querySelector('.fault')?.innerText.includes('age')")
        await submit(browser, "[data-skill=decide]", age="11000")
        await see(browser, "age is far from what the model has learned", "joined is missing")
        await submit(browser, "[data-skill=decide]", age="30", joined="2023-01-01")
        await submit(browser, "[data-skill=classify]", text=MARKUP)
        await submit(browser, "[data-skill=recommend]", items="cards", top="2")
        await browser.until("document.querySelectorAll('[download]').length === 3")
        results = "[...document.querySelectorAll('.result')].map((each) => each.innerText)"
        assert await browser.run(results) == ["=free", MARKUP]
        await see(browser, "What each feature adds", f"town {MARKUP}", "0.373", "Recommended")
        assert await browser.run("document.querySelector('main img')") is None
        for width, theme in ((1280, "light"), (320, "dark")):
            await browser.show(width, theme=theme)
            assert await ask(browser, AXE) == []
            assert await browser.run("document.documentElement.scrollWidth") <= width
        assert [each for each in browser.complaints if "status of 40" not in each] == []

        await browser.send("Page.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
        await browser.run("document.querySelector('[download]').click()")
        with trio.fail_after(60):
            while not (file := tmp_path / "answer.json").exists():
                await trio.sleep(0.05)
        assert read_receipt(file).input == {"age": 30, "town": "Lima", "joined": "2023-01-01"}
        assert b64decode(read_receipt(file).proofs) == PROOFS
        await see(browser, f"{url}/v1", f"{url}/a2a/plans/")
        await browser.send("Page.navigate", url=served.url)
        await browser.until("document.querySelector('.live.on')")
        await visit(browser, "receipt")
        await paste(browser, file.read_text())
        await see(browser, "The receipt is genuine", "=free")
        nursery.cancel_scope.cancel()


async def test_a_person_uploads_an_image_and_sees_its_pixels(tmp_path):
    agent = HubAgent("colours", WORKER, served_colours(write_model(tmp_path / "colours")))
    (tmp_path / "red.tif").write_bytes(saved(coloured("red", size=(700, 700)), "TIFF"))
    (tmp_path / "notes.jpg").write_text("no image")
    async with browsing(tmp_path / "browser") as browser, trio.open_nursery() as nursery:
        url = await nursery.start(serve_hub, [agent], HubSettings(port=0))
        await browser.send("Page.navigate", url=url)
        await browser.until(field := "document.querySelector('[type=file]')")
        element = (await browser.send("Runtime.evaluate", expression=field))["result"]["objectId"]
        for name, words in (("notes.jpg", "this is no image"), ("red.tif", "16 × 16 pixels")):
            files = [str(tmp_path / name)]
            await browser.send("DOM.setFileInputFiles", objectId=element, files=files)
            await submit(browser, "form")
            await see(browser, words)
        assert await browser.run("document.querySelector('.result').innerText") == "red"
        corner = "document.querySelector('canvas').getContext('2d').getImageData(15, 15, 1, 1).data"
        assert await browser.run(f"[...{corner}]") == pytest.approx([*COLOURS["red"], 255], abs=12)
        await browser.run(AXE_SCRIPT.read_text())
        assert await ask(browser, AXE) == []
        nursery.cancel_scope.cancel()


async def test_a_person_sees_which_tools_an_agent_has_called(tmp_path, monkeypatch):
    dictate(monkeypatch)
    roomy = LLAMA | {"max_position_embeddings": 2048}
    chat = open_served_base(str(write_pretrained(tmp_path / "chat", roomy)))
    async with (
        open_shop([]) as url,
        open_acting(chat, ListedTools(servers=(ListedServer(url),))) as client,
        browsing(tmp_path / "browser") as browser,
    ):
        await browser.send("Page.navigate", url=client.url)
        await submit(browser, "[data-skill=chat]", text="order")
        await see(browser, "It uses tools", "Done.", "order {}", ORDER, "Taken on trust")
        await see(browser, f"Model {chat.base.id.hex()}")
