"""The messages of a round, carried by a test that may lie as a node or as the validators."""

import io
from dataclasses import dataclass, replace
from functools import partial

import numpy as np
import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from compute.flower.array_files import ArrayFile, write_arrays
from compute.privacy.masks import derive_key, pair_mask
from compute.studies.rounds.chunks import ChunkMasks
from compute.studies.rounds.course import begin_rounds
from compute.studies.rounds.member import Checkpoint, Phase, RoundKeys, RoundMember
from compute.studies.rounds.optimizers import JointMomentum
from compute.studies.rounds.progress import open_progress
from compute.studies.rounds.state import RoundFolder
from compute.studies.rounds.training import TRAINED, JudgedTurn, LocalReply, RoundMetric, Verdict
from compute.studies.rows import SiteRows
from compute.studies.sealing import box_key, decipher
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.types.rounds import CHUNK_VALUES, TAGS_BYTES, add_chunk
from p2p_aios.types.studies import StudyKind, StudySite, SubmitStudy
from p2p_aios.units import ZERO_HASH
from tests.ledger.world import key

SIGNERS = [key(f"site-{place}") for place in range(4)]
SECRETS = [sha256(bytes([place])) for place in range(4)]
RESULT_SECRET = sha256(b"result")
NAMED = tuple(StudySite(signer.address, str(place)) for place, signer in enumerate(SIGNERS))
SPEC = SubmitStudy(
    NAMED, StudyKind("toy", 1), "", "", None, ZERO_HASH, box_key(RESULT_SECRET), 99, 99, 0
)
EVERYONE, OTHERS = (0, 1, 2, 3), (0, 1, 2)
BEFORE = JudgedTurn(0, EVERYONE, Verdict())
"""The very first round would wait for all sites."""


def change_of(site):
    return np.random.default_rng(site).normal(0, 0.01, 5000).astype(np.float32)


@dataclass(frozen=True)
class Training:
    rounds = 2
    optimizer = JointMomentum()
    layout = ((2, 40),)
    keeps_mean = ends_with_all = False

    @property
    def start(self):
        return {"weights": np.zeros(5000, np.float32)}

    def work(self, rows, turn):
        write_arrays(turn.folder / TRAINED, {"weights": change_of(rows.site)})
        return LocalReply(1, [1, 7], whole_only=1)

    def judge(self, _earlier, number, _roster, sums):
        metrics = [RoundMetric(number, "train", "x" * size, 0.5, 4) for size in (4, 900)]
        return Verdict(metrics, notes={"sums": sums})


def masks_of(place, context, roster):
    own, address = X25519PrivateKey.from_private_bytes(SECRETS[place]), SIGNERS[place].address
    others = (
        (SIGNERS[other].address, box_key(SECRETS[other])) for other in roster if other != place
    )
    return [pair_mask(context, own, address, *other) for other in others]


class Sites:
    def __init__(self, root, quorum, turns=(BEFORE,), missed=()):
        self.folders = [RoundFolder(root / str(place)) for place in EVERYONE]
        self.keys, self.members, self.chunks = [], [], {}
        for place, folder in enumerate(self.folders):
            folder.path.mkdir(parents=True)
            own = partial(derive_key, SECRETS[place], b""), partial(masks_of, place)
            public = ZERO_HASH, ZERO_HASH, SPEC, quorum, b"origin", place
            self.keys.append(RoundKeys(*public, SIGNERS[place], sha256(b"study"), *own))
            start = Checkpoint(2, ZERO_HASH, begin_rounds(Training(), folder))
            start = replace(start, state=replace(start.state, turns=turns), missed=missed)
            self.members.append(RoundMember(self.keys[place], Training(), folder, start))

    def answer(self, places):
        answers = {}
        for place in places:
            file, member = io.BytesIO(), self.members[place]
            answers[place] = member.answer(SiteRows(None, {}, 0, 0, site=place), file)[:2]
            self.chunks[member.step, place] = file.getvalue()
        return answers

    def close(self, answers, roster, shown_to=None):
        cids = [answers[place][0].message if place in roster else None for place in EVERYONE]
        for place in roster if shown_to is None else shown_to:
            self.members[place].absorb(cids, {at: answers[at][1] for at in roster})

    def step(self, roster=EVERYONE):
        self.close(self.answer(roster), roster)

    def add(self, step, roster):
        total = bytearray(self.chunks[step, roster[0]])
        for place in roster[1:]:
            add_chunk(total, self.chunks[step, place])
        return total

    def finish(self, place, total):
        assert self.members[place].take_sums(0, [total])
        return self.members[place].finish()

    def weights_of(self, place, checkpoint):
        return self.folders[place].open_weights(checkpoint.state).load("weights")


