"""A contributor's steps in a masked round, after its training (`p2p_aios.types.masking`).

It believes only the round's record, with a proof. But validators could certify a false one. So it
also makes the checks of a client in Bonawitz et al.: the members have signed their keys, and at
each step at least the threshold of them is left. A member's shares show that it has committed,
because only its signed key can have encrypted them.

It answers each step for one view of the round, which is on disk before the answer leaves. So no
restart and no second view makes it use a mask for other values, or reveal both shares of a member.

Deviation: members do not sign who has dropped out. See docs/concepts/privacy.md.
Only the masked update depends on the rows, so only this step is charged.
"""

import logging
import secrets
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

import numpy as np
import trio

from compute.contributor.agent import Agent
from compute.contributor.commitments import COMMITMENTS, CommitmentStore, CommittedUpdate
from compute.contributor.orders import OrderedStep
from compute.contributor.outbox import ResultOutbox, storing
from compute.exact.parameters import read_model, write_parameters
from compute.privacy.masks import GroupMember, round_context
from compute.privacy.sums import weigh_update
from p2p_aios.codec import cbor, schema
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.learning.chapter_2 import weigh_shares
from p2p_aios.ledger.learning.private import limit_weights
from p2p_aios.ledger.signing import terms_for_more
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.learning import RevealUpdate, Verdict
from p2p_aios.types.learning_work import MaskRound
from p2p_aios.types.masking import MaskStep, ShareSeeds, UnmaskSum
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import ZERO_HASH, Address

FOLDERS: Final = {
    MaskStep.KEYS: "masks/secret",
    MaskStep.SHARES: "masks/shared",
    MaskStep.INPUT: COMMITMENTS,
    MaskStep.UNMASK: "masks/unmasked",
}
"""In a worker's folder. That of KEYS has the update without masks, and the secret as its salt. It
lies apart from `COMMITMENTS`, whose files are handed to anybody who asks."""

log = logging.getLogger(__name__)


def member_of(agent: Agent, trained: CommittedUpdate) -> GroupMember:
    return GroupMember(round_context(trained.task, trained.round), agent.address, trained.salt)


