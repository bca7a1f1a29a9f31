"""How transactions come in, wait and go: by RPC, of our own, and after blocks became final."""

from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.signing import LIFETIME_BLOCKS
from p2p_aios.node.chain.candidate import Candidate
from p2p_aios.node.chain.local_chain import Chain
from p2p_aios.node.pool.transactions import TransactionPool
from p2p_aios.node.serving.running import LocalNode
from p2p_aios.node.work.contributors import Contributors
from p2p_aios.rpc.chain.stored import StoredBackend
from p2p_aios.types.block import FinalizedBlock
from p2p_aios.types.compute import RetireWorker
from p2p_aios.types.gateway import Answered, Signed, Terms
from p2p_aios.types.learning import CommitUpdate
from p2p_aios.types.money import Transfer
from p2p_aios.types.registry import SetBeaconAnchor
from p2p_aios.types.transaction import CheckedTransaction, TransactionBody, sign_transaction
from p2p_aios.types.views import TransactionState
from p2p_aios.units import AIOS, ZERO_HASH, Amount, Height
from tests.node.founders import ALICE, BOB, FUNDS, PARAMS, POOR, Founders
from tests.node.quiet import open_transactions

FOUNDERS = Founders()
PAY = Transfer(BOB.address, Amount(7))
MANY = 1000


@pytest.fixture
async def chain(tmp_path: Path) -> AsyncIterator[Chain]:
    async with FOUNDERS.open_chain(tmp_path / "chain") as opened:
        yield opened


@pytest.fixture
async def pool(chain: Chain) -> AsyncIterator[TransactionPool]:
    async with open_transactions(chain) as opened:
        yield opened


async def include(chain: Chain, pool: TransactionPool, *waiting: CheckedTransaction) -> Candidate:
    """A block with these becomes final, and the pool is told."""
    candidate = await FOUNDERS.build(chain, chain.tip.hash, *waiting)
    certificate = FOUNDERS.certify(chain, candidate)
    pool.forget_finalized(await chain.finalize([candidate.hash], certificate))
    return candidate


async def test_what_is_submitted_is_selected_once_and_forgotten_when_final(
    chain: Chain, pool: TransactionPool
) -> None:
    pay = FOUNDERS.transaction(chain, ALICE, PAY)
    assert await pool.submit(pay.raw) == pay.id
    assert await pool.submit(pay.raw) == pay.id, "twice is no fault"
    assert pool.next_nonce(ALICE.address) == 1
    (chosen,) = pool.select(chain.ancestry(chain.tip.hash), MANY)
    assert chosen == pay
    candidate = await FOUNDERS.build(chain, chain.tip.hash, pay)
    assert pool.select(chain.ancestry(candidate.hash), MANY) == (), "it is in the block built upon"
    assert len(pool.mempool) == 1, "which may still lose"
    pool.forget_finalized(
        await chain.finalize([candidate.hash], FOUNDERS.certify(chain, candidate))
    )
    assert len(pool.mempool) == 0
    with pytest.raises(Invalid, match="nonce_too_low"):
        await pool.submit(pay.raw)


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"chain_id": ZERO_HASH}, "wrong_chain"),
        ({"fee": Amount(1)}, "fee_too_low"),
        ({"fee": Amount(FUNDS + 1)}, "funds_insufficient"),
        ({"expires": Height(0)}, "expired"),
        ({"expires": Height(10**6)}, "expires_too_far"),
        ({"action": CommitUpdate(ZERO_HASH, 0, ZERO_HASH)}, "unknown_task"),
        ({"nonce": 500}, "nonce_too_far"),
    ],
)
async def test_what_cannot_be_included_is_refused(
    chain: Chain, pool: TransactionPool, changes: dict[str, object], code: str
) -> None:
    with pytest.raises((Invalid, Unavailable), match=f"^{code}"):
        await pool.submit(FOUNDERS.transaction(chain, ALICE, PAY, **changes).raw)
    assert len(pool.mempool) == 0


@pytest.mark.parametrize(
    ("raw", "code"),
    [
        (b"", "cbor_malformed"),
        (b"\x00", "schema_mismatch"),
        (b"\xff" * 300, "cbor_malformed"),
        (b"\x82" * 70_000, "too_large"),
    ],
)
async def test_garbage_is_refused_again_and_again(
    pool: TransactionPool, raw: bytes, code: str
) -> None:
    for _ in range(2):
        with pytest.raises(Invalid, match=code):
            await pool.submit(raw)


