"""Tasks, jobs and batches serve the account that has signed them, whatever the state says."""

from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest
import trio

from compute.contributor.log.listing import read_entries
from compute.contributor.log.store import SiteLog
from compute.contributor.orders import ProvenOrders
from compute.contributor.trust import ChainSource
from compute.exact.parameters import write_parameters
from compute.models.initial import initial_parameters
from compute.sdk.contributing import AllowedBases, BatchConsent, Consent, contribute
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.ledger.learning.records import ROUNDS, TASKS, round_key
from p2p_aios.ledger.lookup import read_job, read_worker
from p2p_aios.node.work.worker_duties import TrainDuty, order_training
from p2p_aios.solo.rounds import find_round
from p2p_aios.types.compute import JobKind, SubmitJob, TrainArguments
from p2p_aios.types.learning import NamedContributor
from p2p_aios.types.privacy import Guarantee
from p2p_aios.types.protection import Protection
from p2p_aios.units import AIOS, FIXED_ONE
from tests.compute.contributor.false_node import FalseNode
from tests.compute.contributor.test_agent import TERMS
from tests.compute.contributor.test_batch_worker import PART, make_part, order_part
from tests.compute.contributor.test_standalone import (  # noqa: F401
    BASE,
    CAROL,
    LONG,
    hurry,
    open_rig,
)
from tests.ledger.world import key
from tests.rpc.world import ALICE, TASK, WORKER, register_worker

UNIVERSITY = key("University")
"""It has signed nothing."""
ANYBODY = Consent(is_any_task=True, is_private_only=False)
NAMED = Consent(frozenset({ALICE.address, UNIVERSITY.address}), is_private_only=False)
ONE_ROUND = replace(TASK, base=cid_of(BASE), rounds=1, **LONG)
TRAIN_JOB = SubmitJob(
    JobKind.TRAIN, (cid_of(BASE),), schema.encode(TrainArguments(TASK.model, TASK.plan)), AIOS, 1000
)


@asynccontextmanager
async def contributing(folder, data="mine.npz", **options):
    """Carol, who asks only the false node."""
    async with open_rig(folder) as rig, trio.open_nursery() as nursery:
        node = FalseNode(rig)
        own = CAROL, data and folder / data, folder / "worker"
        nursery.start_soon(partial(contribute, node.url, *own, **options))
        await rig.until(lambda: rig.read(read_worker, CAROL.address))
        yield rig, node
        nursery.cancel_scope.cancel()


def sent(rig, id):
    return read_entries(SiteLog(rig.folder / "worker"), id.hex())


@pytest.mark.parametrize(
    "lie",
    [{"submitter": UNIVERSITY.address}, {"spec": replace(ONE_ROUND, update_limit=2**31 - 1)}],
    ids=["submitter", "terms"],
)
async def test_a_task_without_masks_or_approval_must_be_signed_too(tmp_path, caplog, lie):
    async with contributing(tmp_path, consent=NAMED) as (rig, node):
        task = await rig.solo.transactions.submit_own(ALICE, ONE_ROUND)
        node.change(TASKS, task, **lie)
        await rig.until(lambda: "order_unsigned" in caplog.text or sent(rig, task))
        assert sent(rig, task) == []


async def test_named_submitters_are_served_only_once_the_node_shows_the_signature(tmp_path, caplog):
    async with contributing(tmp_path, consent=NAMED) as (rig, node):
        node.withhold(task := await rig.solo.transactions.submit_own(ALICE, ONE_ROUND))
        await rig.until(lambda: "lacks the signed order" in caplog.text or sent(rig, task))
        assert sent(rig, task) == []
        node.stop_lying()
        await rig.until_seat(task, "commitment")
        assert sent(rig, task)[0].submitter == format_address(ALICE.address)


async def test_who_takes_any_task_needs_no_signature_and_logs_no_unsigned_submitter(tmp_path):
    async with contributing(tmp_path, consent=ANYBODY) as (rig, node):
        node.withhold(task := await rig.solo.transactions.submit_own(ALICE, ONE_ROUND))
        node.change(TASKS, task, submitter=UNIVERSITY.address)
        await rig.until_seat(task, "commitment")
        assert {entry.submitter for entry in sent(rig, task)} == {""}


