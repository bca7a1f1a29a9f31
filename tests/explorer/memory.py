"""Files and datasets on a chain in memory, for the pages that show them."""

from dataclasses import replace

from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.datasets.queries import ListDatasets, list_datasets
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.storage.queries import list_recent_deals
from p2p_aios.provenance.card import BalanceCard, ColumnCard, DataCard, ValueCount
from p2p_aios.provenance.croissant import Description, write_croissant
from p2p_aios.solo.chain import Solo
from p2p_aios.tables.dataset import Consistency, Dataset
from p2p_aios.types.datasets import DataUse, Purpose, RegisterDataset, Use, UseTerms
from p2p_aios.types.storage import ConfirmColumn, OfferStorage, OrderStorage
from p2p_aios.units import AIOS, Amount, Hash
from tests.rpc.world import ALICE, TASK, WORKER, open_tasks

TERMS = UseTerms((Use.HEALTH_RESEARCH, Use.NON_COMMERCIAL))
EMPTY = Dataset(1, "sqlite", Consistency.ONE_STATE, (), ())
CARD = DataCard(
    "patients",
    900,
    (ColumnCard("age", 900), ColumnCard("blood pressure", 630)),
    (BalanceCard("diagnosis", (ValueCount("healthy", 700), ValueCount("ill", 190)), 10),),
)
ORDER = OrderStorage(
    tuple(map(sha256, (b"a", b"b", b"c"))),
    3 << 10,
    2,
    cid_of(b"map"),
    99,
    Amount(AIOS),
    Amount(AIOS // 4),
)
PROVIDERS = (ALICE, WORKER)


async def store_file(solo: Solo) -> Hash:
    """A file of three columns. One is stored, and the providers still fetch the others."""
    offers = (
        OfferStorage(each.address, 1 << 20, Amount(1), Amount(10 * AIOS)) for each in PROVIDERS
    )
    await solo.act(*zip(PROVIDERS, offers, strict=True))
    (deal,) = await solo.act((ALICE, ORDER))
    await solo.finalize()
    await confirm(solo, 0)
    return deal


async def confirm(solo: Solo, column: int) -> None:
    """The provider that was drawn for a column of the latest file has stored it."""
    (deal, *_) = await solo.read(list_recent_deals, NoParameters())
    heir = deal.columns[column].heir
    key = next(each for each in PROVIDERS if each.address == heir)
    await solo.act((key, ConfirmColumn(deal.id, column)))


async def register(
    solo: Solo,
    owner: KeyPair,
    name: str,
    previous: Hash | None = None,
    sources: tuple[Hash, ...] = (),
) -> Hash:
    said = Description(name, f"Data about {name}.", "https://example.org/licence", TERMS)
    document = write_croissant(EMPTY, said, sha256(name.encode()), (CARD,))
    return await publish(solo, owner, document, previous, sources)


async def publish(
    solo: Solo,
    owner: KeyPair,
    document: bytes,
    previous: Hash | None = None,
    sources: tuple[Hash, ...] = (),
) -> Hash:
    """Register a dataset with any document: the chain does not check it."""
    content = sha256(document)
    await solo.act(
        (owner, RegisterDataset(content, previous, tuple(sorted(sources)), document, TERMS))
    )
    (found,) = await solo.read(list_datasets, ListDatasets(limit=1))
    return found.id


async def register_family(solo: Solo) -> dict[str, Hash]:
    """Datasets by name. `study 2` replaces `study`; both were made from `clinic`, and one also from
    `survey`, of which there is a newer version."""
    made = {name: await register(solo, WORKER, name) for name in ("clinic", "survey")}
    made["study"] = await register(solo, ALICE, "study", None, (made["clinic"], made["survey"]))
    made["survey 2"] = await register(solo, WORKER, "survey 2", made["survey"])
    made["study 2"] = await register(solo, ALICE, "study 2", made["study"], (made["clinic"],))
    return made


async def use(solo: Solo, *datasets: Hash) -> Hash:
    """A learning task of ALICE with these datasets."""
    data = DataUse(tuple(sorted(datasets)), Purpose.HEALTH_RESEARCH)
    (task,) = await open_tasks(solo, replace(TASK, data=data))
    return task
