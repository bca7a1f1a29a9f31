"""Worker momentum: a contributor continues its own update, if it had a seat in the last round."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from compute.exact.aggregation.aggregate import aggregate, next_model
from compute.exact.layout import join_layers, split_layers
from compute.exact.parameters import read_model
from compute.exact.quantize import Int32s, dequantize, quantize
from compute.exact.shard import make_shard
from compute.models import linear
from compute.models.dense import backpropagate
from compute.models.evaluate import evaluate
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.training.momentum import add_momentum
from p2p_aios.types.aggregation import Aggregation, AggregationRule
from p2p_aios.types.learning import MOMENTUM_ONE
from p2p_aios.types.model import Activation, ModelKind, ModelSpec
from p2p_aios.units import ZERO_HASH
from testnet.data.digits import load_digits_split
from testnet.data.partition import dirichlet_split
from tests.compute.contributor.test_agent import BASE, REVEAL, SPEC, TRAIN, ask, open_agent

DIGITS = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)


async def test_momentum_continues_the_update_of_the_round_before(
    tmp_path: Path, tiny_data: LocalData
) -> None:
    almost_one = MOMENTUM_ONE - 1
    updates = []
    async with open_agent(tmp_path, tiny_data) as path:
        # In round 6, it had no seat.
        for round_, momentum in ((4, almost_one), (5, almost_one), (7, almost_one), (8, 0)):
            await ask(path, replace(TRAIN, round=round_, momentum=momentum), BASE)
            revealed = await ask(path, replace(REVEAL, round=round_))
            updates.append(read_model(revealed.output, SPEC).astype(int))
    first, second, third, fourth = updates
    assert np.abs(second - first).max() <= 1
    assert np.abs(third - second).max() > 100
    assert np.abs(fourth - third).max() > 100


def test_momentum_is_a_mean_that_leans_on_the_past() -> None:
    update, earlier = np.array([2**31 - 1, 8], np.int32), np.array([-(2**31), 4], np.int32)
    assert add_momentum(update, None, MOMENTUM_ONE // 2) is update
    assert add_momentum(update, earlier, 0) is update
    assert add_momentum(update, earlier, MOMENTUM_ONE * 3 // 4).tolist() == [-(2**30) - 1, 5]


def accuracy_under_attack(momentum: int, rounds: int = 200) -> float:
    """Of 14 contributors, 4 send ALIE (Baruch et al., arXiv:1902.06156). An update of the others is
    one step on one row."""
    train, test = load_digits_split()
    owned = dirichlet_split(train.y, 10, alpha=0.5, seed=1)
    spec, base = DIGITS, initial_parameters(DIGITS, b"momentum")
    sent: list[Int32s | None] = [None] * len(owned)
    for number in range(rounds):
        layers = split_layers(spec, dequantize(base))
        for seat, rows in enumerate(owned):
            row = np.random.default_rng((number, seat)).choice(rows, 1)
            steps = zip(*backpropagate(spec, layers, train.x[row], train.y[row]), strict=True)
            update = quantize(join_layers([linear.gradient(*step) for step in steps]) * -0.1)
            sent[seat] = add_momentum(update, sent[seat], momentum)
        honest = np.stack([each for each in sent if each is not None])
        hostile = (honest.mean(axis=0) - 1.5 * honest.std(axis=0)).astype(np.int32)
        updates = np.concatenate([honest, np.tile(hostile, (4, 1))])
        rule = Aggregation(AggregationRule.CENTERED_CLIPPING)
        found = aggregate(rule, updates, [1] * len(updates), ZERO_HASH)
        base = next_model(base, found.delta)
    score = evaluate(spec, base, make_shard(test.x, test.y))
    return score.correct / score.rows


@pytest.mark.slow
def test_it_helps_where_updates_have_much_noise() -> None:
    without, with_momentum = accuracy_under_attack(0), accuracy_under_attack(MOMENTUM_ONE * 9 // 10)
    assert with_momentum > without + 0.2