@pytest.mark.parametrize(
    ("terms", "code"),
    [
        ({"protection": NAMED.protection, "guarantee": Guarantee(FIXED_ONE)}, "guarantee_false"),
        ({"protection": Protection(0, 50 * FIXED_ONE)}, "protection_malformed"),
        ({"contributors": (NamedContributor(CAROL.address),) * 3}, "contributors_malformed"),
    ],
    ids=["too little noise", "noise without a clip", "a site twice"],
)
async def test_terms_that_the_ledger_would_refuse_get_no_update(tmp_path, caplog, terms, code):
    async with contributing(tmp_path, consent=ANYBODY) as (rig, node):
        node.withhold(task := await rig.solo.transactions.submit_own(ALICE, ONE_ROUND))
        node.change(TASKS, task, spec=replace(ONE_ROUND, **terms))
        await rig.until(lambda: code in caplog.text or sent(rig, task))
        assert sent(rig, task) == []


async def test_the_first_round_starts_from_the_signed_base(tmp_path, caplog):
    async with contributing(tmp_path, consent=NAMED) as (rig, node):
        other = rig.solo.blobs.put(write_parameters(initial_parameters(TASK.model, b"trap")))
        task = await rig.solo.transactions.submit_own(ALICE, ONE_ROUND)
        node.change(ROUNDS, round_key(task, 0), base=other)
        await rig.until(lambda: "order_differs" in caplog.text or sent(rig, task))
        assert sent(rig, task) == []


async def test_a_task_has_only_its_signed_rounds(tmp_path):
    async with open_rig(tmp_path) as rig:
        await register_worker(rig.solo)
        node, task = FalseNode(rig), await rig.submit()
        first = await rig.until(lambda: find_round(rig.solo, task, 0))
        node.certify(ROUNDS, round_key(task, 1), lambda _: replace(first, number=1))
        source = ChainSource(node.url, None, rig.solo.chain.chain_id, tmp_path)
        duty = TrainDuty(task, 1, WORKER.address)
        async with aclosing(ProvenOrders(source)) as orders:
            with pytest.raises(Invalid, match="order_differs"):
                await orders.order_of_round(
                    order_training(duty, ONE_ROUND, first.base, None, TERMS)
                )


def test_test_rows_for_an_unknown_submitter_are_not_logged_for_the_one_before(tmp_path):
    log, root = SiteLog(tmp_path, CAROL.address), bytes(32)
    log.note_submitter(root, UNIVERSITY.address)
    log.note_submitter(root, None)
    assert log.facts(root)["submitter"] == ""


async def test_a_training_job_needs_the_signature_of_an_allowed_submitter(tmp_path, caplog):
    async with contributing(tmp_path, consent=NAMED) as (rig, node):
        job = await rig.solo.transactions.submit_own(ALICE, TRAIN_JOB)
        node.change(JOBS, job, submitter=UNIVERSITY.address)
        node.withhold(job)
        await rig.until(lambda: "lacks the signed order" in caplog.text or sent(rig, job))
        node.stop_lying()
        node.change(JOBS, job, submitter=UNIVERSITY.address)
        await rig.until(lambda: "order_unsigned" in caplog.text or sent(rig, job))
        assert sent(rig, job) == []
        node.stop_lying()
        await rig.until(lambda: rig.read(read_job, job).receipt)
        assert sent(rig, job)[0].submitter == format_address(ALICE.address)


async def test_the_log_names_no_false_submitter_of_a_batch(tmp_path, caplog):
    arguments, _ = make_part(tmp_path / "bert")
    batches = BatchConsent(AllowedBases((str(tmp_path / "bert"),)))
    async with contributing(tmp_path, None, batches=batches) as (rig, node):
        rig.solo.blobs.put(PART)
        node.withhold(first := await rig.solo.transactions.submit_own(ALICE, order_part(arguments)))
        node.change(JOBS, first, submitter=UNIVERSITY.address)
        await rig.until(lambda: sent(rig, first))
        assert [entry.submitter for entry in sent(rig, first)] == [""]

        second = await rig.solo.transactions.submit_own(ALICE, order_part(arguments))
        node.change(JOBS, second, submitter=UNIVERSITY.address)
        await rig.until(lambda: "order_unsigned" in caplog.text or sent(rig, second))
        assert sent(rig, second) == []
