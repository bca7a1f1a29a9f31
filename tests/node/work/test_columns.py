"""A provider meets hostile owners, and a damaged disk."""

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_CBOR, cid_of, fragment_cid
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.reads import READ_CHECK
from p2p_aios.ledger.storage.records import DEALS, Target
from p2p_aios.node.config import ProviderSection
from p2p_aios.node.work.column_filling import ColumnFiller
from p2p_aios.node.work.column_proving import ColumnProver
from p2p_aios.node.work.columns import StorageWork, StoreColumnDuty, TellAddressDuty
from p2p_aios.node.work.kinds import Seen
from p2p_aios.node.work.reads import CHECK_READS, ReadCheckDuty
from p2p_aios.params import Params
from p2p_aios.storage.columns import ColumnStore
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.types.possession import FRAGMENT_BYTES, column_of
from p2p_aios.types.storage import (
    ConfirmColumn,
    FragmentMap,
    OrderStorage,
    ProveStorage,
    ReportReads,
)
from p2p_aios.units import Address, Amount, Cid, Hash
from tests.ledger.storage.columns import PROVIDERS_HERE, Cloud
from tests.ledger.world import ALICE, PARAMS, VALIDATORS, World

CODE = ErasureCode(2, 3)
KEYS = PROVIDERS_HERE[:4]
Rows = list[list[bytes]]


class Network:
    """Peers with some blobs, and a chain that accepts everything."""

    def __init__(self) -> None:
        self.world, self.blobs = World(), dict[Cid, bytes]()
        self.asked: list[Cid] = []
        self.sent: list[Any] = []
        self.tools: Any = SimpleNamespace(
            chain=self, blobs=self, transactions=self, key=VALIDATORS[0]
        )

    @property
    def tip(self) -> Any:
        return SimpleNamespace(height=self.world.height)

    @property
    def params(self) -> Params:
        return PARAMS

    @contextmanager
    def state(self) -> Iterator[dict[bytes, bytes]]:
        yield self.world.state

    async def pull(self, cid: Cid, bytes_max: int, *_: Any) -> bytes:
        self.asked.append(cid)
        if len(self.blobs.get(cid, b"x" * (bytes_max + 1))) > bytes_max:
            raise Unavailable("blob_absent", "nobody has it")
        return self.blobs[cid]

    async def submit_own(self, _: Any, action: Any, *__: Amount) -> Hash:
        self.sent.append(action)
        return Hash(bytes(32))

    def order(self, rows: Sequence[Sequence[bytes]], **changes: Any) -> Hash:
        roots = tuple(tuple(map(leaf_root, row)) for row in rows)
        for row in rows:
            self.blobs |= {fragment_cid(leaf_root(each)): each for each in row}
        map_ = schema.encode(FragmentMap(roots))
        self.blobs[cid_of(map_, DAG_CBOR)] = map_
        columns = [column_of(column, len(rows[-1][0])) for column in zip(*roots, strict=True)]
        order = OrderStorage(
            tuple(column.root for column in columns),
            changes.get("leaves", columns[0].leaves),
            2,
            cid_of(map_, DAG_CBOR),
            epochs=changes.get("epochs", 5),
            price=Amount(8),
            surcharge=Amount(1),
        )
        return self.world.last_id(ALICE, order)


def file_of(*sizes: int) -> Rows:
    """Fragments of so many bytes: a row for each segment."""
    rng = random.Random(1)
    return [[bytes(each) for each in CODE.encode(rng.randbytes(2 * size))] for size in sizes]


def store(network: Network, folder: Path, deal: Hash) -> StorageWork:
    work = StorageWork(ColumnStore(folder))
    (kind,) = (each for each in work.kinds() if each.duty is StoreColumnDuty)
    trio.run(kind.perform, network.tools, StoreColumnDuty(deal, 0))
    return work


def shorten(rows: Rows) -> None:
    """The column then has leaves that do not exist, and their proofs would fail."""
    rows[0] = [each[:2048] for each in rows[0]]


