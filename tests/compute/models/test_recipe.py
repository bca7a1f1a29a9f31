"""Recipes come from anybody. Reading one needs neither torch nor its code."""

from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from compute.exact.quantize import INT32_MAX, INT32_MIN, ONE, quantize
from compute.models.opening import family_of
from compute.models.permission import allowing
from compute.models.pytorch.recipe import module_recipe
from compute.models.pytorch.state import (
    ModuleRecipe,
    SentTensor,
    TensorRole,
    decode_state,
    encode_state,
)
from compute.models.recipe import check_protectable, decode_recipe, encode_recipe
from p2p_aios.codec import cbor
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, ModelKind, ModelSpec, Objective, RecipeTerms

WEIGHT = SentTensor(("a.weight", "b.weight"), (2, 1), TensorRole.TRAINED)
MEAN = SentTensor(("norm.running_mean",), (1,), TensorRole.STATISTIC)
VARIANCE = SentTensor(("norm.running_var",), (1,), TensorRole.VARIANCE)
CLASSES = Objective.CLASSIFICATION
RECIPE = ModuleRecipe("antigravity:fly", "", 1, 2, CLASSES, (WEIGHT, MEAN, VARIANCE), None, 3, True)
BLOB = encode_recipe(RECIPE)
TERMS = RecipeTerms(cid_of(BLOB), 3, is_exact=False)
SPEC = ModelSpec(ModelKind.RECIPE, (1, 2), size=4, recipe=TERMS)


def code_of(call, *arguments):
    with pytest.raises(Invalid) as caught:
        call(*arguments)
    return caught.value.code


def test_the_bytes_of_a_recipe_stay():
    tensors = [
        [["a.weight", "b.weight"], [2, 1], 1],
        [["norm.running_mean"], [1], 2],
        [["norm.running_var"], [1], 3],
    ]
    content = cbor.encode(["antigravity:fly", "", 1, 2, 1, tensors, None, 3, True])
    assert decode_recipe(cbor.encode([1, 1, content])) == RECIPE


def test_a_recipe_opens_without_its_code_but_does_not_run():
    with allowing([], [BLOB]):
        family = family_of(SPEC)
        assert [tensor.shape for tensor in family.tensors()] == [(2, 1), (1,), (1,)]
        assert code_of(family.initial, b"") == "module_not_allowed"
        parameters, x = np.zeros(4, np.int32), np.zeros((1, 1), np.int32)
        assert code_of(family.outputs, parameters, x) == "module_not_allowed"
        assert code_of(module_recipe, RECIPE.module, 1, 2, CLASSES) == "module_not_allowed"


@pytest.mark.parametrize(
    "change",
    [
        {"size": 5},
        {"layers": (1, 3)},
        {"objective": Objective.REGRESSION},
        {"recipe": replace(TERMS, row_work=2)},
        {"recipe": replace(TERMS, is_exact=True)},
    ],
)
def test_a_model_must_be_what_its_recipe_says(change):
    with allowing([], [BLOB]):
        assert code_of(family_of, replace(SPEC, **change)) == "recipe_misfit"


@pytest.mark.parametrize(
    "change",
    [
        {"module": ""},
        {"module": "os:path.join"},
        {"function": "rm -rf"},
        {"tensors": ()},
        {"tensors": (WEIGHT, WEIGHT)},
        {"tensors": (replace(WEIGHT, names=("__metadata__",)),)},
        {"tensors": (replace(WEIGHT, names=("\x1b[2J",)),)},
        {"tensors": (replace(WEIGHT, shape=(1 << 23,) * 8),)},
        {"tensors": (replace(WEIGHT, names=tuple("abcde"), shape=(1 << 23,)),)},
        {"mixes_rows": False},
    ],
)
def test_a_recipe_with_a_wrong_part_is_refused(change):
    assert code_of(decode_recipe, encode_recipe(replace(RECIPE, **change))) == "recipe_malformed"


def test_other_bytes_are_no_recipe():
    for blob in (b"", BLOB[:-1], BLOB + b"\0", b"\x83\0" + BLOB[2:], bytes(DOCUMENT_BYTES_MAX + 1)):
        assert code_of(decode_recipe, blob) == "recipe_malformed"
    for plain in ([2, 1, "other", "fields"], [1, 999, b"a later family"]):
        assert code_of(decode_recipe, cbor.encode(plain)) == "recipe_too_new"


def test_statistics_and_a_function_rule_out_protection():
    plain = replace(RECIPE, tensors=(WEIGHT,), mixes_rows=False)
    check_protectable(encode_recipe(plain))
    for recipe in (RECIPE, replace(plain, function="nets:train")):
        assert code_of(check_protectable, encode_recipe(recipe)) == "protection_impossible"


@given(st.integers(INT32_MIN, INT32_MAX) | st.integers(-1000, 1000))
def test_any_aggregate_has_positive_variances_and_can_be_read_back(value):
    parameters = np.full(4, value, np.int32)
    state = decode_state(RECIPE, parameters)
    assert 0 < state["norm.running_var"].item() < np.inf
    assert state["a.weight"].tolist() == state["b.weight"].tolist() == [[value / ONE]] * 2
    assert quantize(encode_state(RECIPE, state)).tolist() == parameters.tolist()


@pytest.mark.parametrize("size", [1e-4, 0.5, 300, 1e6])
def test_statistics_of_any_size_travel_as_small_numbers(size):
    state = {"a.weight": np.zeros(2), "norm.running_mean": np.array([-size])}
    parameters = quantize(encode_state(RECIPE, state | {"norm.running_var": np.array([size])}))
    assert np.abs(parameters).max() < 4 * ONE
    again = decode_state(RECIPE, parameters)
    assert again["norm.running_mean"].item() == pytest.approx(-size, rel=1e-6, abs=2e-7)
    assert again["norm.running_var"].item() == pytest.approx(size, rel=1e-6, abs=2e-7)
