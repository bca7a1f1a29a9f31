"""Who can read what of a study's messages, and that sites cannot be led apart."""

import random
from dataclasses import replace
from random import Random

import numpy as np
import pandas as pd
import pytest

from compute.studies.kinds.regress.algorithm import ALGORITHM
from compute.studies.protocol import SALT_BYTES, StudyMember, join_study, steps_needed
from compute.studies.result import decode_result
from compute.studies.ring import add_vectors, layout_bytes, pack_vector, unpack_vector
from compute.studies.rules import DisclosureRules, strictest
from compute.studies.sealing import (
    box_key,
    decipher,
    open_box,
    open_reason,
    result_secret,
    seal_reason,
)
from compute.studies.settings import write_settings
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import StudyAgreement
from p2p_aios.types.studies import SignResult, StudySite, SubmitStudy
from tests.studies.local import OPEN, rows_of, run

CHAIN, STUDY, SALT = (sha256(name) for name in (b"chain", b"study", b"salt"))
SUBMITTER, *KEYS = (KeyPair.from_secret(bytes([n]) * 32) for n in range(1, 5))
SETTINGS = ALGORITHM.make(formula="y ~ x + ward", family="linear")
RULES = DisclosureRules()
WARDS = ["<script>alert(1)</script>", "=1+1", "a\u202eb", "0"]
FRAMES = [
    pd.DataFrame({"x": np.arange(n) % 7, "y": np.arange(n) ** 2 % 11, "ward": np.resize(WARDS, n)})
    for n in (9, 20, 50)
]
ROWS = [rows_of(frame, ALGORITHM.needs(SETTINGS)) for frame in FRAMES]


def request(submitter=SUBMITTER, keys=KEYS):
    sites = tuple(StudySite(key.address, f"site-{n}") for n, key in enumerate(keys))
    sealed = SALT, bytes(32)
    terms = steps_needed(ALGORITHM), 1000, 3000
    spec = SubmitStudy(sites, ALGORITHM.kind, write_settings(SETTINGS), "", None, *sealed, *terms)
    return replace(spec, result_key=box_key(result_secret(submitter, spec)))


def agree(spec, chain=CHAIN, study=STUDY, keys=KEYS):
    joins = (join_study(chain, study, key, sha256(key.secret), RULES) for key in keys)
    return StudyAgreement(spec, tuple(joins))


def members_of(agreement, chain=CHAIN, study=STUDY, keys=KEYS):
    return [StudyMember(chain, study, agreement, key, sha256(key.secret)) for key in keys]


def answer(members):
    return list(zip(*map(StudyMember.answer, members, ROWS), strict=True))


def advance(members):
    actions, messages = answer(members)
    assert len({action.commitment for action in actions}) == 1
    if not isinstance(actions[0], SignResult):
        for member in members:
            member.absorb(messages)
    return actions, messages


@pytest.fixture
def members():
    """At step 1."""
    members = members_of(agree(request()))
    advance(members)
    return members


@pytest.mark.parametrize("seed", range(10))
def test_the_ring_adds_values_of_any_width_from_64_sites(seed):
    chance = random.Random(seed)
    layout = tuple((chance.randrange(4), 8 * chance.randrange(1, 40)) for _ in range(8))
    tops = [(1 << bits - 7) - 1 for count, bits in layout for _ in range(count)]
    ranges = [chance.choice([(-top, -top), (top, top), (-top, top)]) for top in tops]
    vectors = [[chance.randint(*ends) for ends in ranges] for _ in range(64)]
    terms = [(pack_vector(layout, vector), True) for vector in vectors]
    total = unpack_vector(layout, add_vectors(layout_bytes(layout), terms))
    assert total == [sum(values) for values in zip(*vectors, strict=True)]


def test_a_value_that_could_overflow_is_refused():
    with pytest.raises(Invalid, match="study_overflow"):
        pack_vector(((1, 16),), [-512])


def test_vectors_add_as_integers_do_also_with_long_carries():
    chance = Random(0)
    words = bytes(8), b"\xff" * 8, b"\1" + bytes(7), chance.randbytes(8)
    for size in [*range(50)] * 10:
        vectors = [b"".join(chance.choices(words, k=7))[:size] for _ in range(chance.randint(1, 5))]
        terms = [(vector, chance.random() < 0.5) for vector in vectors]
        total = sum(int.from_bytes(data, "little") * (1 if adds else -1) for data, adds in terms)
        assert add_vectors(size, terms) == (total % 256**size).to_bytes(size, "little")


