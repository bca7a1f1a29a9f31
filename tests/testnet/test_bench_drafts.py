"""The benchmark of drafts, without llama.cpp. test_bench_gguf.py runs the whole of it."""

import numpy as np
import pytest

from testnet.lab.bench.gguf.draft_orders import OurDrafts, PeerDrafts, WrittenAnswer
from testnet.lab.bench.gguf.draft_peer import Proposal, accept_or_draw, look_up
from testnet.lab.bench.gguf.draft_prompts import EDITING, FREE, TUNING
from testnet.lab.bench.gguf.drafts import TimedAnswer, Way, compare_answers


def timed(*answers):
    return [TimedAnswer(WrittenAnswer(tuple(text), 1), seconds) for text, seconds in answers]


def test_the_peer_is_tuned_on_other_prompts_than_the_twenty():
    assert len(FREE) == len(EDITING) == 10
    assert len({*FREE, *EDITING, *TUNING}) == 20 + len(TUNING)


def test_costs_are_compared_for_a_token_and_a_changed_answer_is_counted():
    plain, drafting = Way("peer", PeerDrafts(0)), Way("peer", PeerDrafts(7))
    answers = {
        Way("aios", OurDrafts.NONE): timed(("ab", 4), ("cd", 4)),
        Way("aios", OurDrafts.DEFAULT): timed(("ab", 5), ("cd", 2)),
        Way("aios", OurDrafts.MODEL): timed(("ab", 3), ("cx", 1)),
        plain: timed(("a", 4), ("c", 4)),
        drafting: timed(("abc", 8), ("c", 0)),
    }
    figures, peers = compare_answers(answers, plain, drafting)
    expected = {
        "draft_ratio": 0.25,
        "both_draft_ratio": 0.5,
        "free_default_draft_ratio": 1.25,
        "editing_default_draft_ratio": 0.5,
        "draft_changed_answers": 1,
    }
    assert expected.items() <= figures.items()
    assert peers[drafting, "draft_n_max"] == 7


def test_a_lookup_proposes_what_followed_the_last_occurrence():
    tokens = [0, 1, 2, 3, 4, 1, 2, 3, 5, 6, 1, 2, 3]
    assert (look_up(tokens, 3), look_up(tokens, 0), look_up([*tokens, 9], 3)) == ([5, 6, 1], [], [])


def test_sampled_drafts_keep_the_distribution_of_the_target():
    p, chance = np.array([0.5, 0.2, 0.3], np.float32), np.random.default_rng(0)
    candidates = np.array([(1, 0.75), (0, 0.25)], [("id", int), ("p", float)])
    proposed = chance.choice(candidates["id"], 4000, p=candidates["p"])
    tokens = [accept_or_draw(Proposal(token, candidates), p, chance) for token in proposed]
    assert np.bincount(tokens) / len(tokens) == pytest.approx(p, abs=0.03)
