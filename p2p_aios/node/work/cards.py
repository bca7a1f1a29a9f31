"""The duties of a validator that was drawn to check a data card (`ledger.datasets.checks`).

It counts the rows, and seals what it has found. Later it publishes this.
"""

from collections.abc import Iterator
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import ClassVar, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.crypto.leaves import LEAF_BYTES
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.datasets.checks import CHECK_INDEX, CHECKS, CardCheck, CheckPhase
from p2p_aios.ledger.membership.records import is_private
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.storage.grants import GRANTS
from p2p_aios.ledger.storage.records import DEALS, Deal
from p2p_aios.node.config import RpcSection
from p2p_aios.node.work.fair_queue import FairSlots
from p2p_aios.node.work.kinds import DutyKind, Kinds, SealedResults, Seen, Source, Tools, seal_salt
from p2p_aios.provenance.order import CardReading, CheckingOrder
from p2p_aios.storage.objects.keys import decrypt_for_readers, unwrap
from p2p_aios.system.children import ask_child, python_command
from p2p_aios.types.cardchecks import ReportCard, SealCard, card_seal
from p2p_aios.types.datasets import DatasetId
from p2p_aios.types.workload import BYTE_WORK
from p2p_aios.units import Amount, Hash

FREE: Final = Amount(0)
REST_S_MAX: Final = 30.0
"""Longest pause after a failure. Perhaps the owner never grants the data."""
CHECK_S_MAX: Final = 480.0
"""The chain waits for ten minutes."""
CHECKS_AT_ONCE: Final = 2


@dataclass(frozen=True, slots=True)
class CheckCardDuty:
    """Count the rows of a dataset, compare with its data card, and seal the finding."""

    dataset: DatasetId
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class ReportCardDuty:
    """Publish the finding."""

    dataset: DatasetId
    worker: ClassVar[None] = None


def _find_check(seen: Seen[CardCheck]) -> list[CheckCardDuty]:
    check = seen.record
    own = [each for each in check.drawn if each.validator == seen.validator and each.seal is None]
    return [CheckCardDuty(check.dataset) for _ in own if check.phase is CheckPhase.SEALING]


def _find_report(seen: Seen[CardCheck]) -> list[ReportCardDuty]:
    check = seen.record
    own = [each for each in check.drawn if each.validator == seen.validator]
    is_due = any(each.seal is not None and each.finding is None for each in own)
    return [ReportCardDuty(check.dataset)] if is_due and check.phase is CheckPhase.REPORTING else []


def _list_open(reader: StateReader) -> Iterator[tuple[bytes, CardCheck]]:
    state = State(reader)
    index = state.get(CHECK_INDEX)
    for due in () if index is None else index.open:
        yield due.id, state.require(CHECKS, due.id)


OPEN_CHECKS: Final = Source(CHECKS, _list_open)


@dataclass(frozen=True, slots=True)
class CardWork:
    """Checks data cards. The rows are read by another process, through this node's own RPC."""

    rpc: RpcSection
    slots: FairSlots = field(default_factory=lambda: FairSlots(CHECKS_AT_ONCE))
    """Not those of learning rounds: a small file of a stranger can keep a check busy to its time
    limit, and rounds have no time to wait."""

    reports: SealedResults[DatasetId, ReportCard] = field(default_factory=SealedResults)

    def kinds(self) -> Kinds:
        return (
            DutyKind(
                CheckCardDuty,
                "card",
                OPEN_CHECKS,
                _find_check,
                self._check,
                needs_gateway=False,
                rest_s_max=REST_S_MAX,
            ),
            DutyKind(
                ReportCardDuty,
                "card report",
                OPEN_CHECKS,
                _find_report,
                self._report,
                needs_gateway=False,
            ),
        )

    async def _check(self, tools: Tools, duty: CheckCardDuty) -> Hash:
        report = await self._make_report(tools, duty.dataset)
        self.reports.keep(duty.dataset, report)
        found = (report.finding, report.trail, report.salt)
        seal = card_seal(tools.chain.chain_id, duty.dataset, tools.key.address, *found)
        return await tools.transactions.submit_own(tools.key, SealCard(duty.dataset, seal), FREE)

    async def _report(self, tools: Tools, duty: ReportCardDuty) -> Hash:
        # After a restart, the rows must be counted again. The result is the same.
        report = self.reports.find(duty.dataset) or await self._make_report(tools, duty.dataset)
        return await tools.transactions.submit_own(tools.key, report, FREE)

    async def _make_report(self, tools: Tools, id: DatasetId) -> ReportCard:
        with tools.chain.state() as reader:
            order, deal = self._order(tools, State(reader), id)
            needs_token = order.token is None and is_private(State(reader))
        work = BYTE_WORK * LEAF_BYTES * deal.leaves * deal.needed
        async with self.slots.take(deal.owner, work):
            found = await _run(await _sign_in(order, tools) if needs_token else order)
        salt = seal_salt(tools.key, tools.chain.chain_id, id + order.seed)
        return ReportCard(id, found.finding, found.trail, salt)

    def _order(self, tools: Tools, state: State, id: DatasetId) -> tuple[CheckingOrder, Deal]:
        """Raises Unavailable(`not_granted`)."""
        check = state.require(CHECKS, id)
        deal = state.get(DEALS, check.file)
        grants = None if deal is None else state.get(GRANTS, deal.id)
        given = () if grants is None else grants.given
        own = next((each for each in given if each.reader == tools.key.public_key), None)
        if deal is None or own is None:
            raise Unavailable("not_granted", "the owner has not granted the data", Trait.EARLY)
        key = Hash(unwrap(own.key, tools.key))
        salt = Hash(decrypt_for_readers(key, id, check.salt))
        url = self.rpc.local_url
        return CheckingOrder(id, deal.map, key, salt, check.seed, url, self.rpc.token), deal


async def _sign_in(order: CheckingOrder, tools: Tools) -> CheckingOrder:
    """The child reads files of others, so it gets a token, and not the validator's key."""
    # Imported here, because few nodes need a client.
    from p2p_aios.sdk.credentials import ClientAccess
    from p2p_aios.sdk.transport import Transport

    async with aclosing(Transport(order.node, access=ClientAccess(tools.key))) as node:
        return replace(order, token=await node.socket_token())


async def _run(order: CheckingOrder) -> CardReading:
    """Raises Unavailable(`check_ended`), and the errors of `checker.check_card`."""
    command, answer = python_command("p2p_aios.sdk.datasets.checker"), None
    with trio.move_on_after(CHECK_S_MAX):
        answer = await ask_child(
            command, schema.to_json(order), ARROW_DEFAULT_MEMORY_POOL="system", no_proxy="*"
        )
    if answer is None:
        raise Unavailable("check_ended", "the process that checks a data card was ended")
    return schema.from_json(CardReading, answer)
