"""Founds the network that `orders` describes, buys its jobs, and interrupts their twins."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from unittest.mock import patch

import tomlkit

from compute.sdk.buying.confidential.parts import ConfidentialOrders
from compute.sdk.trainings import open_training
from p2p_aios.codec.cid import format_cid
from tests.compute.batch.local_runs import chat_line, write_chats
from tests.compute.pretrained import gguf_models
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.compute.pretrained.tuning import chat
from tests.releases.bought.buying import found_network, interrupt_batch, pack_network
from tests.releases.bought.members import BONDS, accept_invitation, buyer, working
from tests.releases.bought.service import call, finish_job
from tests.releases.bought.stored import NODE_CONFIG
from tests.releases.brought import orders
from tests.releases.brought.models import make_claims, write_models
from tests.releases.brought.orders import (
    BATCHES,
    BROUGHT_MIB,
    CONFIDENTIAL,
    DELIVERED,
    PUBLIC,
    ask_agent,
    command,
    train,
)
from tests.releases.studied.network import RESEARCHER, running_node, succeeds, wait_for, working_in
from tests.releases.trained.tables import write_csv, write_typed
from tests.studies.pictures import write_farms

SMALLER = {"num_hidden_layers": 1, "max_position_embeddings": 200}
"""A process remembers each base that it has opened, so these must not be those of other tests."""
JSON_JOB = {
    "task": "chat",
    "model": "tiny.gguf",
    "rows": [{"messages": chat("a"), "max_tokens": 4}],
}


def freeze_jobs(target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary, working_in(Path(temporary)):
        _write_inputs()
        said = {"rpc": found_network()}
        config = tomlkit.parse(NODE_CONFIG.read_text())
        config["compute"]["brought_mib"] = BROUGHT_MIB
        config["jobs"]["confidential"] = True
        NODE_CONFIG.write_text(tomlkit.dumps(config))
        with running_node():
            said |= _buy()
        pack_network(said, target / orders.ARCHIVE)


def _write_inputs() -> None:
    write_models(Path("own"))
    write_pretrained(Path("own/encoder"), BERT | SMALLER | {"intermediate_size": 12})
    gguf_models.write_gguf(Path("bases/tiny.gguf"), gguf_models.LLAMA | SMALLER)
    for year in (2023, 2024):
        (folder := Path(f"inputs/shards/year={year}")).mkdir(parents=True)
        write_typed(folder / "part-0.parquet", 3, year)
    write_typed(Path(orders.TYPED), 120, 0)
    write_typed(Path("inputs/new.parquet"), 6, 1)
    make_claims(6, 1).to_csv(orders.CLAIMS, index=False)
    texts = ("good", "bad good", "so bad", "good " * 9, "abba", "xyz")
    write_csv(Path(orders.TEXTS), [{"text": text} for text in texts])
    write_chats(Path("inputs/prompts.jsonl"), *map(chat_line, "abcdef", "uvwxyz"))
    write_farms(Path("inputs/photos"), count=2)


def _buy() -> dict:
    """Buy everything twice, and leave the second of each open. Returns what was said."""
    for worker, bond in BONDS.items():
        accept_invitation(worker, bond, brought_mib=BROUGHT_MIB)
    with working("east"), working("west"):
        training = _buy_training()
        batches = {name: buyer(command(name, "done")) for name in BATCHES}
        assert {summary["parts"] for summary in batches.values()} == {3}
        job = {"done": finish_job(call("job.run", **JSON_JOB, request_id="done")["id"])}
        assert job["done"]["state"] == "done", job
        buyer("agent register own/forest.onnx --bond 20 --yes")
        ask_agent("answer.json")
        _interrupt_jobs(training["part_ms"], before_part=1)
        with _ordering(before_part=2):
            assert not succeeds(RESEARCHER, command(DELIVERED, "open"))
        wait_for(lambda: [part["state"] for part in call("job.list", schema=5)] == ["delivered"])
    _interrupt_jobs(training["part_ms"], before_part=2)
    # The training, and the batch with `--twice`, have two orders for a part.
    wait_for(lambda: len(call("job.list", schema=5)) == len(BATCHES) + 3)
    job["open"] = call("job.run", **JSON_JOB, request_id="open")["id"]
    return {
        "training": training,
        "batches": batches,
        "job": job,
        "agent": buyer("agent show forest"),
        "open_parts": call("job.list", schema=5),
    }


def _buy_training() -> dict:
    with open_training(orders.TYPED, "done/typed", orders.OPTIONS) as whole:
        part_ms = whole.plan.trials[0].part_ms // 3
    summary = train("done/typed", part_ms, attempt=0)
    assert summary.parts > 2
    state = format_cid(summary.state)
    return {"part_ms": part_ms, "parts": summary.parts, "state": state, "paid": summary.paid}


def _interrupt_jobs(part_ms: int, before_part: int) -> None:
    for name in PUBLIC:
        interrupt_batch(command(name, "open"), before_part)
    with _ordering(before_part):
        for name in CONFIDENTIAL:
            if name != DELIVERED or before_part == 1:
                assert not succeeds(RESEARCHER, command(name, "open"))
        with suppress(KeyboardInterrupt):
            train("open/typed", part_ms, attempt=1)


@contextmanager
def _ordering(before_part: int) -> Iterator[None]:
    """Press Ctrl-C in a confidential job: when its first part is paid, or its second is ordered."""
    order, step = ConfidentialOrders._order_part, ConfidentialOrders._step

    async def order_earlier(run, key, approve, number, **more) -> bool:
        return number < before_part and await order(run, key, approve, number, **more)

    async def step_or_stop(run, *more) -> None:
        await step(run, *more)
        last = before_part - 1
        if run.book.of_part(last) and not run.count_unordered(last) and (last or run._is_idle):
            raise KeyboardInterrupt

    with (
        patch.object(ConfidentialOrders, "_order_part", order_earlier),
        patch.object(ConfidentialOrders, "_step", step_or_stop),
        patch.object(ConfidentialOrders, "_may_gather", lambda _: False),
    ):
        yield
