"""The part of the story in which files are stored, shared and checked."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace

from p2p_aios.codec import schema
from p2p_aios.codec.cid import DAG_CBOR, fragment_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.leaves import leaf_root
from p2p_aios.ledger.datasets.checks import CHECK_PRICE, CHECKS
from p2p_aios.ledger.storage.deals import least_surcharge
from p2p_aios.ledger.storage.queues import list_searching_deals
from p2p_aios.ledger.storage.reads import READ_CHECK
from p2p_aios.ledger.storage.records import DEALS, PROVIDERS
from p2p_aios.storage.objects.erasure import ErasureCode
from p2p_aios.storage.objects.keys import encrypt_for_readers, wrap
from p2p_aios.types.cardchecks import CardFinding, OrderCheck, ReportCard, SealCard, card_seal
from p2p_aios.types.datasets import DatasetRegistered, RegisterDataset, Use, UseTerms
from p2p_aios.types.grants import Grant, GrantFile, PassKey, RevokeGrants
from p2p_aios.types.possession import FRAGMENT_LEAVES, column_of, prove_leaf
from p2p_aios.types.storage import (
    ConfirmColumn,
    EndStorage,
    ExtendStorage,
    FragmentMap,
    OfferStorage,
    OrderStorage,
    ProveStorage,
    ProviderLeft,
    ReportReads,
    StorageProven,
    WithdrawStorage,
)
from p2p_aios.units import AIOS, ZERO_HASH
from tests.releases.freezing.stage import BY_ADDRESS, KEYS, Stage

ALICE, BOB, CAROL = KEYS["alice"], KEYS["bob"], KEYS["carol"]
STORING = [KEYS[f"provider {number}"] for number in range(4)]
"""The first two stay to the end."""
FILE_KEY = sha256(b"key of the file")
PRICE = 1 << 30


def provider_duties(stage: Stage, providers: Sequence[KeyPair]) -> Iterator[tuple]:
    """What each of these providers must send now, if anything."""
    state = stage.state
    deals = [deal for id in list_searching_deals(state) if (deal := state.get(DEALS, id))]
    for provider in providers:
        record = state.get(PROVIDERS, provider.address)
        confirmations = [
            ConfirmColumn(deal.id, number)
            for deal in deals
            for number, column in enumerate(deal.columns)
            if column.heir == provider.address
        ]
        if record is not None and record.challenge is not None:
            proofs = tuple(_prove(stage, target) for target in record.challenge.targets)
            yield provider, ProveStorage(record.challenge.epoch, proofs)
        elif confirmations:
            yield provider, confirmations[0]


def _prove(stage: Stage, target):
    deal = stage.state.require(DEALS, target.deal)
    rows = schema.decode(FragmentMap, stage.blobs.get(deal.map)).rows
    roots = [row[target.column] for row in rows]
    fragment = stage.blobs.get(fragment_cid(roots[target.leaf // FRAGMENT_LEAVES]))
    return prove_leaf(roots, fragment, target.leaf)


async def provide(stage: Stage, providers: Sequence[KeyPair], is_reached) -> None:
    """These providers do their duties, until `is_reached()`."""
    while not is_reached():
        await stage.until(lambda: is_reached() or any(provider_duties(stage, providers)))
        await stage.do(*provider_duties(stage, providers), fee=0)


async def register_dataset(stage: Stage) -> bytes:
    """Returns a second version. Another account derives a dataset from it."""
    action = RegisterDataset(sha256(b"rows"), None, (), b'{"name": "a"}', UseTerms((Use.RESEARCH,)))
    await stage.do((ALICE, action))
    await stage.do((ALICE, replace(action, previous=stage.seen(DatasetRegistered)[-1].dataset)))
    dataset = stage.seen(DatasetRegistered)[-1].dataset
    await stage.do((BOB, replace(action, sources=(dataset,))))
    return dataset


async def _offer(stage: Stage, providers: Sequence[KeyPair]) -> None:
    offers = (OfferStorage(provider.address, 1 << 20, 1, 10 * AIOS) for provider in providers)
    await stage.do(*zip(providers, offers, strict=True))


async def store_file(stage: Stage) -> bytes:
    """Returns the deal, when its columns are stored and proven."""
    await _offer(stage, STORING)
    fragments = [bytes(part) for part in ErasureCode(2, 3).encode(random.randbytes(5000))]
    roots = tuple(map(leaf_root, fragments))
    for root, fragment in zip(roots, fragments, strict=True):
        stage.blobs.put(fragment, expected=fragment_cid(root))
    columns = [column_of([root], len(fragments[0])) for root in roots]
    name = stage.blobs.put(schema.encode(FragmentMap((roots,))), codec=DAG_CBOR)
    terms = {"epochs": 50, "price": PRICE, "surcharge": least_surcharge(PRICE)}
    order = OrderStorage(tuple(part.root for part in columns), columns[0].leaves, 2, name, **terms)
    deal = await stage.submit(ALICE, order)
    await stage.do((ALICE, order), code="deal_exists")
    await provide(stage, STORING, lambda: stage.seen(StorageProven))
    await stage.do((BOB, ExtendStorage(deal, 5)))
    await provide(stage, STORING, lambda: stage.state.get(READ_CHECK))
    epoch = stage.state.require(READ_CHECK).epoch
    await stage.do(*((member, ReportReads(epoch, ())) for member in stage.committee(epoch)), fee=0)
    return deal


def _grant(reader: KeyPair, work: bytes | None = None) -> Grant:
    return Grant(reader.public_key, wrap(FILE_KEY, reader.public_key), work)


async def share_file(stage: Stage, deal: bytes, job: bytes, worker: KeyPair) -> None:
    """A delegate passes the key to the worker of a job."""
    await stage.do((BOB, GrantFile(deal, (_grant(BOB),))), code="not_the_owner")
    await stage.do((ALICE, GrantFile(deal, (_grant(BOB), _grant(CAROL, job)))))
    await stage.do((CAROL, PassKey(deal, (_grant(worker, job),))))
    await stage.do((ALICE, RevokeGrants(deal, (BOB.public_key,))))


async def check_card(stage: Stage, dataset: bytes, deal: bytes) -> None:
    salt = encrypt_for_readers(FILE_KEY, dataset, ZERO_HASH)
    await stage.do((ALICE, OrderCheck(dataset, deal, salt, CHECK_PRICE)))
    await provide(stage, STORING, lambda: stage.state.require(CHECKS, dataset).drawn)
    drawn = [BY_ADDRESS[seat.validator] for seat in stage.state.require(CHECKS, dataset).drawn]
    finding = (CardFinding.RIGHT, sha256(b"trail"), ZERO_HASH)
    seals = [card_seal(stage.chain.chain_id, dataset, member.address, *finding) for member in drawn]
    await stage.do(*zip(drawn, (SealCard(dataset, seal) for seal in seals), strict=True), fee=0)
    await stage.do(*((checker, ReportCard(dataset, *finding)) for checker in drawn), fee=0)


async def end_storage(stage: Stage, deal: bytes) -> None:
    """One provider stops answering. Then the owner deletes the file, and all leave. Two
    of them come back."""
    silent = stage.state.require(DEALS, deal).columns[0].holder
    others = [provider for provider in STORING if provider.address != silent]
    await provide(stage, others, lambda: stage.state.get(PROVIDERS, silent) is None)
    await stage.do((ALICE, EndStorage(deal)))
    await stage.do(*((provider, WithdrawStorage()) for provider in others))
    await stage.until(lambda: len(stage.seen(ProviderLeft)) == len(STORING))
    await _offer(stage, STORING[:2])
