"""How far a study's neural network is from pooled training, at sites that differ.

The real algorithm runs in this process, without masks and chain. All scores are on unseen rows,
times 100: the AUC for two classes, the accuracy for more, and R² for a number.
"""

import math
import warnings
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from statistics import mean
from typing import Any, Final

import numpy as np

from compute.export.api import OddValueWarning, TrainedModel
from compute.studies.cohort import Cohort
from compute.studies.course import StudyCourse
from compute.studies.kinds.fedavg.algorithm import ALGORITHM
from compute.studies.result import StudyResult
from compute.studies.rules import DisclosureRules
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.errors import require
from p2p_aios.tables.names import default_name
from testnet.lab.bench import Measured
from testnet.lab.bench.trees.models import open_rows
from testnet.lab.mnist import PIXELS, load_mnist

RULES: Final = DisclosureRules(
    allows_two_sites=True, allows_site_figures=True, allows_averaging=True
)
SEEDS: Final = (0, 1, 2)
"""Each chooses the held-back rows, the first weights, and a division by Dirichlet."""
POOLED_ROUNDS: Final = 40
"""At most so often, pooled training is scored on its held-back rows."""
IMAGES: Final = 12_000
SKEW: Final = 0.1
SITE_ROWS_MIN: Final = 50
CNN: Final = "testnet.lab.bench.learning.train_cnn:small_cnn"
_ADULT_COLUMNS: Final = (
    *("age", "work", "weight", "school", "years", "married", "job", "role", "race", "sex"),
    *("gain", "loss", "hours", "country", "income"),
)


@dataclass(frozen=True, slots=True)
class Work:
    """Data frames, and the options of the study."""

    sites: Sequence[Any]
    unseen: Any
    label: str
    options: dict[str, Any] = field(default_factory=dict)


def measure_pooled(
    data: Path, report: Callable[[str], None], names: Sequence[str] = ()
) -> Measured:
    """names: of `WORKS`, by default all. Raises OSError, and as `load_mnist`."""
    figures, peers = dict[str, float](), dict[str, float]()
    for name in names or WORKS:
        seeds = SEEDS[:1] if name in ("mnist", "cnn") else SEEDS  # These take minutes.
        runs = [compare_trainings(WORKS[name](data, seed), seed) for seed in seeds]
        scores = {way: mean(run[way] for run in runs) for way in runs[0]}
        report(f"{name}: " + ", ".join(f"{way} {score:.1f}" for way, score in scores.items()))
        study = figures[f"{name}_percent"] = scores.pop("study")
        pooled = max(scores["pooled_adam"], scores["pooled_sgd"])
        figures[f"{name}_below_pooled_points"] = pooled - study
        peers |= {f"{way}_{name}_percent": score for way, score in scores.items()}
    return figures, peers


def compare_trainings(work: Work, seed: int) -> dict[str, float]:
    """Pooled training goes through as many rows as all sites together.

    It does so once by Adam, and once by the study's own rule, with the batches of all sites as one.
    """
    import pandas as pd

    joint = train_network(work, seed=seed)
    facts: Any = joint.facts
    batch, together = facts["batch"] * len(work.sites), replace(work, sites=[pd.concat(work.sites)])
    passes = facts["rounds"] * facts["local_steps"] * batch / (facts["rows"] - facts["held_rows"])
    epochs = math.ceil(passes / POOLED_ROUNDS)
    pooled = partial(
        train_network, together, seed=seed, epochs=epochs, rounds=round(passes / epochs)
    )
    rule = {name: facts[name] for name in ("optimizer", "rate", "weight_decay")}
    results = {
        "study": joint,
        "pooled_adam": pooled(optimizer="adam", batch=facts["batch"], patience=0),
        "pooled_sgd": pooled(batch=batch, **rule),
        "plain_averaging": train_network(work, seed=seed, server_momentum=0),
    }
    scores = {way: score_network(work, result) for way, result in results.items()}
    return scores | {"constant": _score_constant(work, unpack_outcome(joint))}


def train_network(work: Work, **options: Any) -> StudyResult:
    settings: Any = ALGORITHM.make(work.label, **work.options | options)
    needs, names = ALGORITHM.needs(settings), tuple(map(str, range(len(work.sites))))
    cohort = Cohort(accepted=("*",))  # These sites are meant to differ.
    course = StudyCourse(ALGORITHM, settings, names, (RULES,) * len(names), bytes(32), cohort)
    with open_rows(work.sites, needs) as sites:
        allowed = [replace(rows, modules=frozenset(needs.modules)) for rows in sites]
        for _ in course.run_locally(allowed):
            pass
    return require(course.result, "it has ended")


