"""Buys batches that need 0.15.0, and interrupts their twins."""

import tempfile
from pathlib import Path
from unittest.mock import patch

import tomlkit

from compute.sdk.buying.core import ordering
from compute.sdk.buying.core.state import Buyer
from tests.compute.batch.local_runs import chat_line, write_chats
from tests.hub.thinkers import SWITCHED, write_thinker
from tests.onnx_models.encoders import write_encoder
from tests.releases.bought.buying import found_network, pack_network
from tests.releases.bought.members import BONDS, accept_invitation, buyer, working
from tests.releases.bought.service import call
from tests.releases.bought.stored import NODE_CONFIG
from tests.releases.brought.orders import BROUGHT_MIB
from tests.releases.extended.stored import (
    BATCHES,
    PUBLIC,
    RESUMED,
    TRAIN,
    TYPED,
    command,
)
from tests.releases.studied.network import RESEARCHER, running_node, succeeds, wait_for, working_in
from tests.releases.trained.tables import write_csv, write_typed

THINKING = {"enable_thinking": True, "max_tokens": 12, "temperature": 0.5, "top_k": 2, "seed": 7}


def freeze(target: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary, working_in(Path(temporary)):
        _write_inputs()
        buyer(f"{TRAIN} --local -o local/typed")
        for name in PUBLIC:  # Or else the chain grows while the kernels are compiled.
            buyer(f"job run {BATCHES[name]} --local -o local/{name}")
        said = {"rpc": found_network()}
        config = tomlkit.parse(NODE_CONFIG.read_text())
        config["compute"]["brought_mib"] = BROUGHT_MIB
        NODE_CONFIG.write_text(tomlkit.dumps(config))
        with running_node():
            said |= _buy()
        pack_network(said, target / RESUMED)


def _write_inputs() -> None:
    Path("inputs").mkdir()
    # A process remembers each base that it has opened, so this must not be that of other tests.
    write_thinker(Path("bases/thinker"), SWITCHED, max_position_embeddings=900)
    write_encoder("own/encoder", pooling="mean_tokens", more=["Normalize"])
    write_typed(Path(TYPED), 120, 0)
    write_typed(Path("inputs/new.parquet"), 6, 1)
    texts = ("a cat", "dog", "a dog ran", "cat ran " * 9, "sat", "a")
    write_csv(Path("inputs/texts.csv"), [{"text": text} for text in texts])
    chats = (chat_line(name, name, **THINKING) for name in "abcdef")
    write_chats(Path("inputs/prompts.jsonl"), *chats)


def _buy() -> dict:
    """Buy each batch twice, and leave the second open. Returns what was said."""
    for worker, bond in BONDS.items():
        accept_invitation(worker, bond, brought_mib=BROUGHT_MIB)
    with working("east"), working("west"):
        training = buyer(f"{TRAIN} --window 1200 --yes -o done/typed")
        batches = {name: buyer(command(name, "done")) for name in BATCHES}
        assert {summary["parts"] for summary in batches.values()} == {3}
        for name in BATCHES:
            _interrupt_batch(name, before_part=1)
    for name in BATCHES:
        _interrupt_batch(name, before_part=2)
    wait_for(lambda: [part["state"] for part in _list_parts()] == ["assigned"] * len(BATCHES))
    return {"training": training, "batches": batches, "open_parts": _list_parts()}


def _list_parts() -> list[dict]:
    return call("job.list", schema=6)


def _interrupt_batch(name: str, before_part: int) -> None:
    """Press Ctrl-C when the first part is paid and fetched, or when the second is ordered."""
    list_due, earlier = ordering._list_due, len(_list_parts())

    def list_or_stop(state: Buyer) -> list[int]:
        if state.book.fetched_parts and len(_list_parts()) == earlier + before_part - 1:
            raise KeyboardInterrupt
        return [number for number in list_due(state) if number < before_part]

    with patch.object(ordering, "_list_due", list_or_stop):
        assert not succeeds(RESEARCHER, command(name, "open"))
