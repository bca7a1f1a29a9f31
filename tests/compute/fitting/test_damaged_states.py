"""A damaged state of a training is either taken for a failure, or gives a folder that opens."""

from dataclasses import replace
from random import Random

import pytest

from compute.fitting.api import FailureCause, finish_training, judge_state, read_state
from compute.fitting.folder.api import write_training
from compute.fitting.folder.proof import read_fit
from compute.sdk.buying.trials import describe_part
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from tests.compute.damage import damage_bytes, damage_value
from tests.compute.fitting.neural_cases import plan_case
from tests.compute.fitting.small_tables import plan_houses, run_parts

SEEDS = 50
PLANS = {
    "trees": lambda _: plan_houses("grade", 100, model="trees"),
    "linear": lambda _: plan_houses("price", 100, model="linear"),
    "mlp": lambda folder: plan_case("classes", folder, epochs=2),
    "lora": lambda folder: plan_case("texts", folder, epochs=1),
    "chats": lambda folder: plan_case("chats", folder, epochs=1),
}


def damage_state(blob, chance):
    """Most often its model or its scores, with the hash of a changed document made right."""
    if chance.random() < 0.1:
        return damage_bytes(blob, chance)
    fields = cbor.decode(blob, len(blob))
    result = fields[4]
    if chance.random() < 0.3:
        return cbor.encode(damage_value(fields, chance))
    if result[1] and chance.random() < 0.3:
        (old,) = result[1]
        new = cbor.encode(damage_value(cbor.decode(old), chance))
        changed = cbor.encode([*fields[:4], [result[0], [new], *result[2:]], *fields[5:]])
        return changed.replace(cid_of(old), cid_of(new))
    return cbor.encode([*fields[:4], damage_value(result, chance), *fields[5:]])


@pytest.mark.parametrize("learner", PLANS)
def test_a_damaged_state_fails_or_is_written(tmp_path, learner):
    plan = PLANS[learner](tmp_path)
    work, written = plan.trials[0].work, 0
    honest = run_parts(work, plan.blobs)[-1]
    assert judge_state(honest, work, plan.features) == read_state(honest)
    for seed in range(SEEDS):
        blob = damage_state(honest, Random(seed))
        state, cid = judge_state(blob, work, plan.features), cid_of(blob)
        load = {cid: blob}.__getitem__
        describe_part(state, cid, 1, 1, 1, 1)
        if state.result is None:
            with pytest.raises(Invalid, match=r"^training_"):
                finish_training(plan, [[cid]], load)
            continue
        out = tmp_path / f"seed-{seed}"
        write_training(out, finish_training(plan, [[cid]], load), load)
        assert read_fit(out).result == state.result, seed
        written += 1
    assert 0 < written < SEEDS


def test_a_damaged_trial_fails_alone(tmp_path):
    plan = plan_houses("price", 100, model="mlp", epochs=2, search=2)
    first, second = (run_parts(trial.work, plan.blobs)[-1] for trial in plan.trials)
    state = read_state(first)
    best = replace(state.result, validation_loss=0, parameters=b"")
    for damaged in (b"rubbish", second, schema.encode(replace(state, result=best))):
        blobs = {cid_of(blob): blob for blob in (damaged, second)}
        fit = finish_training(plan, [[cid_of(damaged)], [cid_of(second)]], blobs.__getitem__)
        assert (fit.best, [it.failure for it in fit.trials]) == (1, [FailureCause.STATE, None])
    write_training(tmp_path / "model", fit, blobs.__getitem__)
