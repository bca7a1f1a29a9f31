"""The exact pass of transformers gives the same bits, however it is calculated."""

import math
import tracemalloc
from dataclasses import replace
from fractions import Fraction
from itertools import islice

import ml_dtypes
import numpy as np
import pytest

from compute.exact import compiling
from compute.exact.float32 import compiled, reference
from compute.exact.transformer import decoder as decoder_module
from compute.exact.transformer import functions, layers, v1
from compute.exact.transformer.architecture import INNER_MAX, TERMS_MAX, WEIGHT_MAX, Rope
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.functions import EXP
from compute.exact.transformer.known import DECODER, ENCODER, seeded_tensors
from compute.exact.transformer.sampling import TokenSampling, canonical, generate, repeat
from compute.exact.transformer.v1 import steps
from compute.exact.transformer.v1.layers import WeightReader
from p2p_aios.errors import Invalid
from tests.compute.exact.seeded import definition, each_version, model

pytestmark = pytest.mark.xdist_group("numba")


def largest(tensor):
    return np.copysign(np.float32(WEIGHT_MAX), tensor)


def texts(seed, count=6):
    random = np.random.default_rng(seed)
    lengths = random.choice([1, 2, 5, 5, 17, 70, 96], count)
    return [random.integers(0, 300, length).tolist() for length in lengths]


def bits_of(built, sequences):
    results = built.losses(sequences) if isinstance(built, Decoder) else built.embed(sequences)
    assert all(np.isfinite(result).all() for result in results)
    return [canonical(result) for result in results]


@pytest.mark.parametrize("architecture", [ENCODER, DECODER], ids=["encoder", "decoder"])
@pytest.mark.parametrize("seed", range(4))
@each_version
def test_a_result_depends_on_no_batch_block_or_thread(form, architecture, seed, monkeypatch):
    sequences = texts(seed)
    built = model(architecture, form)
    alone = [bits_of(built, [tokens])[0] for tokens in sequences]
    assert bits_of(built, sequences[::-1]) == alone[::-1]
    monkeypatch.setattr(layers, "BATCH_TOKENS", 7 + 30 * seed)
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    monkeypatch.setattr(v1.layers, "BLOCK_QUERIES", 1 + 5 * seed)
    monkeypatch.setattr(decoder_module, "LOGITS_MAX", 900)
    with compiling.using_threads(1 + seed):
        assert bits_of(built, sequences) == alone


@pytest.mark.parametrize("architecture", [ENCODER, DECODER], ids=["encoder", "decoder"])
@pytest.mark.parametrize(
    "change",
    [
        lambda tensor: np.copysign(np.float32(30), tensor),
        lambda tensor: np.full_like(tensor, 30),
        np.zeros_like,
        lambda tensor: tensor * np.float32(1e-40),
        lambda tensor: tensor**9,
        lambda tensor: (tensor**5).astype(np.float16),
        lambda tensor: (tensor**7).astype(ml_dtypes.bfloat16),
    ],
    ids=["large", "equal", "zero", "subnormal", "outliers", "float16", "bfloat16"],
)
@each_version
def test_extreme_weights_give_finite_and_equal_results(form, architecture, change):
    sequences = [[1, 2], list(range(5)), list(range(17))]
    expected = bits_of(model(architecture, definition(form), change), sequences)
    built = model(architecture, form, change)
    assert [bits_of(built, [tokens])[0] for tokens in sequences] == expected
    if architecture.is_decoder:
        cache = KeyValueCache()
        cached = [built.next_logits(range(length), cache) for length in (8, 9)]
        assert canonical(np.array(cached)) == canonical(next(built.logits(range(9), 7)))


@pytest.mark.parametrize("architecture", [ENCODER, DECODER], ids=["encoder", "decoder"])
@pytest.mark.parametrize("change", [largest, lambda tensor: np.full_like(tensor, WEIGHT_MAX)])
def test_version_1_cannot_overflow(architecture, change):
    built, sequences = model(architecture, v1, change), texts(0)
    assert [bits_of(built, [tokens])[0] for tokens in sequences] == bits_of(built, sequences)


