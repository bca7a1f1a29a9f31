"""`aios bench trees`: the scores of `aios study train` on unseen rows, and its speed."""

import json
import math
import subprocess
import time
import warnings
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np

from compute.exact.tabular import Forest
from compute.export.api import OddValueWarning, as_table, as_tabular, load_model
from compute.sdk.adapting import adapt_table
from p2p_aios.errors import Invalid
from p2p_aios.system.children import child_environment, python_command
from testnet.data.census import LABEL, load_adult
from testnet.lab.bench import Measured, TreesPart
from testnet.lab.bench.trees.models import (
    DividedTable,
    predict_by_xgboost,
    predict_linearly,
    train_jointly,
)
from testnet.lab.bench.trees.speed import measure_speed

LABELS: Final = {"heart": "disease", "bank": "y", "housing": "median_house_value", "crash": "dead"}
FURTHER: Final = {
    "mlc_churn": ("churn", "area_code", {}),
    "credit_data": ("Status", "Job", {}),
    "hpc_data": ("class", "day", {}),
    "diamonds": ("price", "cut", {}),
    "NMES1988": ("visits", "region", {"goal": "poisson"}),
}
"""Label, the column that makes the sites, and options. No default was chosen with these tables."""
SPLITS: Final = 10
SMALL_ROWS: Final = 100
SHAPES: Final = {"tenth_": (100_000, 28), "": (1_000_000, 28), "wide_": (20_000, 500)}


