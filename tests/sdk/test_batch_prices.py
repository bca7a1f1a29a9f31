"""What the default orders of a batch cost on the real ledger, and whom they avoid."""

import json
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from random import Random
from tempfile import TemporaryFile
from unittest.mock import patch

import pytest

from compute.batch.api import RowBlock
from compute.batch.calculating import make_task
from compute.contributor.offering import BATCH_CAPACITY
from compute.formats.transformers.model import TransformersModel
from compute.sdk.buying.core import pricing
from compute.sdk.buying.core.messages import Seen, Sign, Signed
from compute.sdk.buying.core.pricing import write_order
from compute.sdk.buying.core.step import step
from compute.sdk.buying.division import divide_rows
from compute.sdk.buying.journal import PartEntry, open_part_journal
from compute.sdk.buying.offers import asked_price
from compute.sdk.buying.parts import PartOrders
from compute.sdk.buying.prices import BatchTerms, JobTariff
from compute.sdk.buying.quotes import price_parts
from compute.sdk.buying.rows import RowSpool
from p2p_aios.cli.job.order import JobTerms
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.compute.audits import AUDITS
from p2p_aios.ledger.compute.parts import part_of
from p2p_aios.ledger.compute.queries import GetOffers, get_offers, view_job
from p2p_aios.ledger.compute.records import JobDecline
from p2p_aios.ledger.signing import choose_terms, sign_action
from p2p_aios.ledger.state import State
from p2p_aios.params import MAINNET
from p2p_aios.types.batches import BatchModel, BatchTask
from p2p_aios.types.compute import DeclineReason, JobKind, SubmitJob, WorkerCondition
from p2p_aios.types.legacy_batches import spec_of
from p2p_aios.types.pretrained import AcceptedBases, EmbeddingRule, Pooling
from p2p_aios.types.transaction import SALT_MAX
from p2p_aios.units import AIOS, ZERO_HASH, parse_amount
from tests.ledger.compute.test_batch_parts import BASE, RIGHT, ROWS, SECOND, batch_offer
from tests.ledger.compute.test_jobs import job_of, receipt_for
from tests.ledger.world import ALICE, PARAMS, WORKERS, World

ENCODER = replace(BASE, parameters=22_700_000)
MODEL = BatchModel(BatchTask.EMBED, ENCODER, embedding=EmbeddingRule(Pooling.MEAN, 256, True))
SPEC = spec_of(MODEL)
PRICED = ("fee_base", "fee_per_byte", "window_blocks_max", "block_interval_ms", "worker_bond_min")
REAL = replace(PARAMS, **{name: getattr(MAINNET, name) for name in PRICED})


@contextmanager
def spooled(task, rows, block_rows=256):
    with TemporaryFile() as file:
        spool = RowSpool(file, task)
        for start in range(0, len(rows), block_rows):
            spool.add(RowBlock(rows[start : start + block_rows], {}))
        yield spool


@contextmanager
def planned(folder, rows, terms, capacity=BATCH_CAPACITY):
    """A chain with one worker of the default bond, the batch's orders, and the offers."""
    world, offer = (
        World(REAL, chapters=FIRST_EDITIONS),
        batch_offer(capacity, AcceptedBases((BASE.id,))),
    )
    world.do((WORKERS[0], replace(offer, bond=REAL.worker_bond_min)))
    model = TransformersModel(
        settings=SPEC.settings, base=ENCODER, format="transformers", embedding=MODEL.embedding
    )
    chosen = make_task("embed", SPEC.engine.task_version, model)
    vars(chosen)["value_bytes"] = 4 * 384  # The files of the model would say so.
    texts = [json.dumps({"text": "word " * 11}).encode()] * rows
    with spooled(chosen, texts) as spool, open_part_journal(folder / "parts") as journal:
        journal.begin(ZERO_HASH, divide_rows(spool, (), terms))
        orders = PartOrders(
            None, JobTariff(REAL, FIRST_EDITIONS), chosen, journal, terms, print, spool
        )
        yield world, orders, get_offers.answer(world.state, REAL, GetOffers(ENCODER)).workers


def begin(orders, parts):
    orders.journal.begin(ZERO_HASH, parts)
    orders.buyer.book = orders.journal.read_book()