@pytest.mark.parametrize("length", [TERMS_MAX, TERMS_MAX + 1, 11008, INNER_MAX])
@pytest.mark.parametrize("tokens", [1, 5])
def test_the_longest_rows_with_the_largest_values_have_exact_sums_in_version_1(length, tokens):
    random = np.random.default_rng(length)
    weights = (1 - random.random((3, length)) / 1000).astype(np.float32)
    x = steps.round_rows(1 - random.random((tokens, length)) / 1000)
    linear = WeightReader(lambda _: weights).linear("any")
    rounded = linear.weights
    whole = [(values * 2**20).astype(np.int64) for values in (x, rounded)]
    assert np.array_equal(whole[1], rounded * 2**20)
    exact = [[Fraction(int(total), 2**40) for total in row] for row in whole[0] @ whole[1].T]
    assert [list(map(Fraction, row)) for row in linear(x)] == exact


def test_version_1_keeps_20_bits_and_ties_go_to_even():
    unit = 2.0**-18
    rounded = steps.round_rows(np.array([[-3.0, 0.5 * unit, 1.5 * unit, -2.5 * unit, 0.6 * unit]]))
    assert rounded.tolist() == [[-3.0, 0.0, 2 * unit, -2 * unit, unit]]


def test_the_series_agree_with_the_c_library():
    x = np.linspace(-25, 25, 2001)
    assert np.allclose(functions.exp(x), np.exp(x), 1e-14, 0)
    assert np.allclose(functions.log(np.exp(x)), x, 0, 1e-13)
    assert np.allclose(functions.cos_sin(300 * x), [np.cos(300 * x), np.sin(300 * x)], 0, 1e-11)
    cdf = [(1 + math.erf(value / math.sqrt(2))) / 2 for value in x]
    assert np.allclose(steps.NORMAL_CDF.at(x), cdf, 0, 5e-5)
    assert np.allclose(steps.SIGMOID.at(x), 1 / (1 + np.exp(-x)), 0, 4e-5)
    assert functions.EXP.at(np.array([-np.inf, 0.0])).tolist() == [0, 1]


@each_version
@pytest.mark.parametrize("sampling", [TokenSampling(), TokenSampling(2.5, 0.9, seed=5)])
def test_decoding_with_a_cache_equals_one_pass(form, sampling, monkeypatch):
    monkeypatch.setattr(decoder_module, "BATCH_TOKENS", 4)
    decoder, prompt = model(DECODER, form), list(range(11))
    steps = list(generate(decoder, prompt, sampling, KeyValueCache()))
    answer = [step.token for step in steps]
    assert len(prompt + answer) == DECODER.context
    assert repeat(model(DECODER, definition(form)), prompt, answer, sampling) == steps
    answer[40] ^= 1
    repeated = repeat(decoder, prompt, answer, sampling)
    assert repeated[:41] == steps[:41]
    assert repeated[41].digest != steps[41].digest


@each_version
def test_a_cache_of_another_text_changes_nothing(form):
    decoder, cache = model(DECODER, form), KeyValueCache()
    for tokens in ([1, 2, 3], [1, 2, 3], [1, 2], [1, 2, 4, *range(30)], [1, 5, 4], [7]):
        fresh = decoder.next_logits(tokens, KeyValueCache())
        assert canonical(decoder.next_logits(tokens, cache)) == canonical(fresh)
        assert cache.tokens == tokens


def test_draws_follow_the_probabilities_and_the_seed():
    logits = np.log([0.5, 0.05, 0.3, 0.15]) * 2

    def shares(**settings):
        sampling = TokenSampling(2.0, **settings)
        return np.bincount([sampling.choose(logits, at) for at in range(3000)], minlength=4) / 3000

    assert np.allclose(shares(), [0.5, 0.05, 0.3, 0.15], 0, 0.03)
    assert np.allclose(shares(top_p=0.7), [0.625, 0, 0.375, 0], 0.08, 0)
    assert shares(top_p=0).tolist() == [1, 0, 0, 0]
    assert shares(seed=1).tolist() == shares(seed=1).tolist() != shares(seed=2).tolist()


@pytest.mark.parametrize(
    "wrong",
    [
        {"temperature": -1},
        {"temperature": math.nan},
        {"top_p": 1.1},
        {"seed": -1},
        {"seed": 1.0},
        {"seed": 2**53},
    ],
)
def test_wrong_sampling_is_refused(wrong):
    with pytest.raises(Invalid, match=f"sampling_malformed: {next(iter(wrong))}"):
        TokenSampling(**wrong)