async def test_one_bad_transaction_does_not_spoil_what_is_known(
    chain: Chain, pool: TransactionPool
) -> None:
    good = FOUNDERS.transaction(chain, ALICE, PAY)
    bad = good.raw[:-1] + bytes([good.raw[-1] ^ 1])
    for _ in range(2):
        with pytest.raises(Invalid, match="signature_invalid"):
            await pool.check((good.raw, bad))
    assert await pool.check((good.raw, good.raw)) == (good, good)


async def test_our_own_take_consecutive_nonces_whoever_asks_at_once(
    chain: Chain, pool: TransactionPool
) -> None:
    async def pay() -> None:
        await pool.submit_own(ALICE, PAY)

    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(pay)
    chosen = pool.select(chain.ancestry(chain.tip.hash), MANY)
    assert [transaction.body.nonce for transaction in chosen] == [0, 1, 2, 3, 4]
    assert {transaction.body.expires for transaction in chosen} == {LIFETIME_BLOCKS}
    await include(chain, pool, *chosen)
    assert len(pool.mempool) == 0


async def test_our_own_leave_alone_what_came_first(
    chain: Chain, pool: TransactionPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client of ours uses the same key, and takes the nonce while we sign."""
    rival = FOUNDERS.transaction(chain, ALICE, PAY, fee=Amount(AIOS // 100))
    monkeypatch.setattr(pool, "check", coming_first(pool, rival))
    own = await pool.submit_own(ALICE, PAY, Amount(AIOS))
    chosen = pool.select(chain.ancestry(chain.tip.hash), MANY)
    assert [(each.id, each.body.nonce) for each in chosen] == [(rival.id, 0), (own, 1)]


async def test_the_same_fee_counts_less_for_more_work(chain: Chain, pool: TransactionPool) -> None:
    heavy = FOUNDERS.transaction(chain, BOB, RetireWorker())
    light = FOUNDERS.transaction(chain, ALICE, PAY)
    assert len(heavy.raw) < len(light.raw)
    for each in (heavy, light):
        await pool.submit(each.raw)
    assert pool.select(chain.ancestry(chain.tip.hash), MANY) == (light, heavy)


def contributors_that(
    sign: Callable[[Terms], bytes], chain: Chain, pool: TransactionPool
) -> Contributors:
    """They answer a request, which is nothing but its terms, with a transaction."""

    async def ask(terms: Terms, *_: object, **_options: object) -> Answered[Signed]:
        return Answered(Signed(sign(terms)))

    no_blobs: Any = None
    gateway: Any = SimpleNamespace(ask=ask)
    return Contributors(chain, pool, no_blobs, gateway)


def as_request(terms: Terms) -> Any:
    return terms


async def test_a_contributor_signs_again_after_what_came_first(
    chain: Chain, pool: TransactionPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    rival = FOUNDERS.transaction(chain, ALICE, PAY)
    monkeypatch.setattr(pool, "check", coming_first(pool, rival))
    asked: list[int] = []

    def sign(terms: Terms) -> bytes:
        asked.append(terms.nonce)
        return FOUNDERS.transaction(chain, ALICE, PAY, nonce=terms.nonce, fee=Amount(AIOS)).raw

    await contributors_that(sign, chain, pool).sign(ALICE.address, as_request)
    assert asked == [0, 1]
    assert pool.mempool.contains(rival.id)


def coming_first(pool: TransactionPool, rival: CheckedTransaction) -> Any:
    """`pool.check`, during whose first call a client submits `rival`."""
    check, coming = pool.check, [rival]

    async def check_later(raws: Any, limiter: Any = None) -> Any:
        if coming:
            await pool.submit(coming.pop().raw)
        return await check(raws, limiter)

    return check_later


async def test_who_lost_a_nonce_can_learn_it(chain: Chain, pool: TransactionPool) -> None:
    """Another node's client used the account, and a block includes that one."""
    ours = FOUNDERS.transaction(chain, ALICE, PAY)
    rival = FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, Amount(8)))
    parts: Any = SimpleNamespace(chain=chain, transactions=pool)
    no_metrics: Any = None
    backend = StoredBackend(chain.snapshot, LocalNode(parts, no_metrics))
    await backend.submit(ours.raw)
    with pytest.raises(Invalid, match="nonce_taken"):
        await backend.submit(rival.raw)
    pending = await backend.transaction(ours.id)
    assert pending is not None
    assert pending.state is TransactionState.PENDING
    await include(chain, pool, rival)
    void = await backend.transaction(ours.id)
    assert void is not None
    assert (void.state, void.replaced_by) == (TransactionState.VOID, rival.id)
    paid = await backend.transaction(rival.id)
    assert paid is not None
    assert paid.state is TransactionState.FINALIZED
    assert await backend.transaction(ZERO_HASH) is None


