"""The cryptography of masked rounds, and the noise that is shared under it."""

from dataclasses import replace
from itertools import combinations
from random import Random

import numpy as np
import pytest
from scipy.stats import chisquare

from compute.privacy.discrete import discrete_normals
from compute.privacy.masks import CHUNK_WORDS, GroupMember, unmask_sum
from compute.privacy.seed_shares import split_secret, to_element
from p2p_aios.crypto.shamir import join_secrets
from p2p_aios.types.masking import MaskedMember, RoundKeys

CONTEXT = b"task and round"


class Group:
    """All have keys. The first `committed` share their seeds, and the first `stayed` reveal."""

    def __init__(self, seed, size, committed, stayed, threshold, length=50):
        chance = Random(seed)
        self.members = [
            GroupMember(CONTEXT, chance.randbytes(20), chance.randbytes(32)) for _ in range(size)
        ]
        self.keys = {m.address: m.keys for m in chance.sample(self.members, size)}
        self.committed, self.stayed = self.members[:committed], self.members[:stayed]
        self.threshold = threshold
        self.values = {
            m: np.frombuffer(chance.randbytes(4 * length), np.int32) for m in self.members
        }

    def masked(self, member):
        return member.mask(self.values[member], self.keys, [m.address for m in self.committed])

    def seeds(self, helpers, change=lambda posted: posted):
        posted = change(
            {m.address: m.share_seeds(self.keys, self.threshold) for m in self.committed}
        )
        accepted = {m.address for m in self.stayed}
        shares = [m.reveal_shares(self.keys, self.threshold, posted, accepted) for m in helpers]
        return join_secrets([1 + list(self.keys).index(m.address) for m in helpers], shares)

    def is_summed(self, seeds):
        opened = [
            MaskedMember(m.address, 1, m.keys.mask, seed, 0 if m in self.stayed else None)
            for m, seed in zip(self.committed, seeds, strict=True)
        ]
        plain = np.sum([self.values[m] for m in self.stayed], axis=0, dtype=np.int32)
        return np.array_equal(unmask_sum(CONTEXT, opened, map(self.masked, self.stayed)), plain)


@pytest.mark.parametrize("seed", range(12))
def test_the_sum_is_the_plain_one_whoever_drops_out_and_when(seed):
    chance = Random(seed)
    threshold, stayed, committed, size = sorted(chance.randint(3, 9) for _ in range(4))
    group = Group(seed, size, committed, stayed, threshold, chance.choice([1, CHUNK_WORDS + 3]))
    helpers = chance.sample(group.stayed, threshold)
    assert group.is_summed(group.seeds(helpers))
    assert not group.is_summed(group.seeds(helpers[1:]))


def test_one_who_is_late_stays_hidden_although_the_masks_of_its_pairs_are_known():
    group = Group(0, 4, 4, 3, 3, length=4096)
    late, seeds = group.members[3], group.seeds(group.stayed)
    group.values[late] = np.zeros(4096, np.int32)
    opened = [
        MaskedMember(m.address, 1, m.keys.mask, seed, None if m is late else 0)
        for m, seed in zip(group.members, seeds, strict=True)
    ]
    # All that is public, put together: the others' masks of the pairs cancel those of the late one.

    own_masks = unmask_sum(CONTEXT, opened[:3], [np.zeros(4096, np.int32)])
    pair_masks = unmask_sum(CONTEXT, opened, [np.zeros(4096, np.int32)]) - own_masks
    rest = group.masked(late) - pair_masks
    assert chisquare(np.bincount(rest.view(np.uint8))).pvalue > 1e-3
    assert np.array_equal(rest, late.mask(group.values[late], group.keys, [late.address]))


def test_another_round_has_other_keys_and_masks_even_with_the_same_secret():
    member = Group(0, 3, 3, 3, 3).members[0]
    again, zeros = replace(member, context=b"next round"), np.zeros(8, np.int32)
    assert len({member.keys.mask, member.keys.cipher, again.keys.mask, again.keys.cipher}) == 4
    assert not np.any(member.mask(zeros, {}, []) == again.mask(zeros, {}, []))
    assert member.secret.hex() not in repr(member)


def test_broken_shares_and_keys_spoil_the_sum_but_stop_no_member():
    group = Group(1, 4, 4, 4, 3)
    liar = group.members[3].address
    seeds = group.seeds(group.stayed[:3], lambda posted: posted | {liar: bytes(len(posted[liar]))})
    assert not group.is_summed(seeds)
    group.keys[liar] = RoundKeys(bytes(32), bytes(32))
    assert len(group.seeds(group.stayed[:3])) == 4
    assert group.masked(group.members[0]).shape == (50,)


def test_any_shares_up_to_the_threshold_give_the_secret():
    chance = Random(0)
    secret, *others = (to_element(chance.randbytes(32)) for _ in range(3))
    shares = dict(enumerate(split_secret(secret, others, range(1, 7)), start=1))
    for size, is_enough in ((2, False), (3, True), (6, True)):
        for holders in combinations(shares, size):
            assert (join_secrets(holders, [shares[n] for n in holders]) == [secret]) == is_enough


@pytest.mark.parametrize("deviation", [1, 8])
def test_the_noise_has_the_distribution_of_the_discrete_gaussian(deviation):
    samples = discrete_normals(200_000, deviation, Random(deviation).randbytes)
    edge, whole = 3 * deviation + 1, np.arange(-40 * deviation, 40 * deviation + 1)
    weights = np.bincount(
        np.clip(whole, -edge, edge) + edge, np.exp(-((whole / deviation) ** 2) / 2)
    )
    counts = np.bincount(np.clip(samples, -edge, edge) + edge)
    assert chisquare(counts, weights / weights.sum() * len(samples)).pvalue > 1e-3


def test_large_noise_has_its_deviation_and_is_secret():
    samples = discrete_normals(100_000, 1 << 24, Random(0).randbytes)
    assert samples.std() / (1 << 24) == pytest.approx(1, abs=0.01)
    assert chisquare(np.bincount(samples % 64)).pvalue > 1e-3
    assert not np.array_equal(discrete_normals(16, 1 << 24), discrete_normals(16, 1 << 24))
