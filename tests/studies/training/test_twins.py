"""A study merges no classes, categories or levels that a site keeps apart."""

import numpy as np
import pandas as pd
import pytest

from compute.features.api import decode_features
from compute.sdk.studies import order_study
from compute.studies.kinds.train_private.reading import PrivateReader
from compute.studies.kinds.train_private.settings import AttachedStart
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from tests.live.aios_here import AiosHere
from tests.studies.snapshots import run_on_files, snap

X = np.random.default_rng(0).normal(size=120).round(3)
CLASSIFY = {"label": "code", "goal": "classification", "model": "linear"}
AS_INPUT = {"label": "x", "categorical": ["code"], "model": "linear"}


def write_sites(folder, *codes):
    paths = [folder / f"site-{place}.csv" for place in range(len(codes))]
    for place, (path, values) in enumerate(zip(paths, codes, strict=True)):
        rows = pd.DataFrame({"x": X + place / 100, "code": np.resize(values, len(X))})
        rows.to_csv(path, index=False)
    return paths


@pytest.mark.parametrize(
    "codes",
    [
        ["1.1", "1.10", "1.2"],
        ["1.1", "1.10"],
        ["1.1", "1.10", "other"],
        ["01", "1", "other"],
        ["AA", "Aa", "aa"],
    ],
    ids=" ".join,
)
@pytest.mark.parametrize("options", [CLASSIFY, AS_INPUT], ids=["label", "input"])
def test_a_training_refuses_what_it_would_merge(tmp_path, codes, options):
    with pytest.raises(Invalid, match=r"_unfit.*'code' has values such as 1.1 and 1.10.*--recode"):
        run_on_files(write_sites(tmp_path, codes, codes[:1]), "train", **options)


@pytest.mark.parametrize(
    "codes",
    [
        (["1.1", "1.2"], ["1.10", "1.2"]),
        (["1.10", "1.2"], ["1.100", "1.2"]),
        (["1.1", "other"], ["1.10", "other"]),
    ],
    ids=str,
)
@pytest.mark.parametrize("options", [CLASSIFY, AS_INPUT], ids=["label", "input"])
def test_a_training_refuses_zeros_that_differ_between_sites(tmp_path, codes, options):
    sites = write_sites(tmp_path, *codes)
    with pytest.raises(Invalid, match=r"sites_differ.*1.10 at another.*--recode.*--accept code"):
        run_on_files(sites, "train", **options)
    assert run_on_files(sites, "train", accept="code", **options).facts["rows"] == 240


def test_zeros_that_no_other_site_omits_are_not_refused(tmp_path):
    sites = write_sites(tmp_path, *[["1.10", "1.2", "1.3"]] * 2, ["1.2", "1.3"])
    assert len(unpack_outcome(run_on_files(sites, "train", **CLASSIFY)).features.label.classes) == 3


def test_a_term_is_refused_if_its_zeros_differ_between_sites(tmp_path):
    sites = write_sites(tmp_path, ["1.1", "1.2"], ["1.10", "1.2"])
    with pytest.raises(Invalid, match=r"sites_differ.*1.10 at another.*--text"):
        run_on_files(sites, "regress", formula="x ~ C(code)")
    assert run_on_files(sites, "regress", formula="x ~ code").facts["rows"] == 240


def test_two_frequent_cases_at_one_site_are_two_classes(tmp_path):
    with pytest.raises(Invalid, match=r"label_unfit.*would take for one"):
        run_on_files(write_sites(tmp_path, [*"aAb"], [*"ab"]), "train", **CLASSIFY)


@pytest.mark.parametrize(
    "codes",
    [
        (["yes", "no"], ["Yes", "No"]),
        (["Yes", *["yes", "no"] * 20], ["yes", "no"]),
        (["1", "1.0", "none of them"], ["1", "none of them"]),
        ([">50K", ">50K.", "<=50K"], [">50K", "<=50K"]),
    ],
    ids=str,
)
def test_habits_of_writing_are_one_class(tmp_path, codes):
    result = run_on_files(write_sites(tmp_path, *codes), "train", **CLASSIFY)
    assert len(unpack_outcome(result).features.label.classes) == 2


@pytest.mark.slow
def test_the_advice_of_the_refusal_keeps_the_classes_apart(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    codes, aios = ["1.1", "1.10", "1.2"], AiosHere({"AIOS_HOME": str(tmp_path / "home")})
    for site in "ab":
        rows = pd.DataFrame({"x": X + 10 * np.resize([0, 1, 2], 120), "code": codes * 40})
        rows.to_csv(f"{site}.csv", index=False)
    options = "--label", "code", "--model", "linear", "--recode", "code:1.10=1.10b"
    aios("study", "train", "a.csv", "b.csv", *options, "-o", "model")
    aios("model", "predict", "model", "a.csv", "-o", "out.csv")
    assert [*pd.read_csv("out.csv", dtype=str).prediction[:3]] == ["1.1", "1.10b", "1.2"]


def test_a_term_is_refused_if_some_site_would_merge_its_levels(tmp_path):
    sites = write_sites(tmp_path, ["1.1", "1.10", "1.2"], ["1.10", "1.2"])
    for formula, family in ("x ~ C(code)", "linear"), ("code ~ x", "logistic"):
        with pytest.raises(Invalid, match=r"study_column_unfit.*one level.*--text"):
            run_on_files(sites, "regress", formula=formula, family=family)


def test_a_schema_keeps_the_classes_apart_that_it_lists(tmp_path):
    codes = ["1.1", "1.10", "1.2"]
    (site,) = write_sites(tmp_path, codes)
    declared = {"code": codes, "x": {"min": -4, "max": 4}}
    order = order_study("train-private", label="code", schema=declared, epsilon=1)
    start = schema.decode(AttachedStart, order.attachment, len(order.attachment))
    features = decode_features(start.features)
    rows = PrivateReader(order.asked, features).read(snap(site, needs=order.needs).rows())
    assert [features.label.classes[int(place)] for place in rows.labels[:3]] == codes


@pytest.mark.parametrize(
    ("first", "said"), [(["1.1", "1.10"], "would take for one"), (["1.10"], "would count as one")]
)
def test_own_files_with_an_epsilon_are_refused_too(tmp_path, first, said):
    sites = write_sites(tmp_path, [*first, "1.2"], ["1.1", "1.2"], ["1.1", "1.2"])
    (tmp_path / "schema.toml").write_text('code = ["1.1", "1.2"]\nx = { min = -4, max = 4 }\n')
    options = "--label", "code", "--epsilon", 1, "--schema", tmp_path / "schema.toml"
    aios = AiosHere({"AIOS_HOME": str(tmp_path / "home")})
    status, _, errors = aios.run("study", "train", *sites, *options, "-o", tmp_path / "model")
    assert status
    assert said in " ".join(errors.split())