async def test_an_account_that_is_empty_pays_nothing(pool: TransactionPool) -> None:
    with pytest.raises(Invalid, match="funds_insufficient"):
        await pool.submit_own(POOR, PAY)


async def test_a_validator_without_funds_registers_its_beacon(
    chain: Chain, pool: TransactionPool
) -> None:
    validator = FOUNDERS.validators[0]
    await pool.submit_own(validator, SetBeaconAnchor(ZERO_HASH), Amount(0))
    candidate = await include(chain, pool, *pool.select(chain.ancestry(chain.tip.hash), MANY))
    assert [receipt.code for receipt in candidate.execution.receipts] == ["ok"]


async def test_only_what_a_block_can_never_take_is_dropped(
    chain: Chain, pool: TransactionPool
) -> None:
    first, later = (FOUNDERS.transaction(chain, ALICE, PAY, nonce=nonce) for nonce in (0, 1))
    for each in (first, later):
        await pool.submit(each.raw)
    slot = FOUNDERS.slot(chain, chain.tip.hash, 1)
    _, rejected = await chain.build(chain.ancestry(chain.tip.hash), slot, (later,))
    assert [error.code for _, error in rejected] == ["nonce_too_high"]
    pool.drop(rejected)
    assert len(pool.mempool) == 2
    pool.drop([(first, Invalid("expired", "it came too late", Trait.PAST))])
    assert pool.mempool.get(first.id) is None


async def test_what_expires_goes(chain: Chain, pool: TransactionPool) -> None:
    pay = FOUNDERS.transaction(chain, ALICE, PAY, expires=Height(2))
    await pool.submit(pay.raw)
    await include(chain, pool)
    assert len(pool.mempool) == 1
    await include(chain, pool)
    assert len(pool.mempool) == 0


async def test_a_fetched_blocks_transactions_are_forgotten_too(
    chain: Chain, pool: TransactionPool, tmp_path: Path
) -> None:
    pay = FOUNDERS.transaction(chain, ALICE, PAY)
    await pool.submit(pay.raw)
    async with FOUNDERS.open_chain(tmp_path / "other") as other:
        final: FinalizedBlock = await FOUNDERS.extend(other, pay)
    assert final.certificate is not None
    checked = await pool.check(final.block.transactions)
    candidate = await chain.execute(final.block, checked)
    pool.forget_finalized(await chain.finalize([candidate.hash], final.certificate))
    assert len(pool.mempool) == 0
    assert pool.next_nonce(ALICE.address) == 1


async def test_our_own_keep_to_the_lifetime_of_a_chain(tmp_path: Path) -> None:
    """The node's and its contributors' transactions, where all expire soon."""
    founders = Founders(params=replace(PARAMS, transaction_lifetime_blocks=20))
    async with founders.open_chain(tmp_path / "chain") as chain, open_transactions(chain) as pool:

        def sign(terms: Terms) -> bytes:
            body = TransactionBody(
                terms.chain_id, BOB.public_key, terms.nonce, terms.fee, terms.expires, PAY
            )
            return sign_transaction(BOB, body).raw

        await pool.submit_own(ALICE, PAY)
        await contributors_that(sign, chain, pool).sign(BOB.address, as_request)
        chosen = pool.select(chain.ancestry(chain.tip.hash), MANY)
        assert {transaction.body.expires for transaction in chosen} == {20}
        assert len(chosen) == 2