@pytest.mark.parametrize(
    "sizes",
    [
        {"width": TERMS_MAX + 1},
        {"context": TERMS_MAX + 1},
        {"inner": INNER_MAX + 1},
        {"heads": 4096},
        {"vocabulary": 2**19 + 1},
        {"epsilon": 0.0},
        {"epsilon": math.nan},
        {"key_heads": 3},
        {"head_width": 23},
        {"rope": Rope(0.5)},
        {"rope": Rope(1e4, 8, 4, 4)},
        {"rope": None},
    ],
    ids=str,
)
def test_sizes_without_exact_sums_are_refused(sizes):
    with pytest.raises(Invalid, match="pretrained_unsupported"):
        replace(DECODER, **sizes)


@pytest.mark.parametrize("architecture", [ENCODER, DECODER], ids=["encoder", "decoder"])
@pytest.mark.parametrize("value", [math.nan, -math.inf, 2 * WEIGHT_MAX])
@each_version
def test_a_wild_weight_is_refused_in_every_tensor(form, architecture, value):
    architecture = replace(architecture, layers=1)
    tensors = seeded_tensors(architecture)
    for name, tensor in tensors.items():
        wild = tensor.copy()
        wild.flat[-1] = value
        with pytest.raises(Invalid, match=f"pretrained_unsupported: .*{name.rpartition('.')[0]}"):
            model(architecture, form, replaced={name: wild})


@pytest.mark.parametrize(
    ("tokens", "code"),
    [
        ([], "tokens_malformed"),
        ([-1], "tokens_malformed"),
        ([300], "tokens_malformed"),
        ([1] * 97, "context_exceeded"),
    ],
)
def test_wrong_tokens_are_refused(tokens, code):
    decoder, greedy = model(DECODER), TokenSampling()
    for use in (
        lambda: model(ENCODER).embed([[1], tokens]),
        lambda: decoder.losses([tokens]),
        lambda: list(islice(generate(decoder, tokens, greedy, KeyValueCache()), 1)),
        lambda: repeat(decoder, [1], tokens, greedy),
    ):
        with pytest.raises(Invalid, match=code):
            use()


def test_an_overflow_is_an_error_only_for_the_text_that_causes_it():
    """Token 0 has an embedding of zeros, so nothing of it grows."""
    sizes, words = replace(DECODER, layers=1), np.ones((300, 96), np.float32)
    words[0] = 0
    for kernels in (reference, compiled):
        decoder = model(sizes, kernels, largest, {"model.embed_tokens.weight": words})
        with pytest.raises(Invalid, match="pass_overflow"):
            decoder.losses([[1, 2]])
        with pytest.raises(Invalid, match="pass_overflow"):
            next(decoder.logits([0, 1]))
        with pytest.raises(Invalid, match="pass_overflow"):
            decoder.next_logits([0, 1], cache := KeyValueCache())
        logits = decoder.extend([[0, 1], [0]], [KeyValueCache(), KeyValueCache()], [2, 1])
        assert not next(logits).any()
        with pytest.raises(Invalid, match="pass_overflow"):
            next(logits)
        assert not next(logits).any()
        assert not decoder.next_logits([0, 0], cache).any()


@pytest.mark.parametrize("kernels", [reference, compiled])
def test_an_overflow_of_an_encoder_or_its_head_is_an_error(kernels):
    halves = np.full((96, 200), WEIGHT_MAX, np.float32)
    halves[::2] *= -1
    replaced = {"encoder.layer.0.output.dense.weight": halves}
    with pytest.raises(Invalid, match="pass_overflow"):
        model(ENCODER, kernels, lambda tensor: largest(abs(tensor)), replaced).embed([[1, 2]])
    encoder = model(ENCODER, kernels)
    states = encoder.through([[1]], range(0))
    with pytest.raises(Invalid, match="pass_overflow"):
        encoder.classify(states, 1e38 * np.sign(states[0]), np.zeros(1))


def test_inference_keeps_nothing_of_earlier_layers():
    encoder, peaks = model(replace(ENCODER, layers=12)), []
    for count in (1, 2, 12):
        tracemalloc.start()
        encoder.through([range(90)], range(count))
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[2] < 2 * peaks[1]


@pytest.mark.parametrize("vocabulary", [1, 128, 129, 49_152])
def test_a_draw_by_blocks_is_that_of_one_running_sum(vocabulary):
    rng = np.random.default_rng(vocabulary)
    for position in range(100):
        logits = rng.normal(size=vocabulary) * rng.choice([0, 1, 4, 40])
        sampling = TokenSampling(0.7, 1, position)
        sums = np.cumsum(EXP.at((logits - logits.max()) / 0.7))
        drawn = np.searchsorted(sums, sums[-1] * sampling.draw(position), side="right")
        assert sampling.choose(logits, position) == drawn
