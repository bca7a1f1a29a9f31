"""The missing parts of a snapshot, with peers that answer in any order or never."""

import random
from bisect import bisect_left

import pytest

from p2p_aios.sync.gaps import BOTH_TRIES, TRIE_WIDTH, Gaps, Stretch, path_at, place_of

PER_RANGE = 50


def answer(places, first):
    """What a peer sends: the records from `first` on, and the stretch that they prove."""
    end = (first // TRIE_WIDTH + 1) * TRIE_WIDTH
    rest = places[bisect_left(places, first) : bisect_left(places, end)]
    sent = rest[:PER_RANGE]
    return sent, Stretch(first, sent[-1] + 1 if len(rest) > PER_RANGE else end)


@pytest.mark.parametrize("seed", range(30))
def test_each_record_arrives_once_and_few_are_sent_twice(seed):
    rng = random.Random(seed)
    count, peers = rng.choice([0, 1, 50, 51, 700, 5000]), rng.randint(1, 6)
    places = sorted(
        [rng.randrange(TRIE_WIDTH) for _ in range(count)]
        + [TRIE_WIDTH + rng.randrange(TRIE_WIDTH) for _ in range(count // 20)]
    )
    gaps, asked, kept, answers, most_open = Gaps(), [], [], 0, 0
    while gaps.missing:
        while len(asked) < peers and (place := gaps.choose(asked)) is not None:
            asked.append(place)
        most_open = max(most_open, len(asked))
        first = asked.pop(rng.randrange(len(asked)))
        if rng.random() < 0.2:
            continue
        sent, got = answer(places, first)
        new = gaps.cover(got)
        kept += [place for place in sent if any(each.first <= place < each.end for each in new)]
        answers += 1
        assert len(gaps.missing) <= peers + 2
        if rng.random() < 0.05:  # a restart
            gaps, asked = Gaps(gaps.missing), []
    assert sorted(kept) == places
    assert gaps.percent_done() == 100
    assert answers <= 1.4 * len(places) / PER_RANGE + 2 + peers
    assert count < 5000 or most_open == peers


def test_places_and_paths_are_the_same():
    for is_pash, trie in enumerate(BOTH_TRIES):
        assert place_of(bool(is_pash), None) == trie.end
        assert path_at(trie.first) == (bool(is_pash), bytes(32))
        assert place_of(*path_at(trie.end - 1)) == trie.end - 1
