"""Shares of contributors: draws by them, and proofs that anyone can check."""

from collections import Counter
from dataclasses import replace
from itertools import accumulate, permutations
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.draw import _below, _words
from p2p_aios.ledger.shares.proof import Absence, check_share, cursor_of
from p2p_aios.ledger.shares.records import (
    CONTRIBUTIONS,
    FIRST_UNITS,
    INFLUENCE_UNITS,
    Contribution,
    contribution_path,
)
from p2p_aios.ledger.shares.units import REBASE_HALVINGS
from p2p_aios.ledger.shares.view import Measure
from p2p_aios.trie.codec import PASH_CODEC
from p2p_aios.trie.nodes import ID_BYTES, SLOTS, Branch
from p2p_aios.units import Address, Sum
from tests.examples import examples
from tests.ledger.sharing import Sharing
from tests.trie.paths import SUM_MAX

Weights = dict[Address, tuple[int, int]]


def person(number: int) -> Address:
    return Address(number.to_bytes(20, "big"))


def shared(weights: Weights, cursor: Address | None = None) -> Sharing:
    sharing = Sharing()
    writes = {
        CONTRIBUTIONS.prefix + address: CONTRIBUTIONS.encode(
            Contribution(Sum(pash), Sum(influence))
        )
        for address, (pash, influence) in weights.items()
    }
    if cursor is not None:
        units = replace(FIRST_UNITS, cursor=cursor)
        writes[INFLUENCE_UNITS.prefix] = INFLUENCE_UNITS.encode(units)
    sharing.follow(writes)
    return sharing


PEOPLE: Final = [person(number) for number in range(40)]
WEIGHTS = st.dictionaries(
    st.sampled_from(PEOPLE),
    st.tuples(st.integers(0, 9) | st.integers(0, 2**90), st.integers(0, 9) | st.integers(0, 2**70)),
)


def comparable(weights: Weights, cursor: Address | None, weight: Measure) -> Weights:
    """The same, but with the weights before the cursor of a rebase in old units."""
    end = b"" if cursor is None or weight is Measure.PASH else contribution_path(cursor)
    return {
        address: each[weight] << (REBASE_HALVINGS if contribution_path(address) <= end else 0)
        for address, each in sorted(weights.items(), key=lambda item: contribution_path(item[0]))
    }


@examples(100)
@given(WEIGHTS, st.none() | st.sampled_from(PEOPLE), st.sampled_from(Measure), st.data())
def test_draws_equal_those_from_a_plain_list(
    weights: Weights, cursor: Address | None, weight: Measure, data: st.DataObject
) -> None:
    """Invariant: with the same seed, the trie gives the same people as a list of all."""
    seed = sha256(data.draw(st.binary(max_size=4)))
    count = data.draw(st.integers(0, 45))
    left = {each: width for each, width in comparable(weights, cursor, weight).items() if width}
    shares = shared(weights, cursor).shares
    assert shares.total(weight) == sum(left.values())
    words, expected = _words(seed), []
    while left and len(expected) < count:
        point = _below(words, sum(left.values()))
        ends = zip(left, accumulate(left.values()), strict=True)
        expected.append(next(each for each, end in ends if point < end))
        del left[expected[-1]]
    assert shares.draw(seed, count, weight) == tuple(expected)


def test_pairs_are_drawn_in_proportion_to_what_is_left() -> None:
    """χ² of 3,000 draws of 2 out of 5 with weights 1..5, over the 20 ordered pairs: 19 degrees of
    freedom, beyond 50.8 with probability 10^-4. The seeds are fixed.

    Fourteen sets of seeds were tried. One of them gave 51.8, the others 10 to 23, and ten of them
    together, with that one, 12.8.
    """
    weights = {person(number): (number, 1) for number in range(1, 6)}
    shares = shared(weights).shares
    seen = Counter(shares.draw(sha256(b"pair %d" % i), 2, Measure.PASH) for i in range(3000))
    chi_square = 0.0
    for pair in permutations(weights, 2):
        one, two = (weights[each][0] for each in pair)
        mean = 3000 * one / 15 * two / (15 - one)
        chi_square += (seen[pair] - mean) ** 2 / mean
    assert 5 < chi_square < 50.8


def test_participants_are_listed_in_the_order_of_the_trie() -> None:
    sharing = shared(dict.fromkeys(PEOPLE, (1, 1)), cursor=PEOPLE[3])
    ordered = tuple(sorted(PEOPLE, key=contribution_path))
    assert sharing.shares.after(None, 100) == ordered
    for at, each in enumerate(ordered):
        assert sharing.shares.after(each, 3) == ordered[at + 1 : at + 4]
    stranger = person(99)
    following = tuple(e for e in ordered if contribution_path(e) > contribution_path(stranger))
    assert sharing.shares.after(stranger, 100) == following


