"""Agents of images: uploads in every protocol, their limits, and receipts with pixels."""

import json
from base64 import b64decode, b64encode

import httpx
import mcp
import numpy as np
import pytest
import trio
from PIL import Image

from compute.answers.receipts import parse_receipt
from compute.exact.parameters import write_parameters
from compute.features.encoding import encode_features
from compute.hub import uploads
from compute.hub.agents import HubAgent
from compute.images.decoding import read_image
from compute.sdk.agents import HubClient, verify_answer_offline
from compute.verify.answers import repeat_answer
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents.disputes import OVERHEAD_BYTES
from p2p_aios.types.answers import RepeatAnswer
from p2p_aios.types.model_records import ImportModel
from p2p_aios.types.pretrained import AcceptBases, AcceptedBases, AllowedBases
from p2p_aios.types.transaction import TRANSACTION_BYTES_MAX
from p2p_aios.units import AIOS
from tests.compute.images.pictures import (
    colour_model,
    coloured,
    deep_png,
    png,
    saved,
    served_colours,
    tiff,
    write_model,
)
from tests.hub.serving import agents_of, checked_output, hub_in_thread, open_hub
from tests.rpc.world import ALICE, VALIDATOR

RED, LARGE = saved(coloured("red"), "JPEG"), saved(coloured("blue", size=(700, 700)), "TIFF")


def data_url(file):
    return f"data:image/jpeg;base64,{b64encode(file).decode()}"


@pytest.fixture(scope="module")
def colours(tmp_path_factory):
    return write_model(tmp_path_factory.mktemp("uploads") / "colours")


@pytest.fixture(scope="module")
def http(colours, models):
    agents = [HubAgent("colours", ALICE, served_colours(colours)), *agents_of(models, "intents")]
    with hub_in_thread(agents) as url, httpx.Client(base_url=url, timeout=60) as client:
        yield client


def chat(*files, model="colours"):
    parts = [{"type": "image_url", "image_url": {"url": url}} for url in files]
    content = [{"type": "text", "text": "What is this?"}, *parts]
    return {"model": model, "messages": [{"role": "user", "content": content}]}


def response(url):
    content = [{"type": "input_image", "image_url": url}]
    return {"model": "colours", "input": [{"role": "user", "content": content}]}


def a2a(url):
    parts = [{"raw": url.partition(",")[2], "mediaType": "image/tiff"}]
    message = {"messageId": "1", "role": "ROLE_USER", "parts": parts}
    return {"jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": {"message": message}}


@pytest.mark.parametrize(
    ("path", "body_of", "file"),
    [
        ("/agents/colours", lambda url: {"arguments": {"image": url}}, RED),
        ("/v1/chat/completions", chat, LARGE),
        ("/v1/responses", response, LARGE),
        ("/a2a/colours", a2a, LARGE),
    ],
    ids=["native", "chat", "responses", "a2a"],
)
def test_each_protocol_signs_the_resized_pixels(http, colours, path, body_of, file):
    # As PHP writes it.
    body = json.dumps(body_of(data_url(file))).replace("/", "\\/")
    receipt = parse_receipt(answer := http.post(path, content=body).json())
    assert receipt.input == {"pixels": b64encode(read_image(file, 16).tobytes()).decode()}
    output = checked_output(answer, served_colours(colours))
    assert output["decision"] == ("red" if file is RED else "blue")
    assert verify_answer_offline(receipt, colours).differences == ()


def test_the_sandbox_reads_bitmaps_and_rare_tiffs(http):
    red = coloured("red")
    signed = tiff((red ^ 128).view("i1"), is_packed=True)
    plain = b"P3 40 24 255 " + b" ".join(b"%d" % value for value in red.flat)
    pixels = b64encode(read_image(saved(red), 16).tobytes()).decode()
    for file in (saved(red, "BMP"), plain, signed):
        answer = http.post("/agents/colours", json={"arguments": {"image": data_url(file)}})
        assert parse_receipt(answer.json()).input == {"pixels": pixels}
    refused = http.post("/v1/chat/completions", json=chat(data_url(b"\0\0\0\x18ftypheic")))
    assert (refused.status_code, "aios agent ask --image" in refused.text) == (400, True)


async def test_an_mcp_tool_takes_a_large_file(http):
    async with mcp.Client(f"{http.base_url}/mcp") as client:
        result = await client.call_tool("colours", {"image": b64encode(LARGE).decode()})
    assert result.structured_content["decision"] == "blue"