def settle(world, tariff, order):
    """With the fees that client and worker choose. Returns the cost, and the worker's gain."""
    before = [world.balance(key.address) for key in (ALICE, WORKERS[0])]
    least = partial(RULEBOOK.fee_min, editions=tariff.editions)
    signed = sign_action(
        ALICE, world.chain_id, REAL, order, nonce=0, expires=9, salt=SALT_MAX - 1, tariff=least
    )
    assert 0.98 * tariff.fee(order) < signed.body.fee <= tariff.fee(order)
    world.block(signed)
    world.block()
    fee = choose_terms(world.chain_id, REAL, 0, 0).fee
    world.block(world.transaction(WORKERS[0], receipt_for(job_of(world, signed.id)), fee=fee))
    world.block()
    world.say(State(world.state).require(AUDITS, signed.id).report(RIGHT), 0, 1, 2)
    return before[0] - world.balance(ALICE.address), world.balance(WORKERS[0].address) - before[1]


@pytest.mark.parametrize(
    ("rows", "part_rows", "window"),
    [(1, None, None), (1000, None, None), (1000, 50, 600), (1000, 1, 1200), (1000, None, 1200)],
)
def test_all_fees_are_at_most_a_tenth_of_the_pay(tmp_path, rows, part_rows, window):
    terms = BatchTerms(None, part_rows, window)
    with planned(tmp_path, rows, terms) as (world, orders, offers):
        order = write_order(orders.buyer, 0, offers)
    cost, gain = settle(world, orders.tariff, order)
    assert 0 < cost - gain <= order.payment // 10