class MaskWork:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._stores = {step: CommitmentStore(agent.folder / at) for step, at in FOLDERS.items()}
        self._secret = self._stores[MaskStep.KEYS]
        self._outbox = ResultOutbox(agent.folder, COMMITMENTS, agent.budget)
        self._turn = trio.Lock()

    async def take_step(self, asked: MaskRound, _: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: `not_committed`, `order_unproven`, `group_unsafe`, `unknown_partner`,
        and as `Agent.admit`, `Orders` and `ResultOutbox.release`."""
        agent = self._agent
        agent.admit(asked.worker, asked.terms, JobKind.TRAIN)
        order = await agent.proven_orders().order_of_step(asked)
        agent.check_release(asked.task)
        found = await self._answer_once(asked, order)
        if asked.step is MaskStep.INPUT:
            reveal = RevealUpdate(asked.task, asked.round, found.update, ZERO_HASH, found.budget)
            return agent.sign(asked.terms, reveal, found.blob)
        kind = ShareSeeds if asked.step is MaskStep.SHARES else UnmaskSum
        action = kind(asked.task, asked.round, found.blob)
        terms = terms_for_more(asked.terms, weigh_shares(action) + len(found.blob))
        agent.admit(asked.worker, terms, JobKind.TRAIN)
        return agent.sign(terms, action)

    async def _answer_once(self, asked: MaskRound, order: OrderedStep) -> CommittedUpdate:
        place = (asked.task, asked.round, order.base)
        found = await trio.to_thread.run_sync(self._stores[asked.step].find, *place)
        # By the keys, which their owners have signed. The seats alone could be false.
        check_partners = partial(self._agent.consent.check_partners, asked.worker, order.task)
        if found is not None:
            check_partners(order.keys)
        else:
            trained = await trio.to_thread.run_sync(self._secret.find, *place)
            own = order.keys.get(asked.worker)
            if trained is None or member_of(self._agent, trained).keys != own:
                raise Invalid("not_committed", f"the secrets of round {asked.round} are not here")
            _check_group(order, asked.step, asked.worker)
            check_partners(order.keys)
            # Later steps must have the same keys. So no bond depends on a node's old blocks.
            if self._secret.find_note(trained, MaskStep.SHARES.name) is None:
                await self._agent.proven_orders().check_signed(asked, order)
            async with self._turn:
                found = await trio.to_thread.run_sync(self._answer, asked.step, order, trained)
        return found if order.version >= 3 else replace(found, budget=None)

    @storing()
    def _answer(
        self, step: MaskStep, order: OrderedStep, trained: CommittedUpdate
    ) -> CommittedUpdate:
        for seen, view in _views_of(order, step).items():
            if (earlier := self._secret.find_note(trained, seen.name)) is None:
                self._secret.save_note(trained, seen.name, view)
            elif earlier != view:
                raise _unsafe(f"it differs from what step {seen.name} has shown")
        member = member_of(self._agent, trained)
        if step is MaskStep.INPUT:
            if (masked := self._outbox.find(*trained.place)) is None:
                self._outbox.save(masked := self._mask(member, order, trained))
            return self._outbox.release(masked)
        if step is MaskStep.UNMASK:
            blob = _unmask(member, order)
        else:
            if trained.charge is not None:
                # This is the last moment to leave without losing the bond.
                self._agent.budget.check_payable(trained.charge)
            blob = member.share_seeds(order.keys, order.threshold)
        self._stores[step].save(answer := CommittedUpdate(*trained.place, ZERO_HASH, blob))
        return answer

    def _mask(
        self, member: GroupMember, order: OrderedStep, trained: CommittedUpdate
    ) -> CommittedUpdate:
        values = read_model(trained.blob, order.task.model)
        if len(member.open_shares(order.keys, order.threshold, order.posted)) < order.threshold:
            # A hostile member can cause this, so it must not cost the bond.
            log.warning("too few members have sent true shares: their sum gets random numbers")
            random = np.frombuffer(secrets.token_bytes(values.nbytes), np.int32)
            return CommittedUpdate(*trained.place, ZERO_HASH, write_parameters(random))
        weights = {s.worker: s.weight for s in order.members if s.worker in order.posted}
        if not shares_noise(order.task):
            values = weigh_update(values, weights[member.address], sum(weights.values()))
        blob, stated = write_parameters(member.mask(values, order.keys, weights)), trained.budget
        if stated is not None and trained.charge is not None:
            stated = self._agent.state_budget(trained.charge)
        return replace(trained, salt=ZERO_HASH, blob=blob, budget=stated)


def _unmask(member: GroupMember, order: OrderedStep) -> bytes:
    accepted = _remaining(order, MaskStep.UNMASK)
    opened = member.open_shares(order.keys, order.threshold, order.posted)
    if len(opened.keys() & accepted) < order.threshold:
        raise _unsafe("too few members of the sum have sent true shares")
    return member.reveal_shares(order.keys, order.threshold, order.posted, accepted)


def _remaining(order: OrderedStep, step: MaskStep) -> list[Address]:
    """The members that have done all earlier steps."""
    if step is not MaskStep.UNMASK:
        return list(order.keys if step is MaskStep.SHARES else order.posted)
    accepted = {seat.worker for seat in order.members if seat.verdict is Verdict.ACCEPTED}
    return [worker for worker in order.posted if worker in accepted]


def _check_group(order: OrderedStep, step: MaskStep, own: Address) -> None:
    """What the rules of the chain promise. Raises Invalid(`group_unsafe`)."""
    task, remaining = order.task, _remaining(order, step)
    if own not in remaining or len(remaining) < order.threshold:
        raise _unsafe(f"fewer than {order.threshold} members are left, with this one")
    named = {contributor.address for contributor in task.contributors}
    if named and not named.issuperset(order.keys):
        raise _unsafe("it has a member whom the task does not name")
    seats = min(task.seats, len(named) or task.seats)
    size_max = -(-seats // require(task.masking, "the round is masked").groups)
    if not len(order.keys) == len(order.members) <= size_max:
        raise _unsafe("it has too many members, or one twice")
    weights = [seat.weight for seat in order.members]
    if limit_weights(task, weights) != weights:
        raise _unsafe("a member has too much of its weight")


def _views_of(order: OrderedStep, last: MaskStep) -> dict[MaskStep, bytes]:
    """For each step up to this one, a hash of what its answer rests on."""
    members = [[s.worker, s.weight, schema.encode(order.keys[s.worker])] for s in order.members]
    views = {
        MaskStep.SHARES: cbor.encode([schema.encode(order.task), members]),
        MaskStep.INPUT: cbor.encode([list(posted) for posted in order.posted.items()]),
        MaskStep.UNMASK: b"".join(_remaining(order, MaskStep.UNMASK)),
    }
    return {step: sha256(view) for step, view in views.items() if step <= last}


def _unsafe(why: str) -> Invalid:
    return Invalid("group_unsafe", f"this group would not hide an update: {why}")
