"""The part of the story with secure aggregation: masked rounds, and each way to drop out of one."""

from dataclasses import replace

import numpy as np

from compute.exact.parameters import read_model, write_parameters
from compute.privacy.masks import GroupMember, round_context
from compute.privacy.sums import noisy_sum, weigh_update
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.learning.mask_groups import awaited_seats, members_of
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.types.contracts import Policies
from p2p_aios.types.learning import RevealUpdate
from p2p_aios.types.masking import AdvertiseKeys, MaskStep, ShareSeeds, UnmaskSum
from p2p_aios.types.shared_noise import noise_share, shares_noise
from p2p_aios.units import ZERO_HASH
from tests.releases.freezing.learning import ALICE
from tests.releases.freezing.models import BUDGET, plan
from tests.releases.freezing.rounds import Round
from tests.releases.freezing.stage import BY_ADDRESS, Stage

STEPS = KEYS, SHARES, INPUT, UNMASK = tuple(MaskStep)[:4]
SILENCES = (
    {},
    {KEYS: (1, 0), INPUT: (0, 1)},
    {SHARES: (1, 2)},
    {INPUT: (2, 0), UNMASK: (0, 1)},
    {UNMASK: (2, 0)},
    *({step: (2, 2)} for step in STEPS),
)
"""For each round and step: how many members of the two groups are silent. Each can spare one."""


class MaskedRound(Round):
    def __init__(self, stage: Stage, task: bytes, rows, spoiled: int | None = None) -> None:
        """spoiled: a group that sends garbage."""
        super().__init__(stage, task, rows)
        self._spoiled, self._posted = spoiled, {}

    async def play_without(self, silent: dict) -> None:
        await self.seats()
        for step in STEPS:
            await self._take_step(step, silent.get(step, (0, 0)))
            if self.record.phase is RoundPhase.INSPECT:
                await self.inspect()
            if self.record.phase is RoundPhase.VOIDED:
                return
        await self.settle()

    async def _take_step(self, step: MaskStep, silent: tuple[int, int]) -> None:
        before, answers = self.record, []
        awaited = [seat for seat in before.seats if seat.worker in awaited_seats(before)]
        for group, count in enumerate(silent):
            seats = [seat for seat in awaited if seat.mask.group == group][count:]
            answers += [(BY_ADDRESS[seat.worker], self._answer(step, seat)) for seat in seats]
        await self.stage.do(*answers)
        await self.stage.until(
            lambda: (self.record.phase, self.record.step) != (before.phase, step)
        )

    def _answer(self, step: MaskStep, seat):
        where, threshold = (self.task, self.number), self.spec.masking.threshold
        member = GroupMember(round_context(*where), seat.worker, sha256(seat.worker))
        group = members_of(self.record, seat.mask.group)
        keys = {other.worker: other.mask.keys for other in group}
        weights = {other.worker: other.weight for other in group if other.commitment}
        if step is KEYS:
            return AdvertiseKeys(*where, member.keys, BUDGET if self.spec.guarantee else None)
        if step is SHARES:
            self._posted[seat.worker] = member.share_seeds(keys, threshold)
            return ShareSeeds(*where, self._posted[seat.worker])
        if step is INPUT:
            masked = member.mask(self._values(seat, sum(weights.values())), keys, weights)
            return RevealUpdate(*where, self.stage.blobs.put(write_parameters(masked)), ZERO_HASH)
        posted = {worker: self._posted[worker] for worker in weights}
        accepted = [other.worker for other in self.record.accepted]
        return UnmaskSum(*where, member.reveal_shares(keys, threshold, posted, accepted))

    def _values(self, seat, total_weight: int) -> np.ndarray:
        update = read_model(self.train(BY_ADDRESS[seat.worker]).blob, self.spec.model)
        if seat.mask.group == self._spoiled:
            return np.full_like(update, 500_000_000)
        if shares_noise(self.spec):  # as if the gradients of 50 rows pointed against the update
            return noisy_sum(-50.0 * update / np.linalg.norm(update), noise_share(self.spec))
        return weigh_update(update, seat.weight, total_weight)


async def train_masked(stage: Stage, policy: Policies) -> bytes:
    """Without a guarantee, and with one. Returns the second task: the policy allows only it."""
    sizes = (2000, *[200] * 7)
    masks = {"masked": True, "mask_groups": 2, "dropouts": 1, "patience": 0, "name": "masked"}
    plain, rows = plan(stage, "approved", sizes, **masks, rounds=len(SILENCES) + 1)
    private, _ = plan(stage, "approved", sizes, **masks, rounds=4, epsilon=4, rate=2)
    await stage.do((ALICE, replace(plain, policies=policy)), code="contract_refused")
    for spec in (plain, replace(private, policies=policy)):
        task = await stage.submit(ALICE, replace(spec, updates_min=3))
        await MaskedRound(stage, task, rows, spoiled=1).play_without({})
        for silent in SILENCES[: spec.rounds - 1]:
            await MaskedRound(stage, task, rows).play_without(silent)
    return task
