"""`aios bench study`: studies through a real chain, beside statsmodels and lifelines on pooled
rows.

Digits are -log10 of the largest relative difference of any term, and at most 16. As for users,
light studies run in one process (`testnet.trials.study_network`).
"""

import math
import re
import time
import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Any, Final

import numpy as np
import pyarrow as pa
import trio
from pyarrow import csv

from compute.export.api import OddValueWarning
from compute.sdk.studies import StudyOrder, order_study
from compute.sdk.study_folder import SavedStudy
from compute.studies.rules import DisclosureRules
from p2p_aios.errors import Invalid
from testnet.lab.bench import Measured, StudyPart
from testnet.lab.bench.start import compare_versions, time_command
from testnet.lab.bench.usage import peak_memory_mb
from testnet.train import train
from testnet.trials.study import open_sites
from testnet.trials.study_network import LocalSites

HEART: Final = "disease ~ age + sex + C(cp)"
REGRESSIONS: Final = {
    "heart": ("logistic", HEART),
    "bank": ("logistic", "y ~ age + job + marital * housing + balance + month + poutcome"),
    "crash": ("logistic", "dead ~ airbag + seatbelt + frontal + sex + ageOFocc + yearVeh"),
    "housing": ("linear", "median_house_value ~ median_income * latitude + total_bedrooms"),
    "randhie": ("poisson", "mdvis ~ lncoins + idp + lpi + fmde + physlm + disea + hlthg + hlthp"),
    "longley": ("linear", "TOTEMP ~ GNPDEFL + GNP + UNEMP + ARMED + POP + YEAR"),
}
SURVIVALS: Final = {
    "gbsg2": ("time", "cens", "horTh", "age + tgrade + pnodes + progrec"),
    "rossi": ("week", "arrest", "fin", "age + race + wexp + prio"),
    "lung": ("time", "status", "sex", "age"),
}
POSITIVE: Final = {"heart": 1, "bank": "yes", "crash": "dead"}
ODD_COLUMNS: Final = {"heart": "chol"}
"""Two hospitals write 0 for a missing cholesterol. The pooled rows have the same zeros."""
RULES: Final = DisclosureRules(parameters_percent=50)
"""Longley has 7 parameters for 16 rows."""
MILLIONS: Final = (1, 10)
COMMANDS: Final = {
    "heart_regress": ("regress", "--formula", HEART, "--family", "logistic"),
    "heart_train": ("train", "--label", "disease", "--accept", "chol"),
}
RUNS: Final = 3


def measure(
    data: Path,
    part: Sequence[str] = tuple(StudyPart),
    report: Callable[[str], None] = lambda _: None,
    beside: Path | None = None,
) -> Measured:
    """data: has the folders sites and statistics. Raises Invalid(`sklearn_missing`)."""
    if not all(map(find_spec, ("sklearn", "statsmodels", "lifelines"))):
        raise Invalid("sklearn_missing", "this benchmark needs AIOS with the extra `bench`")
    with TemporaryDirectory(prefix="aios-bench-") as folder:
        bench = StudyBench(data, Path(folder), report, beside)
        for name in part:
            getattr(bench, name)()
    return bench.figures, bench.peers


