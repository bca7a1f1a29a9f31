"""Real nodes store a file, lose a provider, and repair the file from the others."""

import random
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_CBOR, fragment_cid
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.deals import least_surcharge
from p2p_aios.ledger.storage.records import DEALS, PROVIDERS, Deal
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.peers.answering import Answering
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.types.money import Transfer
from p2p_aios.types.possession import FRAGMENT_BYTES, column_of
from p2p_aios.types.request import GetBlob
from p2p_aios.types.storage import FragmentMap, OfferStorage, OrderStorage
from p2p_aios.units import AIOS, Amount, Hash
from tests.live.node_cluster import QUICK, Cluster, Member, open_cluster
from tests.node.founders import ALICE, FEE, key

pytestmark = pytest.mark.slow
CODE = ErasureCode(2, 4)
SPARE = NodeKeys(key("spare peer"), key("spare"))
PRICE = Amount(1 << 30)
PATIENCE_S = 400
"""A repair begins after four epochs. On a busy machine, each block takes seconds."""


def deal_of(member: Member, id: Hash) -> Deal:
    with member.parts.chain.state() as state:
        return State(state).require(DEALS, id)


def holders(member: Member, id: Hash) -> list[bytes | None]:
    return [column.holder for column in deal_of(member, id).columns]


async def offer(cluster: Cluster, member: Member) -> None:
    """With coins of ALICE."""
    address = member.identity.validator.address
    through = cluster.members[0]
    await cluster.submit(ALICE, Transfer(address, Amount(20 * AIOS)), through=through)
    await cluster.until(lambda: min(through.balance(address), member.balance(address)) > 0)
    terms = OfferStorage(address, 1 << 20, Amount(1), Amount(10 * AIOS))
    await cluster.submit(member.identity.validator, terms, through=member)


def upload(member: Member, segments: list[bytes], code: ErasureCode) -> OrderStorage:
    """Put the fragments into the member's store, as a client does."""
    store, rows, last = member.parts.blobs.store, [], 0
    for segment in segments:
        fragments = code.encode(segment)
        rows.append(tuple(map(leaf_root, fragments)))
        last = len(fragments[0])
        for root, fragment in zip(rows[-1], fragments, strict=True):
            store.put(bytes(fragment), expected=fragment_cid(root))
    columns = [column_of(roots, last) for roots in zip(*rows, strict=True)]
    return OrderStorage(
        tuple(column.root for column in columns),
        columns[0].leaves,
        code.needed,
        store.put(schema.encode(FragmentMap(tuple(rows))), codec=DAG_CBOR),
        epochs=50,
        price=PRICE,
        surcharge=least_surcharge(PRICE),
    )


async def test_a_file_survives_the_loss_of_a_provider(tmp_path: Path) -> None:
    rng = random.Random(3)
    segments = [rng.randbytes(2 * FRAGMENT_BYTES), rng.randbytes(100_000)]
    async with open_cluster(tmp_path, params=replace(QUICK, epoch_blocks=12)) as cluster:
        members = [await cluster.start_validator(seat) for seat in range(4)]
        members.append(await cluster.start("spare", SPARE))
        for member in members[:4]:
            await offer(cluster, member)
        client = members[0]
        order = upload(client, segments, CODE)
        id = await cluster.submit(ALICE, order, through=client)
        await cluster.until(lambda: is_stored(client, id), within_s=PATIENCE_S)
        for cid in tuple(client.parts.blobs.store):
            if cid != order.map:
                client.parts.blobs.store.remove(cid)

        await offer(cluster, members[4])
        gone = members[3]
        lost = holders(client, id).index(gone.identity.validator.address)
        await cluster.stop(gone)
        spare = members[4].identity.validator.address
        await cluster.until(lambda: holders(client, id)[lost] == spare, within_s=PATIENCE_S)

        map_ = schema.decode(FragmentMap, await client.parts.blobs.fetch(order.map))
        for row, segment in zip(map_.rows, segments, strict=True):
            found = {}
            for number in (lost, (lost + 1) % 4):
                pull = partial(client.parts.blobs.pull, fragment_cid(row[number]))
                found[number] = await pull(FRAGMENT_BYTES, 1)
            assert CODE.decode(found) == segment
        paid = [provider_income(client, member) for member in members[:3]]
        assert min(paid) > 0, "who proves what it has is paid"


async def test_a_provider_that_refuses_reads_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It proves all that it has, but gives it to nobody."""
    # A report counts only within its epoch. Four failed reads take about twelve blocks.
    async with open_cluster(tmp_path, params=replace(QUICK, epoch_blocks=30)) as cluster:
        members = [await cluster.start_validator(seat) for seat in range(4)]
        for member in members:
            await offer(cluster, member)
        client = members[0]
        order = upload(client, [random.Random(4).randbytes(4000)], ErasureCode(2, 3))
        id = await cluster.submit(ALICE, order, through=client)
        await cluster.until(lambda: is_stored(client, id), within_s=PATIENCE_S)
        for cid in tuple(client.parts.blobs.store):
            if cid != order.map:
                client.parts.blobs.store.remove(cid)
        column = deal_of(client, id).columns[0].holder
        mean = next(each for each in members if each.identity.validator.address == column)
        hidden, read = mean.parts.storage.columns, Answering._read_column

        def refuse(answering: Answering, request: GetBlob) -> bytes:
            if answering._columns is hidden:
                raise Unavailable("blob_absent", "no")
            return read(answering, request)

        monkeypatch.setattr(Answering, "_read_column", refuse)
        await cluster.until(
            lambda: holders(client, id)[0] not in (None, column), within_s=PATIENCE_S
        )


def is_stored(member: Member, id: Hash) -> bool:
    with member.parts.chain.state() as state:
        deal = State(state).get(DEALS, id)
    return deal is not None and all(column.holder for column in deal.columns)


def provider_income(at: Member, member: Member) -> int:
    address = member.identity.validator.address
    with at.parts.chain.state() as state:
        provider = State(state).require(PROVIDERS, address)
    assert provider.misses == 0
    return at.balance(address) - 10 * AIOS + FEE