def looks_random(chunk):
    """True sums of these changes have 30 bits, and masked ones all 32."""
    return 0.4 < np.mean(np.abs(np.frombuffer(chunk, "<i4", offset=TAGS_BYTES) / 2**30) > 1) < 0.6


@pytest.mark.parametrize("quorum", [0, 3])
def test_all_sites_get_the_same_mean_and_the_node_sees_none(tmp_path, quorum):
    sites = Sites(tmp_path, quorum)
    while sites.members[0].phase is not Phase.ADDING:
        sites.step()
    total = sites.add(step := sites.members[0].upload_step, EVERYONE)
    assert all(map(looks_random, [total, *(sites.chunks[step, place] for place in EVERYONE)]))
    checkpoints = [sites.finish(place, total) for place in EVERYONE]
    assert len({checkpoint.encoded for checkpoint in checkpoints}) == 1
    assert Checkpoint.decode(checkpoints[0].encoded).encoded == checkpoints[0].encoded
    mean = np.mean([*map(change_of, EVERYONE)], axis=0, dtype=np.float64)
    np.testing.assert_allclose(sites.weights_of(0, checkpoints[0]), mean, atol=2e-9)

    sites.members[0] = RoundMember(sites.keys[0], Training(), sites.folders[0], checkpoints[0])
    sealed = sites.answer([0])[0][0].progress
    progress = open_progress(sealed, RESULT_SECRET)
    assert (progress.finished, progress.metrics) == (1, ((1, "train", "xxxx", 0.5),))
    assert open_progress(sealed, SECRETS[0]) is None


