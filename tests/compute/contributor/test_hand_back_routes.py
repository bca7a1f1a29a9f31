"""Hand-backs through an operator's node, with several nodes, and on a chain without their rules."""

from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest
import trio

from compute import engines
from compute.contributor import registration
from compute.contributor.agent import Agent, Policy
from compute.contributor.agent_socket import open_agent_socket
from compute.contributor.config_file import read_site_config, write_site_config
from compute.contributor.orders import ProvenOrders
from compute.contributor.requests import default_handlers
from compute.contributor.standalone import place
from compute.contributor.trust import ChainSource
from compute.engines import list_engines
from compute.sdk.contributing import BatchConsent, contribute
from p2p_aios.cli.worker import joining
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.compute.confidential.records import contact_of
from p2p_aios.ledger.compute.records import WorkerTerms, declines_of
from p2p_aios.ledger.compute.workers import terms_of
from p2p_aios.ledger.lookup import read_account, read_job, read_worker
from p2p_aios.ledger.signing import choose_terms, sign_action
from p2p_aios.ledger.state import State
from p2p_aios.node.work import hand_backs
from p2p_aios.node.work.dispatcher import Dispatcher
from p2p_aios.node.work.gateway import Gateway
from p2p_aios.node.work.jobs import RUN_JOB
from p2p_aios.node.work.kinds import make_tools
from p2p_aios.node.work.worker_duties import choose_listing
from p2p_aios.sdk.client import Client
from p2p_aios.types.activation import AdoptChapter
from p2p_aios.types.compute import DeclineJob, DeclineReason, JobKind, RegisterWorker
from p2p_aios.types.gateway import Handlers
from p2p_aios.types.job_work import HandBackJob
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, ZERO_HASH
from tests.compute.contributor.test_agent import call_agent
from tests.compute.contributor.test_standalone import CAROL, hurry, open_rig  # noqa: F401
from tests.compute.contributor.test_worker_commands import join, options  # noqa: F401
from tests.jobs.orders import ABSENT, PAYMENT, order_evaluation
from tests.node.pool.test_node_transactions import as_request, contributors_that
from tests.rpc.world import ALICE, VALIDATOR

OLDER = tuple(replace(e, version=4) if e.chapter == "compute" else e for e in FIRST_EDITIONS)


class SocketGateway(Gateway):
    """Reaches one agent as Ray would: through its actor and its socket."""

    is_configured = True

    def __init__(self, path):
        super().__init__(None)
        self._path = path

    async def ask(self, request, expected, inputs=None, **_):
        blobs = [await inputs.load(cid) for cid in inputs.cids] if inputs else []
        return await call_agent(self._path, request, blobs, expected)


@asynccontextmanager
async def in_cluster(rig, unknown=None):
    """CAROL works for the node. unknown: a request that her agent does not know yet."""
    solo, path = rig.solo, rig.folder / "s"
    orders = ProvenOrders(ChainSource(rig.urls[0], None, solo.chain.chain_id, rig.folder))
    policy = Policy(solo.chain.chain_id, AIOS, (JobKind.TRAIN, JobKind.EVALUATE, JobKind.BATCH))
    agent = Agent(CAROL, replace(policy, accounts=rig.folder / "a"), None, rig.folder, orders)
    await solo.act(
        (CAROL, replace(agent.offer(VALIDATOR.address, 8, 10 * AIOS), price_min=PAYMENT))
    )
    handlers = {kind: it for kind, it in default_handlers(agent).items() if kind is not unknown}
    gateway = SocketGateway(path)
    tools = make_tools(VALIDATOR, solo.chain, solo.transactions, solo.blob_service, gateway)
    dispatcher = Dispatcher(tools, (RUN_JOB,))
    solo.finality.listen(lambda final, _: dispatcher.wake(final))
    async with open_agent_socket(Handlers(handlers), path), trio.open_nursery() as nursery:
        nursery.start_soon(dispatcher.run)
        yield agent
        nursery.cancel_scope.cancel()
    await orders.aclose()


@asynccontextmanager
async def standalone(rig, urls):
    work = partial(contribute, batches=BatchConsent(), kinds=(JobKind.EVALUATE,), price_min=PAYMENT)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(work, urls, CAROL, None, rig.folder / "worker")
        await rig.until(lambda: rig.read(read_worker, CAROL.address))
        yield
        nursery.cancel_scope.cancel()


async def finish(rig, order):
    """The reasons for which the job was handed back. If there are none, it is delivered."""
    (id,) = await rig.solo.act((ALICE, order))
    await rig.until(lambda: not rig.read(read_job, id).status.is_open)
    job, declines = rig.read(read_job, id), rig.read(lambda at, id: declines_of(State(at), id), id)
    assert (job.missed, job.code) == ((), "job_declined" if declines else None)
    return [decline.reason for decline in declines]


