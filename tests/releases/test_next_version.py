"""The chain of a release follows later editions: a version of `learning`, and voted parameters."""

from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import ACTIVE, active_version
from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.contracts.records import CONTRACT_VALUES, value_key
from p2p_aios.ledger.fairness.queries import AuditStatus, GetVerdict, get_verdict
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.governance.queries import GetChannel, GetProposal, get_channel, get_proposal
from p2p_aios.ledger.inclusion import least_fee
from p2p_aios.ledger.jury import answer_seal
from p2p_aios.ledger.learning.records import TaskStatus
from p2p_aios.ledger.lookup import read_task
from p2p_aios.ledger.registry.backing import influence_of
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.node.chain.replay import replay_chain
from p2p_aios.sdk import Client
from p2p_aios.types.activation import Edition
from p2p_aios.types.compute import JobKind, SubmitJob
from p2p_aios.types.contracts import contract_address
from p2p_aios.types.governance import (
    CastVote,
    DelegateVotes,
    ExecuteProposal,
    SubmitProposal,
    Support,
)
from p2p_aios.types.learning_events import RoundSettled
from p2p_aios.types.money import Transfer
from p2p_aios.types.proposals import SetParameter, SpendTreasury
from p2p_aios.types.standards import OrderAudit, ReportAudit, SealAudit
from p2p_aios.types.studies import StudyStatus
from p2p_aios.types.transaction import check_transaction
from p2p_aios.units import AIOS
from tests.ledger.contracts.deploying import COUNTER, call_of, deployment
from tests.ledger.fairness.test_standards import FAIR, MODEL, STANDARD
from tests.ledger.governance.test_changes import OPEN, promote
from tests.ledger.governance.voting import DAO, GAS
from tests.ledger.studies import sites
from tests.node.chain_backend import ChainBackend
from tests.releases.freezing.frozen import RELEASES, thaw
from tests.releases.freezing.stage import KEYS
from tests.releases.freezing.validators import vote
from tests.rpc.serving import serving
from tests.toy.tallies import NEXT, TALLY, TALLY_BOOK


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
async def test_the_open_task_and_the_voted_parameters_stay(release: str, tmp_path: Path) -> None:
    frozen = thaw(tmp_path / "frozen", release)
    async with frozen.scripted(TALLY_BOOK) as stage:

        def learning():
            editions = stage.state.require(ACTIVE).editions
            return next(edition for edition in editions if edition.chapter == "learning")

        before, task = learning(), read_task(stage.reader, frozen.task)
        await vote(stage, NEXT)
        await stage.until(lambda: active_version(stage.state, "learning") == NEXT.version)
        assert learning().parameters == before.parameters != b""
        assert read_task(stage.reader, frozen.task) == task

        await frozen.finish_task(stage)
        assert [sum(settled.paid) > 0 for settled in stage.seen(RoundSettled)] == [True, True]
        ended = read_task(stage.reader, frozen.task)
        assert (ended.status, ended.escrow, ended.version) == (
            TaskStatus.FINISHED,
            0,
            before.version,
        )
        assert stage.state.require(TALLY).commits == 0, "only the later rules count commits"
        store = stage.chain.store
        assert audit_supply(store.state_items(), TALLY_BOOK.tables).is_sound
        replay = replay_chain(frozen.genesis, store.snapshot, TALLY_BOOK, tmp_path / "scratch")
        assert replay.block == stage.chain.tip.hash


@pytest.mark.slow
async def test_it_adopts_contracts_fairness_and_the_dao(tmp_path: Path) -> None:
    frozen = thaw(tmp_path / "frozen", "023ca4c")
    async with frozen.scripted() as stage:
        alice = KEYS["alice"]
        for action in (STANDARD, deployment(COUNTER)):
            with pytest.raises(Invalid, match="unknown_action"):
                RULEBOOK.rules(stage.state).find(action)
        for edition in (
            Edition("learning", 2),
            Edition("fairness", 1),
            Edition("contracts", 1),
            DAO,
        ):
            await vote(stage, edition)
        await stage.until(lambda: active_version(stage.state, "governance"))
        contract = contract_address(await stage.submit(alice, deployment(COUNTER)))
        await stage.do((alice, call_of(contract, COUNTER)))
        assert stage.state.require(CONTRACT_VALUES, value_key(contract, b"")).value == bytes(
            [1, 0, 0, 0]
        )
        for action in (MODEL, STANDARD):
            await stage.do((alice, action))
        audit, chain = await stage.submit(alice, OrderAudit(1, 1)), stage.chain
        seals = {
            key: SealAudit(audit, answer_seal(chain.chain_id, audit, key.address, FAIR, audit))
            for key in stage.committee()
        }
        await stage.do(*seals.items(), fee=0)
        await stage.do(*((key, ReportAudit(audit, FAIR, audit)) for key in seals), fee=0)
        verdict = get_verdict.answer(stage.reader, chain.params, GetVerdict(1, 1))
        assert verdict.status is AuditStatus.PASSED
        await govern(stage)
        assert audit_supply(chain.store.state_items(), RULEBOOK.tables).is_sound
        replay = replay_chain(frozen.genesis, chain.store.snapshot, RULEBOOK, tmp_path / "scratch")
        assert replay.block == chain.tip.hash