@pytest.mark.parametrize("seed", range(24))
def test_the_price_does_not_depend_on_the_number_of_workers(tmp_path, seed):
    """Rows take from microseconds, as those of tables, to a minute, as long chats."""
    chance, costs = Random(seed), set()
    terms = BatchTerms(chance.choice([None, None, AIOS // 10]))
    rows = [b"x" * chance.randint(1, 900) for _ in range(int(10 ** chance.uniform(0, 3)))]
    with planned(tmp_path, 1, terms) as (_, orders, (offer,)):
        base = replace(ENCODER, parameters=10 ** (5 + seed % 6))
        task = replace(orders.task, model=replace(orders.task.model, base=base))
        vars(task)["value_bytes"] = 4 * 384
        offer = replace(offer, cores=chance.choice([0, 1, 8, 64]))
        with spooled(task, rows) as spool:
            for count in (1, 4, 100, 1000):
                workers = [replace(offer, address=n.to_bytes(20)) for n in range(count)]
                begin(orders, parts := divide_rows(spool, workers, terms))
                prices = price_parts(orders.buyer, range(len(parts)), workers)
                costs.add(sum(map(sum, prices.values())))
    assert len(costs) == 1


def test_a_small_worker_makes_no_batch_dearer_and_can_take_its_parts(tmp_path):
    terms, prices = BatchTerms(), []
    with planned(tmp_path, 16_000, terms) as (_, orders, (offer,)):
        small, large = replace(offer, cores=1), replace(offer, cores=64, cover=9 * AIOS)
        for workers in [large], [large, replace(small, cover=AIOS // 10)], [large, small]:
            begin(orders, parts := divide_rows(orders.spool, workers, terms))
            prices.append(price_parts(orders.buyer, range(len(parts)), workers))
        order = write_order(orders.buyer, 0, workers)
    assert prices == [prices[0]] * 3
    assert order.payment <= small.cover
    assert order.window_blocks < REAL.window_blocks_max


@pytest.mark.parametrize(
    ("terms", "cover"),
    [
        (BatchTerms(), AIOS),
        (BatchTerms(), AIOS // 10),
        (BatchTerms(AIOS // 10), AIOS),
        (BatchTerms(window_blocks=99), AIOS * 155 // 1000),
    ],
)
def test_a_quote_writes_few_orders_and_has_the_price_of_each(tmp_path, terms, cover):
    chance = Random(1)
    parts = [
        PartEntry(0, chance.randint(200, 300), chance.randint(4400, 5200)) for _ in range(16_000)
    ]
    with planned(tmp_path, 1, terms) as (_, orders, (offer,)):
        begin(orders, parts)
        workers = [replace(offer, cover=cover)]
        with patch.object(pricing, "write_order", wraps=write_order) as writing:
            prices = price_parts(orders.buyer, range(len(parts)), workers)
        assert 10 * writing.call_count < len(prices) == len(parts)
        for number in (*range(300), *range(300, len(parts), 50)):
            order = write_order(orders.buyer, number, workers)
            assert prices[number] == (order.payment, pricing.highest_fee(orders.buyer, order))


def test_the_default_pay_stays_within_a_thin_bond(tmp_path):
    with planned(tmp_path, 1000, BatchTerms(), capacity=64) as (world, orders, offers):
        assert settle(world, orders.tariff, write_order(orders.buyer, 0, offers))[1] > 0


@pytest.mark.parametrize(("price", "is_loss"), [("5", True), ("5.2", False)])
def test_the_warning_comes_where_the_worker_loses(tmp_path, price, is_loss):
    with planned(tmp_path, 1, BatchTerms(parse_amount(price))) as (world, orders, offers):
        order = write_order(orders.buyer, 0, offers)
    assert (settle(world, orders.tariff, order)[1] < 0) is is_loss
    assert bool(orders.tariff.describe_loss(order.payment)) is is_loss


def test_a_single_job_pays_much_more_than_its_fees():
    terms, tariff = JobTerms(), JobTariff(MAINNET, FIRST_EDITIONS)
    payment = parse_amount(terms.payment)
    largest = SubmitJob(JobKind.AGGREGATE, (ROWS,) * 64, bytes(4096), payment, terms.window_blocks)
    assert tariff.fee(largest) + tariff.receipt_fee < payment // 30


def test_an_order_leaves_it_to_the_chain_to_avoid_the_silent(tmp_path):
    with planned(tmp_path, 1, BatchTerms()) as (_, orders, (ready,)):
        silent = replace(ready, address=SECOND, condition=WorkerCondition.SILENT)
        assert part_of(write_order(orders.buyer, 0, [ready, silent])).avoided == ()
        assert part_of(write_order(orders.buyer, 0, [silent])).avoided == ()


@pytest.mark.parametrize("capacity", [BATCH_CAPACITY, 64])
def test_a_dear_stranger_does_not_change_the_default_order(tmp_path, capacity):
    with planned(tmp_path, 1000, BatchTerms(), capacity) as (_, orders, (usual,)):
        dear = replace(usual, address=SECOND, price_min=AIOS, cover=9 * AIOS)
        assert write_order(orders.buyer, 0, [usual, dear]) == write_order(orders.buyer, 0, [usual])
        assert pricing.list_affordable(orders.buyer, [usual, dear]) == [usual]
        with pytest.raises(Invalid, match=r"price_too_low.*would do"):
            write_order(orders.buyer, 0, [dear])


def test_no_price_is_advised_if_the_parts_differ_too_much(tmp_path):
    with (
        planned(tmp_path, 101, BatchTerms(AIOS, 100)) as (_, orders, (usual,)),
        pytest.raises(Invalid, match="change --part-rows"),
    ):
        write_order(orders.buyer, 1, [replace(usual, price_min=AIOS // 10)])


def test_only_an_upgraded_worker_of_another_account_asks_for_its_fee(tmp_path):
    with planned(tmp_path, 1, BatchTerms()) as (_, _, (old,)):
        new = replace(old, engines=(SPEC.engine,))
    cases = (old, SECOND), (new, SECOND), (new, new.address)
    assert [asked_price(worker, 7, account) for worker, account in cases] == [0, 7, 0]


def test_the_next_order_avoids_a_decliner_if_another_worker_is_left(tmp_path):
    with planned(tmp_path, 1, BatchTerms()) as (world, orders, (first,)):
        order = write_order(orders.buyer, 0, [first])
        world.block(signed := world.transaction(ALICE, order, fee=orders.tariff.fee(order)))
        declined = (JobDecline(first.address, DeclineReason.CANNOT_RUN),)
        step(orders.buyer, Signed(Sign(order, order.payment, 0), signed.id, signed.raw), 0)
        step(orders.buyer, Seen(jobs=[view_job(job_of(world, signed.id), declined)]), 0)
        both = [first, replace(first, address=SECOND)]
        assert part_of(write_order(orders.buyer, 0, both)).avoided == (first.address,)
        assert write_order(orders.buyer, 0, [first]) == order
