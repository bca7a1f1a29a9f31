"""Each payment once, whoever else uses the account, and whatever its nodes forget."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.sdk import Client, sender, sign_action, transactions
from p2p_aios.sdk.outbox import Outbox
from p2p_aios.sdk.transport import Transport
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import CheckedTransaction
from p2p_aios.types.views import TransactionState
from p2p_aios.units import AIOS, Amount, Height
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, GENESIS, VALIDATOR, make_blocks

GIFT = Transfer(BOB.address, Amount(AIOS))


@pytest.fixture(autouse=True)
def brief_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sender, "RIVAL_PAUSE_S", 0.001)
    monkeypatch.setattr(sender, "DECIDED_PAUSE_S", 0.001)
    monkeypatch.setattr(transactions, "FORGOTTEN_PAUSE_S", 0.001)


def foreign(backend: Solo, nonce: int, **named: Any) -> CheckedTransaction:
    """A transaction that another program signs with the same key."""
    named = {"nonce": nonce, "expires": Height(50)} | named
    return sign_action(ALICE, backend.chain_id, GENESIS.params, GIFT, **named)


def waiting(backend: Solo) -> list[int]:
    return [each.body.nonce for each in backend.waiting]


async def test_another_programs_transaction_is_left_alone() -> None:
    async with serving() as served, Client(served.url) as client:
        await client.send(ALICE, GIFT)
        rival = foreign(served.backend, 1)
        await served.backend.submit(rival.raw)
        await client.send(ALICE, GIFT, fee=Amount(AIOS))
        assert rival in served.backend.waiting
        await served.backend.submit(foreign(served.backend, 3).raw)
        assert len(await client.sender(ALICE).send_all([GIFT, GIFT])) == 2
        assert sorted(waiting(served.backend)) == list(range(6))


async def test_a_known_height_is_not_used_for_longer_than_quick_blocks_allow() -> None:
    params = replace(GENESIS.params, block_interval_ms=1, transaction_lifetime_blocks=8)
    async with (
        open_solo(replace(GENESIS, params=params), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):
        for _ in range(2):
            await client.send(ALICE, GIFT)
            await make_blocks(solo, 10)
            await trio.sleep(0.01)
        assert (await client.account(ALICE.address)).nonce == 2


async def test_blocks_on_demand_do_not_use_up_the_lifetime_of_a_later_transaction() -> None:
    params = replace(GENESIS.params, block_interval_ms=10_000, transaction_lifetime_blocks=8)
    async with (
        open_solo(replace(GENESIS, params=params), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):
        await client.send(ALICE, GIFT)
        await make_blocks(solo, 7)
        await trio.sleep(2.1)
        await client.send(ALICE, GIFT)
        assert [each.body.expires for each in solo.waiting] == [await solo.height() + 8]


async def test_what_was_signed_for_an_old_height_is_signed_again_and_paid_once(monkeypatch) -> None:
    monkeypatch.setattr(sender, "FRESH_S", 30)
    params = replace(GENESIS.params, block_interval_ms=10_000, transaction_lifetime_blocks=8)
    async with (
        open_solo(replace(GENESIS, params=params), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):
        for _ in range(2):
            await client.send(ALICE, GIFT)
            await make_blocks(solo, 10)
        await client.sender(ALICE).send_all([GIFT, GIFT])
        assert waiting(solo) == [2, 3]


async def test_an_expired_transaction_that_is_in_a_block_is_not_signed_again(monkeypatch) -> None:
    params = replace(GENESIS.params, transaction_lifetime_blocks=8)
    async with (
        open_solo(replace(GENESIS, params=params), VALIDATOR) as solo,
        serving(backend=solo) as served,
        Client(served.url) as client,
    ):

        async def refuse_a_copy(raw):
            await solo.submit(raw)
            await make_blocks(solo, 10)
            raise Invalid("expired", "its last height has passed", Trait.PAST)

        monkeypatch.setattr(client._transactions, "submit", refuse_a_copy)
        with pytest.raises(Invalid, match="expired"):
            await client.send(ALICE, GIFT)
        assert (await client.account(ALICE.address)).next_nonce == 1


async def test_many_programs_send_from_one_account_at_once() -> None:
    """Each with a client of its own: nothing but the node's refusals holds them apart."""
    async with serving() as served, trio.open_nursery() as nursery:

        async def pay(number: int) -> None:
            async with Client(served.url) as client:
                await client.send(ALICE, GIFT, fee=Amount(AIOS // 100 + number // 2 * AIOS))

        # Each of them signs again whenever another was faster, so the work grows with the square.
        for number in range(12):
            nursery.start_soon(pay, number)
    assert waiting(served.backend) == list(range(12))


async def test_programs_with_one_folder_know_what_the_others_sent(tmp_path: Path) -> None:
    """Each asks another node, and neither node has heard of the other's transactions."""
    async with serving() as left, serving() as right:
        for served in (left, right, left):
            async with Client(served.url, outboxes=tmp_path / "outbox") as client:
                await client.send(ALICE, GIFT)
        assert waiting(left.backend) == [0, 1, 2]
        assert left.backend.waiting[:2] == right.backend.waiting


async def test_an_unusable_folder_stops_nobody(tmp_path: Path) -> None:
    (tmp_path / "outbox").write_text("no folder")
    async with serving() as served, Client(served.url, outboxes=tmp_path / "outbox") as client:
        await client.send(ALICE, GIFT)
    (tmp_path / "damaged").write_bytes(b"\xff")
    async with Outbox(tmp_path / "damaged").open() as sent:
        assert sent == {}


async def test_who_never_lets_go_of_the_outbox_is_named(
    tmp_path: Path, autojump_clock: MockClock
) -> None:
    assert autojump_clock.autojump_threshold == 0
    async with Outbox(tmp_path / "sent").open():
        with pytest.raises(Unavailable, match="account_busy"):
            async with Outbox(tmp_path / "sent").open():
                pass


async def test_a_restarted_node_is_brought_what_it_forgot() -> None:
    async with serving() as served, Client(served.url) as client:
        first = await client.send(ALICE, GIFT)
        served.backend.restart()
        second = await client.send(ALICE, GIFT)
        assert [each.id for each in served.backend.waiting] == [first, second]
        served.backend.restart()
        with pytest.raises(Unavailable, match="transaction_pending"):
            await client.wait(first, 0.05)
        assert [each.id for each in served.backend.waiting] == [first]


async def test_the_next_node_is_brought_what_a_dead_one_had_taken() -> None:
    """Whoever waits for the last of them only, too."""
    async with serving() as heir:
        async with serving() as victim:
            client = Client([victim.url, heir.url])
            ids = [await client.send(ALICE, GIFT) for _ in range(3)]
        async with client:
            with pytest.raises(Unavailable, match="transaction_pending"):
                await client.wait(ids[-1], 0.3)
            assert [each.id for each in heir.backend.waiting] == ids
            await heir.backend.finalize()
            ids.append(await client.send(ALICE, GIFT))
            await heir.backend.finalize()
            for id in ids:
                await client.wait(id)


async def test_who_lost_the_nonce_learns_that_nothing_was_paid(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(transactions, "WAIT_S_MAX", 0.2)  # no further block ends the first wait
    async with serving() as served, Client(served.url) as client:
        ours = await client.send(ALICE, GIFT)
        served.backend.restart()
        await served.backend.submit(foreign(served.backend, 0, fee=Amount(AIOS)).raw)
        with pytest.raises(Unavailable, match="transaction_pending"):
            await client.wait(ours, 0.05)
        await served.backend.finalize()
        with pytest.raises(Invalid, match="transaction_replaced"):
            await client.wait(ours)


async def test_a_named_transaction_is_replaced() -> None:
    async with serving() as served, Client(served.url) as client:
        old = await client.send(ALICE, GIFT)
        new = await client.replace(ALICE, old, Transfer(BOB.address, Amount(7)))
        (left,) = served.backend.waiting
        assert (left.id, left.body.nonce) == (new, 0)
        was = (await client.transaction(old)).transaction.body.fee
        assert left.body.fee * 10 >= was * 11
        await served.backend.finalize()
        assert (await client.transaction(old)).state is TransactionState.VOID
        for id in (old, new):
            with pytest.raises(Invalid, match="not_replaceable"):
                await client.replace(ALICE, id, GIFT)
        with pytest.raises(Invalid, match="another account"):
            await client.replace(BOB, new, GIFT)


@pytest.mark.parametrize("was_taken", [True, False])
async def test_no_second_payment_is_signed_while_the_first_may_be_taken(
    was_taken: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The answer is lost, and when it is asked again, the node knows a rival instead."""
    call, submitted = Transport.call, []
    rivals_turn = 3

    async def lose_first_answer(self: Transport, method: str, params: dict[str, Any]) -> Any:
        backend = served.backend
        if method == "tx.submit":
            submitted.append(params["raw"])
            if len(submitted) == 1:
                rival = foreign(backend, 0, fee=Amount(AIOS))
                await backend.submit(rival.raw)
                raise Unavailable("node_unreachable", "no answer", Trait.AGAIN, Trait.UNDECIDED)
            if len(submitted) == rivals_turn:
                if was_taken:
                    backend.restart()
                    await call(self, method, params)
                await backend.finalize()
        return await call(self, method, params)

    monkeypatch.setattr(Transport, "call", lose_first_answer)
    async with serving() as served, Client(served.url) as client:
        id = await client.send(ALICE, GIFT)
        assert len(set(submitted[:rivals_turn])) == 1, "the same one, until its fate is known"
        if was_taken:
            assert (await client.transaction(id)).state is TransactionState.FINALIZED
            assert served.backend.waiting == ()
        else:
            assert waiting(served.backend) == [1]


async def test_a_lost_answer_is_no_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    async def lose(_: Transport, method: str, params: dict[str, Any]) -> Any:
        if method == "tx.submit":
            raise Unavailable("node_unreachable", "no answer", Trait.AGAIN, Trait.UNDECIDED)
        return await call(_, method, params)

    call = Transport.call
    monkeypatch.setattr(Transport, "call", lose)
    async with serving() as served, Client(served.url, tries=1) as client:
        with pytest.raises(Unavailable, match=r"transaction_undecided.*aios tx show [0-9a-f]{64}"):
            await client.send(ALICE, GIFT)