def replace_parity(rows: Rows) -> None:
    """The others do not restore the first fragment."""
    rows[0][2] = bytes(FRAGMENT_BYTES)


@pytest.mark.parametrize("trick", [shorten, replace_parity])
def test_columns_that_could_not_be_proven_are_refused(
    trick: Callable[[Rows], None], tmp_path: Path
) -> None:
    """Else the provider loses a part of its bond for data that has never existed."""
    network, rows = Network(), file_of(FRAGMENT_BYTES, 5000)
    trick(rows)
    deal = network.order(rows)
    if trick is replace_parity:
        del network.blobs[fragment_cid(leaf_root(rows[0][0]))]
    with pytest.raises(Invalid, match="column_mismatch"):
        store(network, tmp_path, deal)
    assert network.sent == []


def test_a_wrong_size_is_found_with_the_first_fragment(tmp_path: Path) -> None:
    """Not after a terabyte."""
    network = Network()
    deal = network.order(file_of(FRAGMENT_BYTES, FRAGMENT_BYTES, 5000), leaves=2048 + 900)
    with pytest.raises(Invalid, match="column_mismatch"):
        store(network, tmp_path, deal)
    assert len(network.asked) == 2, "the map and one fragment"


async def test_a_damaged_fragment_spoils_no_other_proof(tmp_path: Path) -> None:
    """Also if nobody can help."""
    network = Network()
    deal = network.order(file_of(FRAGMENT_BYTES, FRAGMENT_BYTES, 5000))
    columns = ColumnStore(tmp_path)
    filler = ColumnFiller(columns)
    record = State(network.world.state).require(DEALS, deal)
    await filler.fill(network.tools, record, 0)
    network.blobs.clear()
    prover = ColumnProver(columns, filler)
    with (tmp_path / f"{deal.hex()}-0").open("r+b") as file:
        file.write(b"damage")
    for _ in range(2):
        targets = [Target(deal, 0, leaf) for leaf in (5, 1030, 2050)]
        proofs = [await prover.prove(network.tools, record, target) for target in targets]
        assert [proof is not None for proof in proofs] == [False, True, True]


def test_a_node_that_downloads_the_chain_again_keeps_its_columns(tmp_path: Path) -> None:
    """Its first states know nothing of them."""
    network = Network()
    deal = network.order(file_of(5000))
    work = store(network, tmp_path, deal)
    column = tmp_path / f"{deal.hex()}-0"
    work.forget_columns(World().state, VALIDATORS[0].address)
    assert column.exists()
    network.world.block()
    work.forget_columns(network.world.state, VALIDATORS[0].address)
    assert not column.exists(), "the chain has not drawn this provider"


def test_a_provider_that_has_moved_tells_its_new_address(tmp_path: Path) -> None:
    """Once: the chain then has it."""
    network, key = Network(), VALIDATORS[0]
    cloud = Cloud(network.world, [key])
    cloud.offer()
    section = ProviderSection(1, format_address(ALICE.address))
    work = StorageWork(ColumnStore(tmp_path), section, "/ip4/203.0.113.7/tcp/1/p2p/x")
    (kind,) = (each for each in work.kinds() if each.duty is TellAddressDuty)

    def due() -> list[Any]:
        provider = cloud.provider(key)
        assert provider is not None
        return [*kind.find(Seen(provider, key.address, network.world.state, key.address))]

    (duty,) = due()
    trio.run(kind.perform, network.tools, duty)
    assert network.world.do((key, network.sent[0])) == ("ok",)
    provider = cloud.provider(key)
    assert provider is not None
    assert (provider.offer.node, provider.offer.room) == (work.node, 1000)
    assert due() == []