def score_network(work: Work, result: StudyResult) -> float:
    from sklearn.metrics import roc_auc_score

    model, truth = unpack_outcome(result), work.unseen[work.label]
    model = replace(model, family=replace(model.family, modules=frozenset({CNN})))
    with warnings.catch_warnings(action="ignore", category=OddValueWarning):
        if len(model.classes) != 2:
            return 100 * model.score(work.unseen, truth)
        chances = model.predict_proba(work.unseen)[:, 1]
    return 100 * float(roc_auc_score(truth == model.classes[1], chances))


def _score_constant(work: Work, model: TrainedModel) -> float:
    if len(model.classes) > 2:
        return 100 * float(work.unseen[work.label].value_counts(normalize=True).max())
    return 50.0 if len(model.classes) else 0.0


def _read_sites(name: str, label: str, data: Path, _seed: int) -> Work:
    import pandas as pd

    folder = data / "sites" / name
    sites = [pd.read_csv(path) for path in sorted(folder.glob("site-*.csv"))]
    return Work(sites, pd.read_csv(folder / "unseen.csv"), label)


def _read_mnist(data: Path, seed: int, **options: Any) -> Work:
    """Eight sites get each digit in shares from a Dirichlet distribution."""
    import pandas as pd

    columns = [*map(default_name, range(PIXELS))]
    given, unseen = (
        pd.DataFrame(part.x[:IMAGES], columns=columns).assign(digit=part.y[:IMAGES])
        for part in load_mnist(data / "mnist")
    )
    chance, places = np.random.default_rng(seed), np.zeros(len(given), int)
    while np.bincount(places, minlength=8).min() < SITE_ROWS_MIN:
        for rows in given.groupby("digit").indices.values():
            places[rows] = chance.choice(8, len(rows), p=chance.dirichlet([SKEW] * 8))
    return Work([rows for _, rows in given.groupby(places)], unseen, "digit", options)


def _read_adult(data: Path, _seed: int) -> Work:
    """Four sites, by the years of education."""
    import pandas as pd

    read = partial(pd.read_csv, names=_ADULT_COLUMNS, skipinitialspace=True)
    given, unseen = read(data / "adult/adult.data"), read(data / "adult/adult.test", skiprows=1)
    unseen["income"] = unseen.income.str.rstrip(".")
    parts = given.drop(columns="weight").groupby(np.digitize(given.years, (9, 13, 15)))
    return Work([rows for _, rows in parts], unseen, "income")


def _read_wine(data: Path, seed: int) -> Work:
    """Four sites, by the alcohol. A quarter of the rows stays unseen."""
    import pandas as pd

    table = pd.read_csv(data / "wine-quality" / "winequality-white.csv", sep=";").drop_duplicates()
    unseen = table.sample(frac=0.25, random_state=seed)
    given = table.drop(unseen.index)
    parts = given.groupby(np.digitize(given.alcohol, (9.5, 10.5, 12)))
    return Work([rows for _, rows in parts], unseen, "quality", {"goal": "regression"})


def _read_penguins(data: Path, seed: int) -> Work:
    """Each of three islands is a site, and has one or two of the three species."""
    import pandas as pd

    table = pd.read_csv(data / "penguins" / "penguins_raw.csv").dropna(subset="Body Mass (g)")
    unseen = table.sample(frac=0.25, random_state=seed)
    parts = table.drop(unseen.index).groupby("Island")
    return Work([rows.filter(regex="Species|mm|Mass") for _, rows in parts], unseen, "Species")


WORKS: Final[dict[str, Callable[[Path, int], Work]]] = {
    "bank": partial(_read_sites, "bank", "y"),
    "housing": partial(_read_sites, "housing", "median_house_value"),
    "mnist": _read_mnist,
    "heart": partial(_read_sites, "heart", "disease"),
    "crash": partial(_read_sites, "crash", "dead"),
    "adult": _read_adult,
    "wine": _read_wine,
    "penguins": _read_penguins,
    "cnn": partial(_read_mnist, module=CNN),
}
