"""Learning rounds in one process, without a chain, in which one participant attacks.

Training, aggregation and valuation are the real ones, and payment follows the rule of the ledger.
Equal settings give equal results.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s, Int32s
from compute.exact.shard import Shard, make_shard
from compute.models.initial import initial_parameters
from compute.models.local_data import LocalData
from compute.privacy.dp_sgd import DpSgd
from compute.training.local import train_update
from compute.valuation.api import RoundUpdates, combine_updates, measure, noise_margin
from compute.valuation.measure import Valuation
from p2p_aios.ledger.learning.debts import debts_after
from p2p_aios.ledger.learning.payment import paid_parts
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION, Aggregation
from p2p_aios.types.model import Activation, ModelKind, ModelSpec, TrainingPlan
from p2p_aios.types.workload import compared_rounds
from p2p_aios.units import Hash
from testnet.data.digits import load_digits_split
from testnet.data.partition import dirichlet_split
from testnet.lab.strategies.income import be_honest
from testnet.lab.strategies.view import AttackerView, PublishedRound, UpdateAttack

SHARE_ONE: Final = 1 << 32
"""The whole budget of a round, as income."""
MODEL: Final = ModelSpec(ModelKind.MLP, (64, 64, 10), Activation.RELU)
PLAN: Final = TrainingPlan(epochs=4, batch=16, learning_rate=50_000_000)
DP_SGD: Final = DpSgd()


@dataclass(frozen=True, slots=True)
class Setting:
    """A task on the handwritten digits, and who takes part."""

    seed: int = 0
    rounds: int = 20
    participants: int = 10
    """Number of participants with equal capital. The last one is the attacker."""
    identities: int = 1
    """Number of identities among which the attacker divides its capital."""
    is_data_divided: bool = False
    """Whether the identities also divide the attacker's rows. Otherwise, each has all of them."""
    alpha: float = 0.5
    """Dirichlet parameter of the division of the rows. A small one is uneven."""
    slices: int = 2
    """Number of slices of the test rows. Rounds use them in turn. With 1, all rows are used in all
    rounds, and the best old updates are those that happen to fit these rows."""
    test_rows: int = 360
    test_owners: int = 1
    leaked: int = 1
    """Number of owners whose test rows the attacker has."""
    aggregation: Aggregation = DEFAULT_AGGREGATION
    dp_sgd: DpSgd | None = DP_SGD
    model: ModelSpec = MODEL
    plan: TrainingPlan = PLAN
    version: int = 3
    """The version of `learning` whose rules the task follows."""


@dataclass(frozen=True, slots=True)
class _Seat:
    make_update: UpdateAttack
    data: LocalData
    weight: int


@dataclass(frozen=True, slots=True)
class Incomes:
    """What the participants earned, in parts of SHARE_ONE of the budget of a round."""

    honest: tuple[int, ...]
    """One sum for each honest participant."""
    attacker: int
    """Sum of all identities of the attacker."""
    rounds: tuple[PublishedRound, ...]


def simulate(setting: Setting, attack: UpdateAttack) -> Incomes:
    """Run all rounds of a task."""
    _, test = load_digits_split(setting.test_rows)
    owned = np.array_split(np.arange(len(test.y)), setting.test_owners)
    leaked = _choose(test, np.concatenate(owned[: setting.leaked]))
    seats = _seats(setting, attack)
    honest = setting.participants - 1
    incomes, debts = [0] * len(seats), [0] * len(seats)
    base = initial_parameters(setting.model, setting.seed.to_bytes(8, "big"))
    history: list[PublishedRound] = []
    for number in range(setting.rounds):
        updates = []
        for index, seat in enumerate(seats):
            random = np.random.default_rng((setting.seed, number, index))
            train = partial(_train, setting, base, random)
            is_last = index == len(seats) - 1
            past = tuple(history)
            view = AttackerView(base, past, seat.data, leaked, train, index, is_last, random)
            updates.append(seat.make_update(view))
        rows = [part[number % setting.slices :: setting.slices] for part in owned]
        shards = [make_shard(test.x[part], test.y[part]) for part in rows]
        weights = [seat.weight for seat in seats]
        settled, valuation = _settle(setting, base, updates, weights, history, shards)
        history.append(settled)
        base = settled.model
        parts, whole = paid_parts(valuation.impacts, valuation.reference, debts)
        debts = debts_after(valuation.impacts, whole, debts)
        incomes = [
            earned + SHARE_ONE * part // whole for earned, part in zip(incomes, parts, strict=True)
        ]
    return Incomes(tuple(incomes[:honest]), sum(incomes[honest:]), tuple(history))


def _seats(setting: Setting, attack: UpdateAttack) -> list[_Seat]:
    """The honest participants, and then the identities of the attacker."""
    train, _ = load_digits_split(setting.test_rows)
    split = dirichlet_split(train.y, setting.participants, setting.alpha, setting.seed)
    *honest, own = [_choose(train, part) for part in split]
    count = setting.identities
    step = count if setting.is_data_divided else 1
    pieces = [
        LocalData(own.x[first % step :: step], own.y[first % step :: step])
        for first in range(count)
    ]
    return [_Seat(be_honest, data, count) for data in honest] + [
        _Seat(attack, data, 1) for data in pieces
    ]


def _settle(
    setting: Setting,
    base: Int32s,
    updates: Sequence[Int32s],
    weights: Sequence[int],
    history: Sequence[PublishedRound],
    shards: Sequence[Shard],
) -> tuple[PublishedRound, Valuation]:
    seed = Hash(len(history).to_bytes(32, "big"))
    submitted = RoundUpdates(
        setting.aggregation,
        setting.model,
        base,
        np.stack(updates),
        weights,
        seed,
        version=setting.version,
    )
    screened = combine_updates(submitted, shards)
    models = [*(settled.base for settled in history), base]
    valuation = measure(
        setting.model,
        screened.model,
        list(screened.combined.parts()),
        known=history[-1].updates if history else [],
        earlier=[models[number] for number in compared_rounds(len(history))],
        shards=shards,
        seed=seed,
        margin=noise_margin(setting.version, weights),
    )
    return PublishedRound(base, screened.model, tuple(updates), valuation.impacts), valuation


def _train(setting: Setting, base: Int32s, random: np.random.Generator, data: LocalData) -> Int32s:
    def normals(count: int) -> Float32s:
        return random.standard_normal(count, np.float32)

    dp_sgd = setting.dp_sgd and DpSgd(setting.dp_sgd.clip, setting.dp_sgd.noise, normals)
    return train_update(setting.model, setting.plan, base, data, random.bytes(32), dp_sgd)


def _choose(data: LocalData, rows: np.typing.NDArray[np.integer]) -> LocalData:
    return LocalData(data.x[rows], data.y[rows])
