"""Contexts, prices and windows follow the model, and what cannot be in time is never paid."""

import json
from pathlib import Path

import pytest

from compute.batch.api import ROW_WORK_PER_S
from compute.batch.tasks.chat import estimate_gguf_work
from compute.exact.transformer.architecture import Architecture, Rope
from compute.sdk.buying import prices
from compute.sdk.buying.core import pricing
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute import windows
from p2p_aios.params import PRESETS
from tests.compute.pretrained.gguf_models import LLAMA, write_gguf
from tests.compute.pretrained.tuning import chat
from tests.jobs.buying import account, check_run, refusal
from tests.jobs.network import PARAMS, job_network
from tests.ledger.compute.test_long_windows import BASE, LARGE
from tests.sources import ROOT

CHAT = ("job", "run", "chat", "chats.jsonl", "--model", "long.gguf")
SMOL = Architecture(49152, 8192, 24, 2048, 8192, 32, 32, 64, 1e-5, Rope(1e5), is_gguf=True)
EIGHT = Architecture(
    128256, 131072, 32, 4096, 14336, 32, 8, 128, 1e-5, Rope(5e5), has_own_output=True, is_gguf=True
)


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    root = tmp_path_factory.mktemp("jobs")
    model = write_gguf(root / "long.gguf", LLAMA | {"max_position_embeddings": 1 << 19})
    with job_network(root, [model]) as network:
        yield network


def write_chats(*lengths):
    bodies = ({"messages": chat("a" * length), "max_tokens": 2} for length in lengths)
    lines = (json.dumps({"custom_id": str(n), "body": body}) for n, body in enumerate(bodies))
    Path("chats.jsonl").write_text("\n".join(lines))


def test_the_manual_has_the_estimates_and_their_limits():
    def seconds(sizes, size, prompt):
        return f"{estimate_gguf_work(sizes, size, prompt, 256) // ROW_WORK_PER_S:,} s"

    page = (ROOT / "docs/concepts/batches.md").read_text()
    for prompt in (100, 4096, 32768):
        small = seconds(SMOL, 1056 * 10**6, prompt) if prompt < 8192 else "beyond its context"
        assert f"| {prompt:,} + 256 | {small} | {seconds(EIGHT, 4920 * 10**6, prompt)} |" in page
    main, fast = (prices.JobTariff(PRESETS[name], FIRST_EDITIONS) for name in ("mainnet", "fast"))
    assert (main.most_work_ms(LARGE), fast.most_work_ms(LARGE)) == (1_800_000, 660_000)
    assert main.most_work_ms(BASE) == 150_000


def test_the_buyer_learns_how_a_large_model_is_allowed(aios, monkeypatch):
    monkeypatch.setattr("compute.sdk.buying.offers.OWNER_PARAMETERS", 0)
    write_chats(1)
    errors = refusal(
        aios, *CHAT[:-1], str(write_gguf(Path("other.gguf"))), "-o", "no.jsonl", "--public"
    )
    assert "`aios testnet up` need `--allow-batch MODEL`" in " ".join(errors.split())


@pytest.mark.parametrize("secrecy", [("--public",), ()])
@pytest.mark.usefixtures("worker")
def test_a_chat_that_cannot_be_in_time_costs_nothing(net, aios, secrecy):
    write_chats(1, 400_000)
    before = account(net)
    errors = refusal(aios, *CHAT, *secrecy, "--part-rows", "1", "-o", "late.jsonl", "--yes")
    assert "part 2 can take a slow core" in errors
    assert "job_too_large" in errors
    assert account(net).balance == before.balance


@pytest.mark.parametrize("secrecy", [("--public",), ()])
@pytest.mark.usefixtures("worker")
def test_all_parts_get_the_window_of_the_longest_chat(net, aios, monkeypatch, secrecy):
    def note(*arguments):
        chosen.add(blocks := choose(*arguments))
        return blocks

    chosen, choose = set(), pricing.choose_window
    monkeypatch.setattr(pricing, "choose_window", note)
    monkeypatch.setattr(windows, "LARGE_PARAMETERS", 0)
    monkeypatch.setattr(prices, "_START_S", 600)
    write_chats(8300, 1)
    before, out = account(net), Path(f"long{len(secrecy)}.jsonl")
    summary = aios(*CHAT, *secrecy, "--part-rows", "1", "-o", str(out), "--yes")
    check_run(net, aios, CHAT, summary, before)
    (blocks,) = chosen
    assert blocks > PARAMS.window_blocks_max
    answer = json.loads(out.read_text().splitlines()[0])
    assert answer["response"]["body"]["usage"]["prompt_tokens"] > 8192
