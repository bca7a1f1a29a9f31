"""The samplers have the order and the meaning of llama.cpp's."""

from math import inf

import numpy as np
import pytest

from compute.exact.transformer.sampling import TokenSampling, restrict
from p2p_aios.errors import Invalid

CHANCES = np.log([0.1, 0.4, 0.2, 0.25, 0.05])


def kept(logits, **settings):
    return np.flatnonzero(TokenSampling(1.0, **settings).narrow(logits) > -inf).tolist()


def test_the_bias_comes_before_the_penalties_of_the_window():
    logits, biases = np.array([4.0, -1, 3, 2, 1]), ((0, 1.0), (3, -inf), (0, 1))
    penalties = {"repeat_penalty": 2, "presence_penalty": 0.5, "frequency_penalty": 0.25}
    sampling = TokenSampling(**penalties, repeat_last_n=3, logit_bias=biases)
    assert sampling.adjust(logits, [2, 0, 1, 0]).tolist() == [2, -2.75, 3, -inf, 1]
    assert TokenSampling(**penalties, repeat_last_n=0).adjust(logits, [0]).tolist() == [*logits]
    usual = TokenSampling(presence_penalty=1).adjust(logits, [0, 1, *[2] * 63])
    assert usual.tolist() == [4, -2, 2, 2, 1]
    with pytest.raises(Invalid, match="bans every token"):
        sampling.adjust(restrict(logits, np.arange(5) == 3), [])


def test_each_cut_works_on_what_the_one_before_has_left():
    assert kept(CHANCES, top_k=3) == [1, 2, 3]
    assert kept(CHANCES, top_k=9, top_p=0.7) == [1, 2, 3]
    assert kept(CHANCES, top_k=3, top_p=0.7) == [1, 3]
    assert kept(CHANCES, min_p=0.2) == [0, 1, 2, 3]
    assert kept(CHANCES, min_p=0.6, top_p=0.55) == [1, 3]
    assert kept(CHANCES, min_p=1) == kept(CHANCES, top_k=2, top_p=0) == [1]
    assert kept(np.array([1.0, 2, 1, 1]), top_k=3) == [0, 1, 2]
    assert kept(np.array([-inf, 2, -inf]), top_k=2) == [1]


def test_top_p_comes_after_the_temperature_only_if_it_is_alone():
    def drawn(**settings):
        return {TokenSampling(2.0, 0.6, **settings).choose(CHANCES, place) for place in range(99)}

    assert (drawn(), drawn(top_k=5)) == ({1, 2, 3}, {1, 3})


@pytest.mark.parametrize(
    "wrong",
    [
        {"top_k": 1.5},
        {"min_p": 2},
        {"repeat_penalty": 0},
        {"presence_penalty": float("nan")},
        {"logit_bias": {1: 2}},
        {"logit_bias": ((-1, 2),)},
        {"logit_bias": ((1, inf),)},
    ],
)
def test_a_wrong_setting_is_refused(wrong):
    with pytest.raises(Invalid, match="sampling_malformed"):
        TokenSampling(**wrong)