def contact(rig):
    return rig.read(lambda state, worker: contact_of(State(state), worker), CAROL.address)


def stated(rig):
    return rig.read(lambda state, worker: terms_of(State(state), worker), CAROL.address)


async def test_a_node_hands_back_for_its_cluster(tmp_path, monkeypatch, caplog):
    caplog.set_level("INFO", "compute.contributor")
    monkeypatch.setattr(hand_backs, "PATIENCE_S", 0.1)
    async with open_rig(tmp_path) as rig, in_cluster(rig):
        good, before = order_evaluation(rig.solo), rig.read(read_account, CAROL.address).balance
        for reason, order in (
            (DeclineReason.PRICE_TOO_LOW, replace(good, payment=PAYMENT - 1)),
            (DeclineReason.INPUTS_MISSING, replace(good, inputs=(ABSENT,))),
            (DeclineReason.CANNOT_RUN, replace(good, inputs=good.inputs[:1])),
        ):
            assert await finish(rig, order) == [reason]
        assert rig.read(read_account, CAROL.address).balance == before
        assert await finish(rig, good) == []
    assert caplog.text.count("handed back, because") == 3


async def test_nothing_waits_behind_a_void_hand_back(tmp_path, monkeypatch):
    def signed(action, terms):
        stated = {"nonce": terms.nonce, "expires": terms.expires}
        return sign_action(CAROL, chain.chain_id, chain.params, action, **stated).raw

    async with open_rig(tmp_path) as rig, trio.open_nursery() as nursery:
        chain, pool = rig.solo.chain, rig.solo.transactions
        offer = RegisterWorker(VALIDATOR.address, 1, (JobKind.EVALUATE,), 10 * AIOS)
        await rig.solo.act((CAROL, offer))
        (id,) = await rig.solo.act((ALICE, replace(order_evaluation(rig.solo), window_blocks=20)))
        await rig.until(lambda: rig.read(read_job, id).deadline == chain.tip.height, 0)
        nonce, late = pool.next_nonce(CAROL.address), DeclineJob(id, 0, DeclineReason.CANNOT_RUN)
        await pool.submit_own(CAROL, late, 0)
        paying = contributors_that(partial(signed, Transfer(ALICE.address, 1)), chain, pool)
        nursery.start_soon(paying.sign, CAROL.address, as_request)
        await trio.sleep(0.1)
        assert pool.next_nonce(CAROL.address) == nonce + 1
        with monkeypatch.context() as patch:  # as in the block of another proposer
            patch.setattr(pool, "select", lambda *_: ())
            await rig.solo.finalize()
        assert not pool.is_handing_back(CAROL.address)
        await rig.until(lambda: rig.read(read_account, CAROL.address).nonce > nonce)
        assert (len(pool.mempool), rig.read(read_job, id).missed[0]) == (0, CAROL.address)


async def test_an_older_agent_works_as_before(tmp_path):
    async with open_rig(tmp_path) as rig, in_cluster(rig, unknown=HandBackJob):
        assert await finish(rig, order_evaluation(rig.solo, 1)) == []


async def test_an_agent_hands_back_only_a_proven_job_and_no_refusal_of_its_rows(tmp_path):
    async with open_rig(tmp_path) as rig, in_cluster(rig) as agent:
        params = rig.solo.chain.params
        terms = choose_terms(agent.chain_id, params, 0, 0)
        asked = HandBackJob(CAROL.address, terms, ZERO_HASH, 0, DeclineReason.CANNOT_RUN)
        with pytest.raises(Unavailable, match="unknown_order"):
            await call_agent(tmp_path / "s", asked)
        (id,) = await rig.solo.act((ALICE, replace(order_evaluation(rig.solo), kind=JobKind.TRAIN)))
        job = rig.read(read_job, id)
    assert hand_backs.lowest_payment(job, CAROL.address, PAYMENT, params) == 0
    assert not hand_backs.is_hopeless(job, Invalid("job_inputs", ""))