def test_only_the_submitter_opens_the_result_that_plain_sums_give(members):
    while not isinstance((last := advance(members))[0][0], SignResult):
        pass
    (box,) = set(last[1])
    salted = open_box(box, result_secret(SUBMITTER, request()))
    assert sha256(salted) == last[0][0].commitment
    assert decode_result(salted[SALT_BYTES:]) == run(ALGORITHM, SETTINGS, FRAMES, rules=RULES)
    with pytest.raises(Invalid, match="study_unreadable"):
        open_box(box, result_secret(KEYS[0], request()))
    forged = replace(request(), sites=request(keys=[SUBMITTER, *KEYS[1:]]).sites)
    with pytest.raises(Invalid, match="study_unreadable"):
        open_box(box, result_secret(SUBMITTER, forged))


def masked_vectors(members):
    keys = (member.opened.message_key(site) for site, member in enumerate(members))
    return [int.from_bytes(data, "little") for data in map(decipher, keys, answer(members)[1])]


def test_the_key_of_the_study_opens_the_total_but_no_part_of_it(members):
    course, masked = members[0].opened.course, masked_vectors(members)
    plain = [course.measure(replace(rows, site=site)) for site, rows in enumerate(ROWS)]
    for part in ([0], [1], [2], [0, 1], [0, 2], [1, 2], [0, 1, 2]):
        left = sum(masked[site] - int.from_bytes(plain[site], "little") for site in part)
        masks = (left % 256**course.vector_bytes).to_bytes(course.vector_bytes)
        assert not any(masks) if len(part) == 3 else masks.count(0) < 4


def test_masks_bind_chain_study_request_step_and_question(members):
    masks = [masked_vectors(members)[0]]
    members[0].opened.course.state = sha256(b"another question")
    masks.append(masked_vectors(members)[0])
    members[0].opened._step += 1
    masks.append(masked_vectors(members)[0])
    assert len({action.commitment for action in answer(members)[0]}) == 2
    for spec, place in (
        (request(), {"chain": SALT}),
        (request(), {"study": SALT}),
        (replace(request(), budget=1), {}),
    ):
        advance(others := members_of(agree(spec, **place), **place))
        masks.append(masked_vectors(others)[0])
    assert len(set(masks)) == 6


def test_nobody_can_slip_in_a_key_rules_or_a_message(members):
    agreement = agree(request())
    first, *rest = agreement.joins
    for forged in (
        replace(first, mask_key=SALT),
        replace(first, cipher_key=SALT),
        replace(first, rules=write_settings(OPEN)),
        join_study(CHAIN, STUDY, SUBMITTER, SALT, RULES),
        join_study(CHAIN, SALT, KEYS[0], SALT, RULES),
    ):
        with pytest.raises(Invalid, match="order_unsigned"):
            members_of(replace(agreement, joins=(forged, *rest)))
    with pytest.raises(Invalid, match="study_unreadable"):
        members[0].absorb(answer(members)[1][::-1])


def test_the_length_of_a_reason_tells_nothing():
    boxes = [seal_reason(Invalid("code", "ü" * n), box_key(SALT), CHAIN) for n in (1, 5000)]
    assert len(boxes[0]) == len(boxes[1])
    assert open_reason(boxes[0], SALT) == ("code", "ü")


def test_the_strictest_of_each_rule_counts():
    sites = [replace(OPEN, cell_min=20), DisclosureRules(levels_max=5, parameters_percent=10)]
    assert strictest(sites) == DisclosureRules(20, 20, 10, 5)


def test_no_row_one_row_and_the_rows_of_two_sites_are_refused_alike():
    messages = set()
    for sizes in ((0, 0, 0), (1, 0, 0), (3, 3, 3), (0, 20, 50)):
        frames = [frame[:size] for frame, size in zip(FRAMES, sizes, strict=True)]
        with pytest.raises(Invalid, match="cohort_too_small") as refusal:
            run(ALGORITHM, SETTINGS, frames, rules=RULES)
        messages.add(refusal.value.message)
    assert len(messages) == 1
