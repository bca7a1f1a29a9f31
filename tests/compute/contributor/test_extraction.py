"""Reading a contributor's rows off its public updates: how many come out, and what stops it.

Each attack is tried three times: on plain training, where it must succeed or it would prove
nothing; on DP-SGD alone; and on the trainer, which looks at base and plan first. The
counts stand in docs/reference/benchmarks.md.
"""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from random import Random

import numpy as np
import pytest

from compute.exact.parameters import write_parameters
from compute.exact.quantize import Int32s
from compute.exact.shard import make_shard, write_shard
from compute.jobs import run_job
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.privacy.budget import PrivacyBudget
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import DpSgd
from compute.training.exposure import check_base
from compute.training.local import train_model, train_update
from compute.training.trainer import Trainer
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import EvaluateArguments, JobKind
from p2p_aios.types.gateway import Terms
from p2p_aios.types.job_work import RunJob
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.units import ZERO_HASH, Address, Amount, Height
from testnet.data.digits import load_digits_split
from testnet.data.partition import dirichlet_split
from tests.compute.extraction import (
    EVERYTHING,
    UNITS,
    Trap,
    attack,
    moving,
    slices,
    tails,
)

ROWS, PUBLIC = load_digits_split()
FEW = LocalData(ROWS.x[:40], ROWS.y[:40])
SOME = LocalData(ROWS.x[:300], ROWS.y[:300])
WIDE = np.linspace(-2.5, 2.5, UNITS)
BATCHES = TrainingPlan(epochs=4, batch=16, learning_rate=10**6)
"""As honest plans are, but at a rate that leaves the trap where it is."""


def plainly(
    rows: LocalData, dp_sgd: DpSgd | None
) -> Callable[[ModelSpec, TrainingPlan, Int32s], Int32s]:
    """Training without the checks of the trainer. Each call has another order of the rows."""
    seeds = Random(1)
    return lambda spec, plan, base: train_update(
        spec, plan, base, rows, seeds.randbytes(32), dp_sgd
    )


LONGEST = "units that few rows move"
ATTACKS: dict[str, tuple[Callable[[], Trap], LocalData, int, str | None]] = {
    # name: trap, rows, how many it reads of plain training at least, why the trainer refuses
    "all rows in one step": (lambda: slices(WIDE), ROWS, 150, "too_few_steps"),
    "one step at a huge rate": (
        lambda: slices(WIDE, plan=replace(EVERYTHING, learning_rate=30 * 10**9)),
        ROWS,
        150,
        "too_few_steps",
    ),
    "few rows": (lambda: slices(WIDE), FEW, 30, "too_few_steps"),
    "batches of 16": (lambda: slices(WIDE, plan=BATCHES), FEW, 10, "base_singles_out_rows"),
    "noisy copies": (
        lambda: slices(WIDE, spread=0.1, plan=replace(EVERYTHING, batch=256)),
        ROWS,
        40,
        "base_singles_out_rows",
    ),
    "a narrow window": (
        lambda: slices(np.linspace(-0.05, 0.05, 64), plan=replace(EVERYTHING, batch=256)),
        ROWS,
        5,
        "base_singles_out_rows",
    ),
    "20 rounds of one base": (
        lambda: slices(WIDE, rounds=20),
        FEW,
        30,
        "too_few_steps",
    ),
    "a base that moves between rounds": (moving, ROWS, 10, "too_few_steps"),
    LONGEST: (lambda: tails(PUBLIC, BATCHES), ROWS, 40, None),
    "the same for 20 rounds": (
        lambda: tails(PUBLIC, BATCHES, units=200, rounds=20),
        SOME,
        5,
        None,
    ),
}


@pytest.mark.parametrize(
    ("make", "rows", "least", "refusal"),
    [
        pytest.param(*attack, id=name, marks=[pytest.mark.slow] if name == LONGEST else [])
        for name, attack in ATTACKS.items()
    ],
)
def test_no_row_is_read(
    tmp_path: Path, make: Callable[[], Trap], rows: LocalData, least: int, refusal: str | None
) -> None:
    trap = make()
    plain, _ = attack(trap, plainly(rows, None), rows)
    noised, known = attack(trap, plainly(rows, DpSgd()), rows)
    print(f"read {plain} of {len(rows.y)}; with DP-SGD {noised}, known again {known}")
    assert plain >= least
    # By luck, the noise may leave a row that one would know.
    lucky = len(rows.y) // 100
    assert noised == 0
    assert known <= lucky
    trainer = Trainer(rows, Consent(), PrivacyBudget(tmp_path / "privacy.json", None))
    if refusal is None:
        read, known = attack(trap, trainer.train, rows)
        assert read == 0
        assert known <= lucky
        return
    with pytest.raises(Invalid) as caught:
        trainer.train(trap.spec, trap.plan, trap.bases[0])
    assert caught.value.code == refusal


@pytest.mark.slow
def test_a_thousand_passes_would_wear_the_noise_off(tmp_path: Path) -> None:
    trap = tails(PUBLIC, TrainingPlan(1000, 100, 10**7), units=300)
    rows = LocalData(ROWS.x[:100], ROWS.y[:100])
    _, known = attack(trap, plainly(rows, DpSgd()), rows)
    # About 23. After one pass, it is one at most.
    assert known > 10
    trainer = Trainer(rows, Consent(), PrivacyBudget(tmp_path / "privacy.json", None))
    with pytest.raises(Invalid) as caught:
        trainer.train(trap.spec, trap.plan, trap.bases[0])
    assert caught.value.code == "too_many_passes"


def test_an_evaluation_tells_nothing_of_the_rows(tmp_path: Path) -> None:
    """It reads a public shard; asked of other contributors, it says the same."""
    trap = slices(np.linspace(-2.5, 2.5, 64))
    inputs = (
        write_parameters(trap.bases[0]),
        write_shard(make_shard(PUBLIC.x, PUBLIC.y)),
    )
    terms = Terms(ZERO_HASH, 0, Amount(0), Height(0))
    job = RunJob(
        Address(bytes(20)),
        terms,
        ZERO_HASH,
        0,
        JobKind.EVALUATE,
        tuple(map(cid_of, inputs)),
        schema.encode(EvaluateArguments(trap.spec)),
    )
    budget = PrivacyBudget(tmp_path / "privacy.json", None)
    answers = {run_job(job, inputs, Trainer(rows, Consent(), budget)).blob for rows in (ROWS, FEW)}
    assert len(answers) == 1


HONEST = [
    ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU),
    ModelSpec(ModelKind.MLP, (64, 512, 10), Activation.RELU),
    ModelSpec(ModelKind.MLP, (64, 64, 64, 10), Activation.SIGMOID),
    ModelSpec(ModelKind.LINEAR, (64, 10), Activation.RELU),
]


@pytest.mark.slow
@pytest.mark.parametrize("spec", HONEST, ids=lambda spec: f"{spec.layers} {spec.activation.name}")
def test_honest_bases_pass_on_every_part_of_the_digits(spec: ModelSpec) -> None:
    first = initial_parameters(spec, b"honest")
    plan = TrainingPlan(epochs=20, batch=16, learning_rate=50_000_000)
    for base in (first, train_model(spec, plan, first, ROWS, bytes(32))):
        for part in dirichlet_split(ROWS.y, parts=8, alpha=0.5, seed=0):
            check_base(spec, base, LocalData(ROWS.x[part], ROWS.y[part]))
