"""From version 2 on, nobody is blamed for harm that test rows cannot tell from chance."""

from dataclasses import replace

import numpy as np
import pytest

from compute.exact.parameters import read_model, write_parameters
from compute.exact.shard import make_shard, write_shard
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.training.local import train_update
from compute.verify.judge import judge
from p2p_aios.codec.cid import cid_of
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.learning import Reason
from p2p_aios.types.learning_work import JudgeRound
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import Hash
from testnet.data.digits import load_digits_split

SPEC = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
PLAN = TrainingPlan(epochs=2, batch=32, learning_rate=200_000_000)
SEATS = 3
BLAMES = (Reason.HARMFUL, Reason.LEFT_OUT)


def play(make_task, rounds, last_factor=1):
    """The request, its blobs and the result of each round. The last seat scales its updates."""
    train, test = load_digits_split()
    parts = np.array_split(np.random.default_rng(0).permutation(len(train.y)), SEATS)
    shard = write_shard(make_shard(test.x, test.y))
    base = write_parameters(initial_parameters(SPEC, b"0"))
    task = replace(make_task(SPEC, base, shard), aggregation=DEFAULT_AGGREGATION)
    for number in range(rounds):
        model, seed = read_model(base, SPEC), Hash(bytes([number]) * 32)
        updates = [
            train_update(SPEC, PLAN, model, LocalData(train.x[rows], train.y[rows]), seed)
            for rows in parts
        ]
        updates[-1] *= last_factor
        files = [write_parameters(update) for update in updates]
        blobs = {cid_of(blob): blob for blob in (base, shard, *files)}
        cids, start = tuple(map(cid_of, files)), cid_of(base)
        asked = JudgeRound(task, start, cids, (1,) * SEATS, (cid_of(shard),), seed, start, None)
        judged = judge(replace(asked, version=2), blobs)
        base = judged.model
        yield asked, blobs, judged.result


@pytest.mark.slow
def test_at_most_one_of_twenty_honest_updates_is_blamed(make_task):
    rounds = list(play(make_task, rounds=50))
    correct = [result.score.correct for *_, result in rounds]
    assert correct[-1] <= max(correct[:30]) + 3  # of 360: the model has stopped learning
    reasons = [reason for *_, result in rounds for reason in result.reasons]
    assert sum(reason in BLAMES for reason in reasons) <= len(reasons) / 20
    # Harm within the margin stays out of the model, as under version 1.
    asked, blobs, spared = next(round for round in rounds if Reason.NO_CHANGE in round[2].reasons)
    old = judge(replace(asked, version=1), blobs).result
    assert old.aggregate == spared.aggregate
    assert old.reasons[spared.reasons.index(Reason.NO_CHANGE)] is Reason.LEFT_OUT


def test_real_harm_is_still_blamed(make_task):
    for *_, result in play(make_task, rounds=3, last_factor=-2):
        assert result.reasons == (Reason.EARNED, Reason.EARNED, Reason.LEFT_OUT)
