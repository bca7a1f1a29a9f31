"""A contributor's steps in a masked round, after its training (`p2p_aios.types.masking`).

It believes only the round's record, with a proof. And it answers each step once: the answer is on
disk before it leaves, and every later request gets the same one. So a restart cannot make it use a
mask for other values, and no second view of the round can get it to reveal the other shares.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from compute.contributor.agent import Agent
from compute.contributor.commitments import COMMITMENTS, CommitmentStore, CommittedUpdate
from compute.contributor.orders import OrderedStep
from compute.exact.parameters import read_model, write_parameters
from compute.privacy.masks import GroupMember, round_context
from compute.privacy.sums import weigh_update
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.chapter_2 import weigh_shares
from p2p_aios.ledger.signing import terms_for_more
from p2p_aios.types.compute import JobKind
from p2p_aios.types.gateway import Answered, Signed
from p2p_aios.types.learning import RevealUpdate, Verdict
from p2p_aios.types.learning_work import MaskRound
from p2p_aios.types.masking import MaskStep, ShareSeeds, UnmaskSum
from p2p_aios.types.shared_noise import shares_noise
from p2p_aios.units import ZERO_HASH

FOLDERS: Final = {
    MaskStep.KEYS: "masks/secret",
    MaskStep.SHARES: "masks/shared",
    MaskStep.INPUT: COMMITMENTS,
    MaskStep.UNMASK: "masks/unmasked",
}
"""In a worker's folder. That of KEYS has the update without masks, and the secret as its salt. It
lies apart from `COMMITMENTS`, whose files are handed to anybody who asks."""


def member_of(agent: Agent, trained: CommittedUpdate) -> GroupMember:
    return GroupMember(round_context(trained.task, trained.round), agent.address, trained.salt)


class MaskWork:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._stores = {step: CommitmentStore(agent.folder / at) for step, at in FOLDERS.items()}
        self._turn = trio.CapacityLimiter(1)

    async def take_step(self, asked: MaskRound, _: Sequence[bytes]) -> Answered[Signed]:
        """Raises Invalid: `not_committed`, `order_unproven`, and as `Agent.admit` and `Orders`."""
        agent = self._agent
        agent.admit(asked.worker, asked.terms, JobKind.TRAIN)
        order = await agent.proven_orders().order_of_step(asked)
        answer = partial(self._answer_once, asked, order)
        found = await trio.to_thread.run_sync(answer, limiter=self._turn)
        if asked.step is MaskStep.INPUT:
            reveal = RevealUpdate(asked.task, asked.round, found.update, ZERO_HASH)
            return agent.sign(asked.terms, reveal, found.blob)
        kind = ShareSeeds if asked.step is MaskStep.SHARES else UnmaskSum
        action = kind(asked.task, asked.round, found.blob)
        terms = terms_for_more(asked.terms, weigh_shares(action) + len(found.blob))
        agent.admit(asked.worker, terms, JobKind.TRAIN)
        return agent.sign(terms, action)

    def _answer_once(self, asked: MaskRound, order: OrderedStep) -> CommittedUpdate:
        store, place = self._stores[asked.step], (asked.task, asked.round, order.base)
        if (found := store.find(*place)) is not None:
            return found
        trained = self._stores[MaskStep.KEYS].find(*place)
        if trained is None or member_of(self._agent, trained).keys != order.keys[asked.worker]:
            raise Invalid("not_committed", f"the secrets of round {asked.round} are not here")
        blob = _STEPS[asked.step](member_of(self._agent, trained), order, trained.blob)
        store.save(answer := replace(trained, salt=ZERO_HASH, blob=blob))
        return answer


def _share(member: GroupMember, order: OrderedStep, _: bytes) -> bytes:
    return member.share_seeds(order.keys, order.threshold)


def _mask(member: GroupMember, order: OrderedStep, trained: bytes) -> bytes:
    values = read_model(trained, order.task.model)
    weights = {seat.worker: seat.weight for seat in order.members if seat.commitment is not None}
    if not shares_noise(order.task):
        values = weigh_update(values, weights[member.address], sum(weights.values()))
    return write_parameters(member.mask(values, order.keys, weights))


def _unmask(member: GroupMember, order: OrderedStep, _: bytes) -> bytes:
    accepted = {seat.worker for seat in order.members if seat.verdict is Verdict.ACCEPTED}
    return member.reveal_shares(order.keys, order.threshold, order.posted, accepted)


_STEPS: Final[dict[MaskStep, Callable[[GroupMember, OrderedStep, bytes], bytes]]] = {
    MaskStep.SHARES: _share,
    MaskStep.INPUT: _mask,
    MaskStep.UNMASK: _unmask,
}
