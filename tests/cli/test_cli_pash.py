"""`aios pash`, before and after an epoch in which a validator proposed all blocks."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.rpc.accounts.histories import AccountHistories
from p2p_aios.units import AIOS, Amount
from tests.cli.conftest import Node, Run
from tests.rpc.world import BOB, GENESIS, VALIDATOR, await_histories, make_blocks

WORKER = format_address(VALIDATOR.address)


@pytest.fixture
def after_an_epoch(node: Node) -> Iterator[None]:
    with node.paused():
        node.call(make_blocks, node.backend, GENESIS.params.epoch_blocks + 1)
        yield


@pytest.mark.usefixtures("after_an_epoch")
def test_why_an_account_got_its_rewards(run: Run) -> None:
    found = run("pash", "why", WORKER, "--json").json
    assert (found["reason"], found["epoch"]) == ("paid", 0)
    (blocks,) = found["payout"]["kinds"]
    assert (blocks["kind"], blocks["reason"]) == ("blocks", "share_of_pool")
    assert int(blocks["value"]) == GENESIS.params.epoch_blocks * AIOS
    assert blocks["reward"] == blocks["pool"] == found["payout"]["amount"]
    text = run("pash", "why", WORKER).out
    assert "reward = pool × P / all Pash" in text
    assert "share_of_pool" in text
    assert "never_contributed" in run("pash", "why", format_address(BOB.address)).out


@pytest.mark.usefixtures("after_an_epoch")
def test_past_rewards_are_listed(run: Run, node: Node, tmp_path: Path) -> None:
    backend = node.backend
    backend.histories = AccountHistories(tmp_path, backend.chain.snapshot, RULEBOOK.vocabulary)
    node.call(node.start, backend.histories.run)
    node.call(await_histories, backend)
    owner = format_address(GENESIS.validators[0].owner)
    (reward,) = run("pash", "history", owner, "--json").json
    paid = run("pash", "why", WORKER, "--json").json["payout"]["amount"]
    assert (reward["epoch"], reward["amount"], reward["contributor"]) == (0, paid, WORKER)
    assert WORKER in run("pash", "history", owner).out
    assert run("pash", "history", format_address(BOB.address)).out == "none\n"


@pytest.mark.usefixtures("after_an_epoch")
def test_shares_are_proven(run: Run) -> None:
    assert run("pash", "proof", WORKER, "--json").json["influence_share"] == "100.00 %"
    (first,) = run("pash", "leaderboard", "--json").json
    assert (first["account"], first["influence"]) == (WORKER, "100.00 %")
    assert "100.0 %" in run("pash", "show", WORKER).out


@pytest.mark.usefixtures("after_an_epoch")
def test_what_an_epoch_pays(run: Run) -> None:
    assert "blocks" in run("pash", "epoch", "0").out
    assert "[unknown_rewards]" in run("pash", "epoch", "99").err


@pytest.mark.usefixtures("after_an_epoch")
def test_the_rewards_of_an_epoch_are_calculated_again(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = run("verify", "epoch", "0", "--json").json
    assert (found.get("verified"), found.get("contributors")) == (True, 1), found
    assert "[epoch_running]" in run("verify", "epoch", "5").err
    # If the rules had paid one unit more, every contributor would be a difference.
    monkeypatch.setattr("compute.verify.epochs.reward_of", lambda *_: Amount(1))
    assert "but earned 0.00000001" in run("verify", "epoch", "0").out


def test_why_says_when_no_epoch_was_paid_yet(run: Run, node: Node) -> None:
    with node.paused():
        node.call(make_blocks, node.backend, 1)
        assert "has not paid its first epoch" in run("pash", "why", WORKER).out