def measure(
    data: Path,
    further: Path | None = None,
    part: Sequence[str] = tuple(TreesPart),
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """Raises Invalid(`sklearn_missing`), OSError."""
    if not all(map(find_spec, ("sklearn", "xgboost", "pandas"))):
        raise Invalid("sklearn_missing", "this benchmark needs AIOS with the extra `bench`")
    bench = TreesBench(data, further, report)
    with warnings.catch_warnings(action="ignore", category=OddValueWarning):
        for name in part:
            getattr(bench, name)()
    return bench.figures, bench.peers


@dataclass(frozen=True, slots=True)
class TreesBench:
    """Has a method for each `TreesPart`."""

    data: Path
    further_data: Path | None
    report: Callable[[str], None]
    figures: dict[str, float] = field(default_factory=dict)
    peers: dict[str, float] = field(default_factory=dict)

    def sites(self) -> None:
        for name in LABELS:
            self.compare(name, self._tables(name), has_intervals=name in ("heart", "crash"))
        adult = load_adult(self.data / "adult")
        given, unseen = frames = adult.given.to_pandas(), adult.unseen.to_pandas()
        for rows in frames:
            rows["origin"], rows[LABEL] = (
                np.digitize(rows.age, (30, 55)),
                rows[LABEL].str.strip("."),
            )
        self.compare("adult", DividedTable(given, unseen, LABEL))

    def further(self) -> None:
        import pandas as pd

        if self.further_data is None:
            return
        for name, (label, site, options) in FURTHER.items():
            rows = pd.read_csv(self.further_data / f"{name}.csv", index_col=0).dropna(subset=site)
            unseen = (rows := rows.assign(origin=rows[site])).sample(frac=0.25, random_state=0)
            self.compare(name, DividedTable(rows.drop(unseen.index), unseen, label, options))

    def small(self) -> None:
        """The sites take turns at being the small one. Its unseen rows give the scores."""
        for name in ("bank", "housing"):
            whole, scores = self._tables(name), []
            for split in range(SPLITS):
                site, rows = [*whole.sites.items()][split % len(whole.sites)]
                lost = rows.sample(len(rows) - SMALL_ROWS, random_state=split).index
                unseen = whole.unseen[whole.unseen["origin"] == site]
                tables = replace(whole, given=whole.given.drop(lost), unseen=unseen)
                joint = train_jointly(tables)[0]
                models = joint, *adapt_table(joint, as_table(rows.drop(lost)))
                said = *map(tables.predict, models), predict_by_xgboost(tables, rows.drop(lost))
                scores.append([*map(tables.score, said)])
                self.report(f"{name}: split {split + 1} of {SPLITS}")
            joints, alone, adapted, peer = np.transpose(scores)
            for kind, own in {"joint": joints, "alone": alone, "adapted": adapted}.items():
                self._note(f"{name}_small_{kind}", own.mean())
            self._note(f"{name}_small_adapted_wins", (adapted > alone).sum())
            self.peers[f"xgboost_{name}_small_alone"] = round(peer.mean(), 4)

    def epsilon(self) -> None:
        import pandas as pd

        for name in ("bank", "crash"):
            public = self.data / "sites" / name / "public.csv"
            tables = replace(self._tables(name), options={"epsilon": 1, "public": public})
            aucs = [tables.score(tables.predict(train_jointly(tables)[0])) for _ in range(SPLITS)]
            self._note(f"{name}_epsilon_1_auc", np.mean(aucs))
            self._note(f"{name}_epsilon_1_auc_min", min(aucs))
            alone = tables.score(predict_linearly(tables, pd.read_csv(public)))
            self.peers[f"public_rows_{name}_epsilon_1_auc"] = round(alone, 4)

    def pace(self) -> None:
        """The command, and whether five sites that are divided by the label get its model."""
        tables, files = self._tables("housing"), self._files("housing")
        fifths = np.ceil(5 * tables.given[tables.label].rank(pct=True))
        other, sizes = train_jointly(replace(tables, given=tables.given.assign(origin=fifths)))
        command = [*python_command("p2p_aios.cli.main"), "--json", "study", "train", *files]
        with TemporaryDirectory(prefix="aios-bench-") as out:
            began_s, words = time.perf_counter(), [*command, "--label", tables.label, "-o", out]
            lines = subprocess.check_output([*map(str, words)], env=child_environment())
            self._note("housing_command_s", round(time.perf_counter() - began_s, 1))
            is_same = np.array_equal(load_model(out).parameters, other.parameters)
        self._note("housing_steps", json.loads(lines.splitlines()[-1])["steps"])
        self._note("housing_step_mb_max", max(sizes) / 1e6)
        self._note("housing_site_mb", sum(sizes) / 1e6)
        self._note("housing_same_for_other_sites", is_same)

    def speed(self) -> None:
        for prefix, shape in SHAPES.items():
            ours, theirs = measure_speed(*shape)
            for name, value in ours.items():
                self._note(prefix + name, value)
            self.peers.update({f"xgboost_{prefix}{n}": round(v, 4) for n, v in theirs.items()})
        self._note("growth", self.figures["train_cpu_s"] / self.figures["tenth_train_cpu_s"])

    def compare(self, name: str, tables: DividedTable, *, has_intervals: bool = False) -> None:
        joint, sites = train_jointly(tables)[0], tables.sites
        own = {site: adapt_table(joint, as_table(rows)) for site, rows in sites.items()}
        said = {"joint": tables.predict(joint)}
        for place, kind in enumerate(("alone", "adapted")):
            said[kind] = tables.by_site({site: tables.predict(own[site][place]) for site in own})
        apart = {site: predict_by_xgboost(tables, rows) for site, rows in sites.items()}
        peers = {
            "xgboost_pooled": predict_by_xgboost(tables, tables.given),
            "linear_pooled": predict_linearly(tables, tables.given),
            "xgboost_alone": tables.by_site(apart),
        }
        scores = {kind: tables.score(values) for kind, values in (said | peers).items()}
        metric = "auc" if tables.classes else "r2"
        self._note(f"{name}_keeps_trees", isinstance(as_tabular(joint), Forest))
        for kind in said:
            self._note(f"{name}_{kind}_{metric}", scores[kind])
        for kind in peers:
            program, beside = kind.replace("pooled", "joint").split("_")
            self.peers[f"{program}_{name}_{beside}_{metric}"] = round(scores[kind], 4)
        best = max("xgboost_pooled", "linear_pooled", key=scores.__getitem__)
        if not tables.classes:
            self._note(f"{name}_rmse_ratio", math.sqrt((1 - scores["joint"]) / (1 - scores[best])))
        pairs = ("joint", "xgboost_pooled"), ("joint", "linear_pooled"), ("adapted", "alone")
        for first, second in pairs if has_intervals else ():
            ends = tables.paired_interval(said[first], (said | peers)[second])
            for end, value in zip(("low", "high"), ends, strict=True):
                self._note(f"{name}_{first}_minus_{second}_{end}", value)

    def _files(self, name: str) -> list[Path]:
        return sorted((self.data / "sites" / name).glob("site-*.csv"))

    def _tables(self, name: str) -> DividedTable:
        import pandas as pd

        files = {path.stem.removeprefix("site-"): path for path in self._files(name)}
        sites = [pd.read_csv(path).assign(origin=site) for site, path in files.items()]
        unseen = pd.read_csv(self.data / "sites" / name / "unseen.csv", dtype={"origin": str})
        return DividedTable(pd.concat(sites, ignore_index=True), unseen, LABELS[name])

    def _note(self, name: str, value: Any) -> None:
        self.figures[name] = round(float(value), 4)
        self.report(f"{name}: {value:g}")