def test_tags_refuse_each_false_sum_even_in_the_highest_bit():
    chance, masks = np.random.default_rng(0), [(sha256(b"mask"), True)]
    values = chance.integers(-(2**30), 2**30, CHUNK_VALUES // 64, np.int32)
    chunk = ChunkMasks(sha256(b"tags"), masks, len(values)).mask(7, values)
    opening = ChunkMasks(sha256(b"tags"), [(masks[0][0], False)], len(values))
    assert opening.open(7, chunk) == values.tobytes()
    assert opening.open(8, chunk) is None
    for _ in range(1000):
        lie = bytearray(chunk)
        places = chance.choice(len(values), chance.integers(1, 4), replace=False)
        np.frombuffer(lie, "<i4", offset=TAGS_BYTES)[places] ^= np.int32(-(2**31))
        assert opening.open(7, lie) is None


def test_a_late_upload_does_not_open_a_second_sum(tmp_path):
    sites = Sites(tmp_path, 3)
    sites.step()
    sites.step()
    first = sites.members[0].step
    sites.close(sites.answer(EVERYONE), OTHERS)  # The node has all four, and gives them to site 0.
    assert sites.members[0].phase is Phase.SURVEY
    sites.step(OTHERS)
    sites.step(OTHERS)
    member, answers = sites.members[0], sites.answer(OTHERS)
    seeds = [decipher(member._message_key(place), answers[place][1]) for place in OTHERS]
    sites.close(answers, OTHERS)
    checkpoint = sites.finish(0, sites.add(member.upload_step, OTHERS))
    mean = np.mean([*map(change_of, OTHERS)], axis=0, dtype=np.float64)
    np.testing.assert_allclose(sites.weights_of(0, checkpoint), mean, atol=2e-9)

    late = sites.add(first, EVERYONE)
    ChunkMasks(ZERO_HASH, [(seed, False) for seed in seeds], 5000)._apply(0, late)
    assert looks_random(late)


def test_a_site_that_has_revealed_its_seed_accepts_no_other_roster(tmp_path):
    sites = Sites(tmp_path, 3)
    for _ in range(3):
        sites.step()
    assert sites.members[0].phase is Phase.SEEDS
    with pytest.raises(Invalid, match="roster_refused"):
        sites.close(sites.answer(EVERYONE), OTHERS)


@pytest.mark.parametrize(("quorum", "roster"), [(0, OTHERS), (3, (0, 1))])
def test_a_roster_below_the_quorum_is_refused_in_each_step(tmp_path, quorum, roster):
    for steps in range(3 if quorum else 2):
        sites = Sites(tmp_path / str(steps), quorum)
        for _ in range(steps):
            sites.step()
        with pytest.raises(Invalid, match="roster_refused"):
            sites.close(sites.answer(EVERYONE), roster)


@pytest.mark.parametrize("start", [{"turns": ()}, {"missed": (3,)}], ids=["first", "repeated"])
def test_the_first_round_and_a_repeated_one_need_all_sites_in_each_step(tmp_path, start):
    for steps in range(4):
        sites = Sites(tmp_path / str(steps), 3, **start)
        for _ in range(steps):
            sites.step()
        with pytest.raises(Invalid, match="roster_refused"):
            sites.close(sites.answer(EVERYONE), OTHERS)


def test_sums_that_would_show_an_absent_site_leave_only_with_all(tmp_path):
    for roster, sums in ((EVERYONE, [4, 28]), (OTHERS, [3, 0])):
        sites = Sites(tmp_path / str(len(roster)), 3)
        sites.step(roster)
        sites.step(roster)
        assert sites.members[0].round._judged.verdict.notes == {"sums": sums}


def test_no_site_can_be_added_to_a_roster(tmp_path):
    sites = Sites(tmp_path, 3)
    sites.step(OTHERS)
    answers = sites.answer(OTHERS)
    with pytest.raises(Invalid, match="roster_refused"):
        sites.close({**answers, 3: answers[2]}, EVERYONE, [0])


def test_sites_that_are_shown_different_rosters_cannot_read_each_other(tmp_path):
    sites = Sites(tmp_path, 3)
    calls = sites.answer(EVERYONE)
    sites.close(calls, OTHERS, [0])
    sites.close(calls, EVERYONE, [1, 2, 3])
    answers = sites.answer(EVERYONE)
    assert answers[0][0].commitment != answers[1][0].commitment
    with pytest.raises(Invalid, match="study_unreadable"):
        sites.close(answers, EVERYONE, [1])


def test_an_answer_to_the_roll_call_vouches_for_one_checkpoint_and_one_site(tmp_path):
    sites = Sites(tmp_path, 3)
    _, call = sites.answer([1])[1]
    assert sites.members[0].is_vouched_for(1, call)
    assert not sites.members[0].is_vouched_for(2, call)
    true = sites.members[0]._start
    false = replace(true, state=replace(true.state, rounds=1))
    assert not RoundMember(sites.keys[0], Training(), sites.folders[0], false).is_vouched_for(
        1, call
    )
    # A partner has the study's key, and so can encrypt in the name of another site.
    sites.members[2]._keys = replace(sites.keys[2], place=1)
    assert not sites.members[0].is_vouched_for(1, sites.answer([2])[2][1])


def test_array_files_are_safetensors_in_the_order_of_the_model(tmp_path):
    import safetensors.numpy

    arrays = {"z": np.arange(3, dtype="f2"), "a": np.array(7), "e": np.zeros((0, 2), "f4")}
    arrays |= {"ü": np.arange(6.0).reshape(2, 3).T, "mask": np.array([True, False])}
    write_arrays(path := tmp_path / "arrays", arrays)
    assert [*ArrayFile(path).forms] == [*arrays]
    for found in (safetensors.numpy.load_file(path), ArrayFile(path).load_all()):
        for name, array in arrays.items():
            np.testing.assert_array_equal(found[name], array, strict=True)
    for damaged in (path.read_bytes()[:-1], b"", b"\x02\0\0\0\0\0\0\0[]", b"PK" * 99):
        path.write_bytes(damaged)
        with pytest.raises(ValueError, match=r"cut short|no safetensors"):
            ArrayFile(path)