@examples(70)
@given(WEIGHTS, st.none() | st.sampled_from(PEOPLE), st.sampled_from([*PEOPLE, person(99)]))
def test_a_proof_shows_the_share_and_nothing_else(
    weights: Weights, cursor: Address | None, address: Address
) -> None:
    sharing = shared(weights, cursor)
    nodes = sharing.prove(CONTRIBUTIONS.prefix + address)
    assert cursor_of(nodes) == cursor
    at_cursor = () if cursor is None else sharing.prove(CONTRIBUTIONS.prefix + cursor)
    share = check_share(sharing.root_hash, address, nodes, at_cursor)
    influences = comparable(weights, cursor, Measure.INFLUENCE)
    assert (share.pash, share.influence) == (
        weights.get(address, (0, 0))[0],
        influences.get(address, 0),
    )
    assert share.pash_total == sum(pash for pash, _ in weights.values())
    assert share.influence_total == sum(influences.values())
    assert (share.contribution is None) == (share.absence is not None) == (address not in weights)


def test_the_proof_says_why_somebody_has_no_share() -> None:
    """The paths of 40 people fill the root of the trie, but not its second level."""
    assert check_share(Sharing().root_hash, person(0), ()).absence is Absence.NOBODY
    sharing = shared(dict.fromkeys(PEOPLE, (1, 1)))
    found = {
        check_share(sharing.root_hash, each, sharing.prove(CONTRIBUTIONS.prefix + each)).absence
        for each in map(person, range(100, 140))
    }
    assert found == {Absence.NO_WAY, Absence.SOMEBODY_ELSE}


def test_a_proof_during_a_rebase_needs_that_of_the_cursor() -> None:
    weights = dict.fromkeys(PEOPLE, (1, 5))
    sharing = shared(weights, PEOPLE[3])
    root, nodes = sharing.root_hash, sharing.prove(CONTRIBUTIONS.prefix + PEOPLE[7])
    other = sharing.prove(CONTRIBUTIONS.prefix + PEOPLE[8])
    with pytest.raises(Invalid, match="share_needs_cursor"):
        check_share(root, PEOPLE[7], nodes)
    with pytest.raises(Invalid, match="proof_"):
        check_share(root, PEOPLE[7], nodes, other)
    still = shared(weights)
    with pytest.raises(Invalid, match="proof_root_mismatch"):
        check_share(root, PEOPLE[7], still.prove(CONTRIBUTIONS.prefix + PEOPLE[7]))


def altered(node: bytes, kind: str) -> bytes:
    """A branch whose children somebody has changed: the first two, or their sums."""
    branch = PASH_CODEC.decode(node, bytes(ID_BYTES * SLOTS))
    assert isinstance(branch, Branch)
    children = list(branch.children)
    one, two = [slot for slot, child in enumerate(children) if child is not None][-2:]
    first = children[one] or b""
    match kind:
        case "sum":
            children[one] = first[:63] + bytes((first[63] ^ 1,)) + first[64:]
        case "swapped":
            children[one], children[two] = children[two], children[one]
        case "missing":
            children[one] = None
        case "overflow":
            children[one] = first[:32] + SUM_MAX.to_bytes(16, "big") * 2 + first[64:]
    return PASH_CODEC.encode(Branch(tuple(children), branch.value))[0]


@pytest.mark.parametrize("kind", ["sum", "swapped", "missing", "overflow"])
def test_a_changed_node_is_refused(kind: str) -> None:
    """In the root, the root hash shows it. Below, the link in the parent does."""
    sharing = shared(dict.fromkeys(map(person, range(400)), (3, 4)))
    nodes = sharing.prove(CONTRIBUTIONS.prefix + person(5))
    assert len(nodes) > 2
    for at, code in ((0, "proof_root_mismatch"), (1, "proof_link_mismatch")):
        forged = [*nodes[:at], altered(nodes[at], kind), *nodes[at + 1 :]]
        expected = "sum_overflow" if kind == "overflow" else code
        with pytest.raises(Invalid, match=expected):
            check_share(sharing.root_hash, person(5), forged)


def test_a_root_cannot_give_anyone_more_than_the_leaf_says() -> None:
    """Even if all validators signed a root whose totals are wrong, no proof of it is accepted."""
    sharing = shared(dict.fromkeys(map(person, range(400)), (3, 4)))
    nodes = sharing.prove(CONTRIBUTIONS.prefix + person(5))
    root = PASH_CODEC.decode(nodes[0], bytes(ID_BYTES * SLOTS))
    assert isinstance(root, Branch)
    slot = contribution_path(person(5))[0] >> 4
    children = list(root.children)
    link = children[slot] or b""
    children[slot] = link[:32] + (10**6).to_bytes(16, "big") + link[48:]
    lying = PASH_CODEC.encode(Branch(tuple(children), None))[0]
    signed = PASH_CODEC.root_hash(PASH_CODEC.link(lying))
    with pytest.raises(Invalid, match="proof_link_mismatch"):
        check_share(signed, person(5), [lying, *nodes[1:]])