@pytest.mark.slow
async def test_it_adopts_studies(tmp_path: Path) -> None:
    async with thaw(tmp_path, "a583132").scripted() as stage:
        alice, both = KEYS["alice"], stage.committee()[:2]
        offer = replace(sites.OFFER, submitters=(alice.address,))
        with pytest.raises(Invalid, match="unknown_action"):
            RULEBOOK.rules(stage.state).find(offer)
        await vote(stage, Edition("studies", 1))
        await stage.until(lambda: active_version(stage.state, "studies"))
        for site in both:
            await stage.do((alice, Transfer(site.address, AIOS)))
            await stage.do((site, offer))
        id, chain = await stage.submit(alice, sites.request(both)), stage.chain
        await stage.do(*((site, sites.join(id)) for site in both), fee=0)
        await stage.do(*((site, sites.answer(id, 0, site)) for site in both), fee=0)
        study = stage.state.require(STUDIES, id)
        await stage.do(*((site, sites.sign(chain.chain_id, study, site)) for site in both), fee=0)
        assert stage.state.require(STUDIES, id).status is StudyStatus.DONE
        assert audit_supply(chain.store.state_items(), RULEBOOK.tables).is_sound


async def govern(stage) -> None:
    """Influence that was earned under the release votes, and the voted parameters stay."""
    alice, params = KEYS["alice"], stage.chain.params
    before = RULEBOOK.rules(stage.state).params(params)
    for key in (
        key for key in KEYS.values() if key is not alice and influence_of(stage.state, key.address)
    ):
        await stage.do((alice, Transfer(key.address, AIOS)))
        await stage.do((key, DelegateVotes(alice.address)))
    changes = (
        OPEN,
        promote(1),
        SetParameter("worker_bond_min", 7),
        SpendTreasury(alice.address, 1),
    )
    await stage.do((alice, SubmitProposal("title", "", changes, GAS, ())))

    def reached(state: ProposalState) -> bool:
        return get_proposal.answer(stage.reader, params, GetProposal(1)).state is state

    await stage.until(lambda: reached(ProposalState.ACTIVE))
    await stage.do((alice, CastVote(1, Support.YES)))
    await stage.until(lambda: reached(ProposalState.READY))
    await stage.do((alice, ExecuteProposal(1, GAS, ())))
    await stage.until(lambda: RULEBOOK.rules(stage.state).params(params) != before)
    assert RULEBOOK.rules(stage.state).params(params) == replace(before, worker_bond_min=7)
    assert get_channel.answer(stage.reader, params, GetChannel("loans")).model == 1


async def test_the_fee_of_a_client_follows_the_voted_parameters(tmp_path: Path) -> None:
    """A job pays for its window, up to the longest one. This chain has voted for longer ones."""
    frozen = thaw(tmp_path)
    job = SubmitJob(JobKind.TRAIN, (cid_of(b"model"),), b"\x80", AIOS, 0)
    async with frozen.scripted() as stage:
        backend = ChainBackend(stage.chain)
        signed: list[bytes] = []

        async def keep(raw: bytes, _: object = None) -> bytes:
            signed.append(raw)
            return bytes(32)

        backend.submit = keep
        async with serving(backend=backend) as served, Client(served.url) as client:
            longest = (await client.params()).window_blocks_max
            assert longest > frozen.genesis.params.window_blocks_max
            await client.sender(KEYS["alice"]).send(replace(job, window_blocks=longest))
        chain = stage.chain
        transaction = check_transaction(signed[0], chain.chain_id, RULEBOOK.vocabulary)
        rules = RULEBOOK.rules(stage.state)
        due = least_fee(rules.params(chain.params), rules.find(job), transaction)
        assert transaction.body.fee == due > RULEBOOK.least_fee(chain.params, transaction)