@pytest.mark.parametrize(
    ("body", "status", "words"),
    [
        (chat("http://127.0.0.1:1/leaf.jpg"), 400, "fetches no URL"),
        (chat("leaf.jpg"), 400, "send the image itself"),
        (chat(data_url(RED), data_url(RED)), 400, "one image"),
        (chat(data_url(RED[:700])), 400, "damaged"),
        (chat(data_url(png(30_000, 30_000, 8, 2))), 413, "30,000 × 30,000"),
        (chat(data_url(deep_png(np.ones((2, 2, 3))))), 400, "--window"),
        (chat(data_url(RED), model="intents"), 400, "only text"),
        (
            {"model": "intents", "messages": [{"role": "user", "content": "a" * 2**21}]},
            413,
            "1 MiB",
        ),
        ({"model": "colours", "metadata": [[]] * 400_000}, 413, "1 MiB"),
    ],
    ids=range(9),
)
def test_what_is_unfit_is_refused_by_name(http, body, status, words):
    answer = http.post("/v1/chat/completions", json=body)
    assert (answer.status_code, words in answer.json()["error"]["message"]) == (status, True)


def test_rare_kinds_of_file_are_decoded_in_the_sandbox(http):
    image, exif = Image.fromarray(coloured("red")), Image.Exif()
    exif[0x0112] = 6
    files = [saved(image, form, exif=exif) for form in ("JPEG", "WEBP")]
    files += [saved(image.convert("LAB"), "TIFF", compression="tiff_lzw", exif=exif)]
    files += [saved(image.convert("P"), transparency=0)]
    for file in files:
        answer = http.post("/agents/colours", json={"message": data_url(file)}).json()
        assert b64decode(answer["receipt"]["input"]["pixels"]) == read_image(file, 16).tobytes()


async def test_slow_uploads_have_a_limit_and_hold_up_nobody_else(colours, monkeypatch):
    monkeypatch.setattr(uploads, "CALLER_UPLOADS_MAX", 1)
    agent = HubAgent("colours", ALICE, served_colours(colours))
    async with open_hub([agent]) as url, HubClient(url) as hub, httpx.AsyncClient() as http:
        host, port = url.removeprefix("http://").split(":")
        async with await trio.open_tcp_stream(host, int(port)) as slow:
            head = f"POST /agents/colours HTTP/1.1\r\nhost: {host}:{port}\r\n"
            await slow.send_all(f"{head}content-length: 9000000\r\n\r\n{{".encode())
            answer = await hub.ask("colours", arguments=await hub.read_image("colours", RED))
            assert answer.output["decision"] == "red"
            second = await http.post(f"{url}/agents/colours", json={"message": data_url(LARGE)})
            assert second.json()["error"]["code"] == "overloaded"


async def record(chain, model):
    blobs = write_parameters(model.parameters), encode_features(model.features)
    cids = [*map(chain.solo.blobs.put, blobs := (*blobs, *model.family.documents))]
    await chain.solo.act((ALICE, ImportModel("colours", model.family.spec, *cids[:2])))
    return blobs


@pytest.mark.parametrize("side", [112, 224])
async def test_112_pixels_can_be_disputed_and_224_only_verified(chain, tmp_path, side):
    blobs = await record(chain, model := colour_model(tmp_path / "base", side))
    await chain.solo.act((VALIDATOR, AcceptBases(AcceptedBases((model.traits.base.id,)))))
    if side == 224:
        with pytest.raises(Invalid, match=r"answer_undisputable.*200,717"):
            await chain.register("colours", bond=AIOS)
    agent = await chain.register("colours")
    async with open_hub([agent]) as url, HubClient(url) as hub:
        receipt = (await hub.ask("colours", arguments=await hub.read_image("colours", RED))).receipt
    assert checked_output(receipt.to_json(), agent.served) == receipt.output
    if side == 112:
        dispute, bases = receipt.dispute, AllowedBases((str(tmp_path / "base"),))
        assert len(schema.encode(dispute)) + OVERHEAD_BYTES < TRANSACTION_BYTES_MAX
        question = dispute.claim.question(dispute.input)
        named = model.family.spec, receipt.claim.weights, receipt.claim.features
        asked = RepeatAnswer(question, *named, bases, 4, dispute.rest)
        sent = schema.decode(RepeatAnswer, schema.encode(asked))
        assert repeat_answer(sent, blobs).answer.finding.output == receipt.claim.output


async def test_a_paid_agent_decodes_nothing_before_it_is_paid(chain, tmp_path):
    await record(chain, colour_model(tmp_path / "base"))
    agent = await chain.register("colours", price=AIOS)
    async with open_hub([agent], chain.client, tmp_path) as url, HubClient(url) as hub:
        with pytest.raises(Invalid, match="payment_required"):
            await hub.ask("colours", data_url(b"no image"))
