"""A masked round on a `World`, with the real cryptography and the real judge."""

from dataclasses import replace

import numpy as np

from compute.exact.parameters import read_model, write_parameters
from compute.exact.quantize import ONE
from compute.exact.shard import make_shard, write_shard
from compute.privacy.masks import GroupMember, round_context
from compute.privacy.sums import weigh_update
from compute.verify.judge import judge
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.learning.mask_groups import SHARES, awaited_seats, members_of, shares_key
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.lookup import read_task
from p2p_aios.ledger.state import State
from p2p_aios.node.work.panel import judge_request
from p2p_aios.types.compute import JobKind, RegisterWorker
from p2p_aios.types.genesis import GenesisAccount
from p2p_aios.types.learning import NamedContributor, RevealUpdate, Verdict
from p2p_aios.types.masking import AdvertiseKeys, Masking, MaskStep, ShareSeeds, UnmaskSum
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.privacy import Guarantee, least_noise
from p2p_aios.types.protection import NO_PROTECTION, Protection
from p2p_aios.units import FIXED_ONE, ZERO_HASH
from tests.ledger.world import ALICE, FUNDS, VALIDATORS, WORKER_BOND, World, inspect, key, make_task

MODEL = ModelSpec(ModelKind.LINEAR, (8, 2))
BASE = write_parameters(np.zeros(18, np.int32))
X = np.random.default_rng(0).normal(size=(64, 8)).astype(np.float32)
SHARD = write_shard(make_shard(X, 1 * (X[:, 0] > 0)))
GUARANTEE = Guarantee(FIXED_ONE)


def masked_task(workers, groups=1, threshold=3, *, has_guarantee=False, **changes):
    task = make_task(
        model=MODEL,
        base=cid_of(BASE),
        test_shard=cid_of(SHARD),
        test_rows=len(X),
        seats=len(workers),
        updates_min=threshold,
        contributors=tuple(NamedContributor(worker.address, 100) for worker in workers),
        masking=Masking(groups, threshold, 1),
    )
    if has_guarantee:
        noise = least_noise(GUARANTEE, task.rounds)
        task = replace(task, guarantee=GUARANTEE, protection=Protection(FIXED_ONE, noise))
    return replace(task, **changes)


def good_update(place):
    """It makes the model better."""
    update = np.random.default_rng(place).integers(-ONE // 64, ONE // 64, 18, np.int32)
    update[8] += ONE
    return update


class MaskedRound:
    """Contributors are known by the places of their seats. Place p is in group p % groups."""

    def __init__(self, count, *arguments, **changes):
        keys = [key(f"member {number}") for number in range(count)]
        accounts = tuple(GenesisAccount(each.address, FUNDS // 4) for each in keys)
        self.world = world = World(
            chapters=FIRST_EDITIONS, accounts=(GenesisAccount(ALICE.address, FUNDS), *accounts)
        )
        home, kinds = VALIDATORS[0].address, (JobKind.TRAIN,)
        offer = RegisterWorker(home, 1, kinds, WORKER_BOND, protection=NO_PROTECTION)
        world.do(*((each, offer) for each in keys))
        self.spec = masked_task(keys, *arguments, **changes)
        self.task = world.last_id(ALICE, self.spec)
        world.block()
        by_address = {each.address: each for each in keys}
        self.keys = [by_address[seat.worker] for seat in self.record.seats]
        self.updates = [good_update(place) for place in range(count)]
        self.blobs = {cid_of(blob): blob for blob in (BASE, SHARD)}
        self.budget = None

    @property
    def record(self):
        return self.world.round(self.task)

    def action(self, place):
        """What an honest contributor sends in the current step."""
        record, address, threshold = (
            self.record,
            self.keys[place].address,
            self.spec.masking.threshold,
        )
        member = GroupMember(round_context(self.task, 0), address, sha256(address))
        group = record.seats[place].mask.group
        members = members_of(record, group)
        keys = {seat.worker: seat.mask.keys for seat in members}
        committed = [seat.worker for seat in members if seat.commitment]
        match record.step:
            case MaskStep.KEYS:
                return AdvertiseKeys(self.task, 0, member.keys, self.budget)
            case MaskStep.SHARES:
                return ShareSeeds(self.task, 0, member.share_seeds(keys, threshold))
            case MaskStep.INPUT:
                values = weigh_update(self.updates[place], 1, len(committed))
                blob = write_parameters(member.mask(values, keys, committed))
                self.blobs[cid_of(blob)] = blob
                return RevealUpdate(self.task, 0, cid_of(blob), ZERO_HASH)
        sealed = State(self.world.state).require(SHARES, shares_key(record, group, MaskStep.SHARES))
        posted = {who: own for who, own in zip(keys, sealed.by_member, strict=True) if own}
        accepted = {seat.worker for seat in record.accepted}
        return UnmaskSum(self.task, 0, member.reveal_shares(keys, threshold, posted, accepted))

    def play(self, silent=None, unserved=(), change=lambda _, action: action, until=MaskStep.SUMS):
        """silent: for some places, the step from which they send nothing. unserved: places whose
        blobs the panel does not get. change: what a place sends instead."""
        while self.record.step < until and self.record.phase < RoundPhase.SETTLED:
            before = self.record
            places = [
                place
                for place, each in enumerate(self.keys)
                if each.address in awaited_seats(before)
                and before.step < (silent or {}).get(place, MaskStep.SUMS)
            ]
            if before.phase is RoundPhase.INSPECT:
                lost = {self.keys[place].address for place in unserved}
                verdicts = [Verdict(seat.worker in lost) for seat in before.revealed]
                self.world.say(inspect(self.task, 0, verdicts), 0, 1, 2)
            else:
                sent = ((self.keys[place], change(place, self.action(place))) for place in places)
                assert set(self.world.do(*sent)) <= {"ok"}
            while (self.record.phase, self.record.step) == (before.phase, before.step):
                self.world.block()
        return self

    def settle(self):
        """The new model."""
        state = self.world.state
        found = judge(judge_request(state, read_task(state, self.task), self.record), self.blobs)
        self.world.settle(self.task, 0, found.result)
        return read_model(found.model, MODEL)