async def test_a_worker_in_a_cluster_states_a_changed_list(tmp_path, monkeypatch):
    monkeypatch.setattr(registration, "PLACE_S", 0.05)
    async with (
        open_rig(tmp_path) as rig,
        in_cluster(rig) as agent,
        Client(rig.urls[0]) as client,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(registration.watch_place, agent, client, None, AIOS)
        await rig.until(lambda: stated(rig).engines)
        assert stated(rig) == WorkerTerms(choose_listing(list_engines(), 0).engines, AIOS)
        assert contact(rig).node == await client.transit.node()
        nursery.cancel_scope.cancel()


async def test_a_waiting_worker_searches_its_packages_for_engines_once(tmp_path, monkeypatch):
    async def count_check(*arguments, **_):
        checks.append(arguments)

    searches, checks = [], []
    monkeypatch.setattr(registration, "PLACE_S", 0.05)
    monkeypatch.setattr(registration, "report_return", count_check)
    async with (
        open_rig(tmp_path) as rig,
        in_cluster(rig) as agent,
        Client(rig.urls[0]) as client,
        trio.open_nursery() as nursery,
    ):
        monkeypatch.setattr(engines, "_registered", lambda group: searches.append(group) or [])
        nursery.start_soon(registration.watch_place, agent, client, None, AIOS)
        await rig.until(lambda: len(checks) >= 3)
        assert searches.count(engines.TASK_GROUP) <= 1
        nursery.cancel_scope.cancel()


async def test_inputs_come_from_another_node_without_a_change_to_it(tmp_path, caplog):
    async def lack(*_):
        return False

    async def find_none(*_):
        return None

    async with open_rig(tmp_path) as rig, standalone(rig, rig.urls):
        rig.first.has_blob, rig.first.open_blob = lack, find_none
        assert await finish(rig, order_evaluation(rig.solo)) == []
    assert "blob_unavailable" not in caplog.text


async def test_a_failing_node_is_no_reason(tmp_path, monkeypatch):
    async def fail(*arguments):
        if faults:
            raise faults.pop()
        return await rig.solo.open_blob(*arguments)

    faults = [Unavailable("overloaded", "", Trait.AGAIN), Invalid("blob_mismatch", "")]
    monkeypatch.setattr(hand_backs, "PATIENCE_S", 0)
    async with open_rig(tmp_path) as rig, standalone(rig, rig.urls[0]):
        rig.first.open_blob = fail
        assert (await finish(rig, order_evaluation(rig.solo)), faults) == ([], [])


async def test_the_price_holds_from_the_adoption_on(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(place, "SETTLED_S", 0.5)
    async with open_rig(tmp_path, chapters=OLDER) as rig, AsyncExitStack() as stack:
        bond = rig.solo.chain.params.worker_bond_min
        await rig.solo.act((CAROL, RegisterWorker(VALIDATOR.address, 1, (JobKind.EVALUATE,), bond)))
        await stack.enter_async_context(standalone(rig, rig.urls[0]))
        cheap, chain = order_evaluation(rig.solo, 1), rig.solo.chain
        assert await finish(rig, cheap) == []
        (newest,) = (edition for edition in FIRST_EDITIONS if edition.chapter == "compute")
        epoch = chain.tip.height // chain.params.epoch_blocks + 3
        await rig.solo.act((VALIDATOR, AdoptChapter(newest, epoch)))
        await rig.until(lambda: stated(rig).engines, 0.01)
        assert stated(rig) == WorkerTerms(choose_listing(list_engines(), 0).engines, PAYMENT)
        assert contact(rig).key == CAROL.public_key
        assert await finish(rig, cheap) == [DeclineReason.PRICE_TOO_LOW]
    assert caplog.text.count("keeps its last registration") == 1


def test_patience_is_short_after_an_empty_order_and_near_a_deadline():
    of_anybody = partial(hand_backs.InputPatience().is_spent, is_urgent=False)
    is_spent, of_another = partial(of_anybody, ALICE.address), partial(of_anybody, CAROL.address)
    assert [is_spent("first", now_s) for now_s in (0, 14, 15)] == [False, False, True]
    assert [is_spent("second", now_s) for now_s in (20, 21)] == [False, True]
    assert [of_another("honest", now_s) for now_s in (22, 36)] == [False, False]
    assert not is_spent("first", 40)
    assert [is_spent("later", now_s) for now_s in (90, 91)] == [False, False]
    assert is_spent("later", 92, is_urgent=True)


def test_the_option_reaches_the_file(options, monkeypatch, tmp_path):  # noqa: F811
    def start(line):
        return join(options, "--standalone", *line.split()) or started.pop()

    started, file = [], tmp_path / "site.json"
    monkeypatch.setattr(joining, "_run", lambda config, _: started.append(config))
    del options["--ray-folder"]
    write_site_config(file, start("--allow-batch tables"))
    assert "price_min" not in file.read_text()
    write_site_config(file, start("--allow-batch tables --min-price 0.1"))
    assert read_site_config(file).price_min == PAYMENT
    assert start("--min-price 1") == 2
    for more in ("x", "-1", "1 --no-register"):
        assert start(f"--allow-batch tables --min-price {more}") == 2