class Market(Network):
    """Providers with disks of their own, which read from each other."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.cloud = Cloud(self.world, KEYS)
        self.cloud.offer(room=10_000, price=8)
        self.works = {key: StorageWork(ColumnStore(folder / key.address.hex())) for key in KEYS}

    async def pull(self, cid: Cid, bytes_max: int, *_: Any) -> bytes:
        found = (work.columns.find(cid) for work in self.works.values())
        return next(filter(None, found), None) or await super().pull(cid, bytes_max)

    async def submit_own(self, key: KeyPair, action: Any, *_: Amount) -> Hash:
        self.sent.append(action)
        (receipt,) = self.world.block(self.world.free(key, action)).receipts
        assert receipt.code == "ok"
        return receipt.transaction

    async def work(self, key: KeyPair) -> None:
        """Do all that the chain asks of a provider now."""
        tools = SimpleNamespace(chain=self, blobs=self, transactions=self, key=key)
        for kind in self.works[key].kinds():
            for place, record in list(kind.source.list_open(self.world.state)):
                for duty in kind.find(Seen(record, place, self.world.state, key.address)):
                    await kind.perform(tools, duty)  # type: ignore[arg-type]

    async def live(self, blocks: int) -> None:
        until = self.world.height + blocks
        while self.world.height < until:
            self.world.block()
            for key in self.works:
                await self.work(key)

    def holders(self, deal: Hash) -> list[bytes | None]:
        return [column.holder for column in self.cloud.deal(deal).columns]

    def column(self, key: KeyPair, rows: Rows) -> list[bytes | None]:
        """The fragments of the first column that a provider has."""
        return [self.works[key].columns.find(fragment_cid(leaf_root(row[0]))) for row in rows]


async def test_providers_store_prove_and_repair_a_file(tmp_path: Path) -> None:
    """With the rules of the chain, and with nothing left at the owner."""
    market, rows = Market(tmp_path), file_of(FRAGMENT_BYTES, 5000)
    id = market.order(rows, epochs=50)
    await market.live(5)
    market.blobs.clear()
    before = market.holders(id)
    first = next(key for key in KEYS if key.address == before[0])
    (tmp_path / first.address.hex() / f"{id.hex()}-0").write_bytes(b"")
    await market.live(2 * PARAMS.epoch_blocks)
    assert market.holders(id) == before, "who repairs the damage in time loses nothing"
    assert market.column(first, rows) == [row[0] for row in rows], "also what nobody asked for"
    market.works[first].columns.close()
    market.works[first] = StorageWork(ColumnStore(tmp_path / "a new disk"))
    await market.live(2 * PARAMS.epoch_blocks)
    assert market.holders(id) == before
    assert market.column(first, rows) == [row[0] for row in rows]
    market.works.pop(first).columns.close()
    await market.live(6 * PARAMS.epoch_blocks)
    heir = next(key for key in KEYS if key.address == market.holders(id)[0])
    assert heir is not first
    assert market.column(heir, rows) == [row[0] for row in rows]
    assert {type(action) for action in market.sent} == {ConfirmColumn, ProveStorage}


async def test_the_committee_reads_from_the_provider_that_it_checks(tmp_path: Path) -> None:
    """Not from where the name of the file leads: everybody can order the same file, and an honest
    provider would lose its bond."""
    market = Market(tmp_path)
    market.order(file_of(5000), epochs=50)
    await market.live(5)
    market.blobs.clear()
    await market.live(PARAMS.epoch_blocks)
    check = State(market.world.state).require(READ_CHECK)

    async def pull(cid: Cid, _: int, __: int, providers: Sequence[Address]) -> bytes:
        works = (work for key, work in market.works.items() if key.address in providers)
        found = next(filter(None, (work.columns.find(cid) for work in works)), None)
        if found is None:
            raise Unavailable("blob_absent", "these have it not")
        return found

    market.tools.blobs = SimpleNamespace(pull=pull, can_tell_absence=lambda: True)
    await CHECK_READS.perform(market.tools, ReadCheckDuty(check.epoch))
    assert market.sent[-1] == ReportReads(check.epoch, ())