@dataclass(frozen=True, slots=True)
class StudyBench:
    """Has a method for each `StudyPart`."""

    data: Path
    scratch: Path
    report: Callable[[str], None]
    beside: Path | None = None
    """The source of another version, for `commands`."""
    figures: dict[str, float] = field(default_factory=dict)
    peers: dict[str, float] = field(default_factory=dict)

    def regress(self) -> None:
        from statsmodels.formula import api

        for name, (family, formula) in REGRESSIONS.items():
            (sites, pooled), positive = self._tables(name), POSITIVE.get(name)
            order = order_study("regress", formula=formula, family=family, positive=positive)
            saved = self._run(name, LocalSites(sites, rules=RULES), order)
            if positive is not None:
                pooled[formula.split()[0]] = (pooled[formula.split()[0]] == positive).astype(int)
            began_s = time.perf_counter()
            if family == "linear":
                fit = api.ols(formula, pooled).fit(method="qr")
            else:
                model = (api.logit if family == "logistic" else api.poisson)(formula, pooled)
                fit = model.fit(method="newton", tol=1e-11, maxiter=100, disp=False)
            self.peers[f"statsmodels_{name}_s"] = round(time.perf_counter() - began_s, 3)
            self._compare(name, saved, fit.params, fit.bse)

    def survival(self) -> None:
        from lifelines import CoxPHFitter, KaplanMeierFitter
        from lifelines.statistics import multivariate_logrank_test

        for name, (times, event, by, adjust) in SURVIVALS.items():
            sites, pooled = self._tables(name)
            order = order_study("survival", time=times, event=event, by=by, adjust=adjust)
            saved, began_s = self._run(name, LocalSites(sites), order), time.perf_counter()
            tight, formula = {"precision": 1e-24, "r_precision": 0}, f"C({by}) + {adjust}"
            fit = CoxPHFitter()
            fit.fit(pooled, times, event, strata=["site"], formula=formula, fit_options=tight)
            self.peers[f"lifelines_{name}_s"] = round(time.perf_counter() - began_s, 3)
            self._compare(name, saved, fit.params_, fit.standard_errors_)
            test = multivariate_logrank_test(pooled[times], pooled[by], pooled[event])
            pairs = [(saved.result.tables["log_rank"].rows[0][0], test.test_statistic)]
            for point in saved.result.tables["curves"].records():
                if point["at_risk"] is None:  # A disclosure rule has rounded this estimate.
                    continue
                group = pooled[pooled[by].astype(str) == point["group"]]
                curve = KaplanMeierFitter().fit(group[times], group[event])
                pairs.append((point["survival"], curve.predict(point["time"])))
            self._note(f"{name}_curves_and_log_rank_digits", _digits(pairs))

    def score(self) -> None:
        from sklearn.metrics import roc_auc_score

        for name, positive in POSITIVE.items():
            (sites, pooled), label = self._tables(name), REGRESSIONS[name][1].split()[0]
            unseen = csv.read_csv(self.data / "sites" / name / "unseen.csv").drop_columns("origin")
            out = self.scratch / name
            model = train(unseen, label, contributors=2, rounds=3, out=out, quiet=True)
            order = order_study("score", model=out, positive=positive, accept=ODD_COLUMNS.get(name))
            metrics = self._run(f"{name}_score", LocalSites(sites), order).result.tables["metrics"]
            (auc,) = (row["estimate"] for row in metrics.records() if row["metric"] == "auc")
            place = [str(known) for known in model.classes].index(str(positive))
            with warnings.catch_warnings(action="ignore", category=OddValueWarning):
                risks = model.predict_proba(pooled)[:, place]
            true = roc_auc_score(pooled[label] == positive, risks)
            self._note(f"{name}_auc", float(auc or math.nan))
            self.peers[f"sklearn_{name}_auc"] = true
            self._note(f"{name}_auc_error", abs(auc - true))

    def pace(self) -> None:
        sites, pooled = self._tables("heart")
        order = order_study("regress", formula=HEART, family="logistic")
        saved = self._run("four_validators", LocalSites(sites, validators=4, block_ms=500), order)
        self._note("blocks_per_step", round(saved.blocks / saved.steps, 2))
        self._run("32_sites", LocalSites([pooled[site::32] for site in range(32)]), order)

    def commands(self) -> None:
        """From the command to the folder, on the files of `heart`."""
        files = sorted(map(str, (self.data.absolute() / "sites" / "heart").glob("site-*.csv")))

        def timer(work: str, source: Path) -> tuple[float, float]:
            words = ("study", *COMMANDS[work], *files, "-o", "result")
            return time_command(words, source, mkdtemp(dir=self.scratch))

        ours, theirs = compare_versions([*COMMANDS] * RUNS, timer, self.beside, self.report)
        self.figures.update(ours, heart_command_s=round(ours["heart_regress_wall_s"], 1))
        self.peers.update({f"other_{key}": value for key, value in theirs.items()})

    def rows(self) -> None:
        """One large site with a CSV file, beside two small ones."""
        orders = {
            "regress": order_study("regress", formula="y ~ age + x + C(stage)", family="logistic"),
            "survival": order_study("survival", time="days", event="y", by="stage", adjust="age"),
            "describe": order_study("describe", by="y"),
        }
        self._grow(orders, {f"{millions}m": millions * 10**6 for millions in MILLIONS})

    def methods(self) -> None:
        """As `rows`, for the further methods of a paper."""
        logistic = partial(order_study, "regress", family="logistic", derive="old = age >= 65")
        survival = partial(order_study, "survival", time="days", event="y", by="stage")
        orders = {
            "tests": order_study("describe", by="y", tests=True),
            "mixed_linear": order_study("regress", formula="x ~ age + y + (1 | site)"),
            "mixed_logistic": logistic(formula="y ~ old + x + (1 | site)"),
            "meta": logistic(formula="y ~ old + x", meta=True),
            "propensity": logistic(formula="y ~ old", propensity="old ~ x + stage"),
            "robust_cox": survival(adjust="age", robust=True),
        }
        self._grow(orders, {"200k": 200_000, "2m": 2_000_000})

    def _grow(self, orders: Mapping[str, StudyOrder], sizes: Mapping[str, int]) -> None:
        for size, rows in sizes.items():
            sites = [self.scratch / f"site-{site}.csv" for site in range(3)]
            for seed, count in enumerate((rows, 1000, 1000)):
                csv.write_csv(_invent_rows(count, seed), sites[seed])
            for kind, order in orders.items():
                name = f"{kind}_{size}_rows"
                saved = self._run(name, LocalSites(sites), order, has_memory=True)
                self._note(f"{name}_steps", saved.steps)

    def _tables(self, name: str) -> tuple[list[Any], Any]:
        """Those of the sites, and the pooled one. Without natural sites, a table is cut
        unevenly."""
        import pandas as pd

        sites = [*map(pd.read_csv, sorted((self.data / "sites" / name).glob("site-*.csv")))]
        if not sites:
            whole = pd.read_csv(self.data / "statistics" / f"{name}.csv")
            cuts = np.digitize(whole.index / len(whole), (0.1, 0.4))
            sites = [rows for _, rows in whole.groupby(whole.get("inst", cuts))]
        numbered = (rows.assign(site=site) for site, rows in enumerate(sites))
        return sites, pd.concat(numbered, ignore_index=True)

    def _run(
        self, name: str, sites: LocalSites, order: StudyOrder, *, has_memory: bool = False
    ) -> SavedStudy:
        """The time is that from the submission to the folder."""

        async def run() -> SavedStudy:
            async with open_sites(sites) as network:
                began_s = time.perf_counter()
                saved = await network.run(order, Path(mkdtemp(dir=self.scratch)))
                self._note(f"{name}_s", round(time.perf_counter() - began_s, 1))
                if has_memory:
                    services = network.state.services
                    peak = max(peak_memory_mb(s.process.pid) for s in services if s.process)
                    self._note(f"{name}_memory_mb", round(peak))
            return saved

        return trio.run(run)

    def _compare(self, name: str, saved: SavedStudy, estimates: Any, errors: Any) -> None:
        ours = {_bare(row["term"]): row for row in saved.result.tables["coefficients"].records()}
        for column, theirs in (("estimate", estimates), ("std_error", errors)):
            pairs = [(ours[_bare(term)][column], value) for term, value in theirs.items()]
            self._note(f"{name}_{column}_digits", _digits(pairs))

    def _note(self, name: str, value: float) -> None:
        self.figures[name] = value
        self.report(f"{name}: {value:g}")


def _bare(term: object) -> str:
    """The libraries name a level `C(cp)[T.2.0]` where a study may say `cp[T.2]`."""
    return re.sub(r"C\(|\)|\.0(?=])", "", str(term))


def _digits(pairs: Sequence[tuple[Any, Any]]) -> float:
    worst = max(abs(ours - theirs) / (abs(theirs) or 1) for ours, theirs in pairs)
    return math.floor(-10 * math.log10(max(worst, 1e-16))) / 10


def _invent_rows(count: int, seed: int) -> pa.Table:
    chance = np.random.default_rng(seed)
    age, stage = chance.integers(20, 90, count), chance.integers(1, 5, count)
    x = chance.normal(size=count).round(4)
    y = (chance.logistic(size=count) < (age - 70) / 30 + stage / 4 + x / 2).astype(int)
    days = np.ceil(chance.exponential(900 / stage)).clip(max=3650)
    return pa.table({"age": age, "stage": stage, "x": x, "days": days, "y": y})
