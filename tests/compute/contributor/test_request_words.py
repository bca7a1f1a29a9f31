"""A request says what its kind of study discloses, and which images it would use."""

import shutil
from dataclasses import replace

import pandas as pd
import pytest

from compute.contributor.approval.wording import describe_filed
from compute.studies.algorithm import Algorithm
from compute.studies.registry import KINDS, find_algorithm
from compute.studies.rows import FILE_COLUMN, LABEL_COLUMN, RowNeeds
from tests.compute.contributor.clinics import ALL, NAMES, ask, open_site, open_sites, patients
from tests.studies.pictures import write_farms
from tests.studies.snapshots import snap

IMAGES = RowNeeds(("path", "ill"), ("ill", "path"), verbatim=True, images="path", label="ill")


def lines_of(site, attempt):
    return dict(describe_filed(site.desk.latest(attempt.id), site.desk.known()))


@pytest.mark.parametrize("kind", [kind.versions[-1] for kind in KINDS], ids=lambda kind: kind.name)
def test_each_kind_has_its_own_words(kind):
    silent = Algorithm(kind, None, None, None, None, 0)
    assert find_algorithm(kind).discloses is not silent.discloses
    assert find_algorithm(kind).title


@pytest.mark.parametrize(
    ("kind", "options", "said"),
    [
        ("describe", {}, "also those that the result hides"),
        ("regress", {"formula": "cd4 ~ age"}, "can show that person's outcome"),
        ("survival", {"time": "visits", "event": "hiv"}, "the time of every event"),
    ],
)
def test_a_request_says_what_its_kind_discloses(tmp_path, kind, options, said):
    sites = open_sites(tmp_path, map(patients, range(3)), rule=None)
    lines = lines_of(sites[0], ask(sites, kind, **options))
    assert said in lines["what leaves"]
    assert "get the model" not in lines["what leaves"]
    assert "only while another honest site has rows" in lines["who sees it"]
    assert not {"images", "classes", "CONCERN"} & set(lines)
    assert "has chosen the cohort" not in lines["who sees it"]
    chosen = lines_of(sites[0], ask(sites, kind, "age > 50", **options))
    assert "has chosen the cohort" in chosen["who sees it"]


def test_a_site_that_allows_figures_of_its_own_is_told_so(tmp_path):
    willing = replace(ALL, rules=replace(ALL.rules, allows_site_figures=True))
    site = open_site(tmp_path, NAMES[0], patients(0), rule=None, studies=willing)
    assert "figures of your site alone" in lines_of(site, ask([site], "describe"))["who sees it"]


def test_a_request_names_the_folder_and_its_classes(tmp_path):
    (farm,) = write_farms(tmp_path, 12, lambda *_: "farm")
    (farm / "red").rename(farm / f"{'Scan ' * 20}of patient\x1b[2J 17")
    (farm / "green" / "0.png").unlink()
    site = open_site(tmp_path, NAMES[0], farm, rule=None)
    lines = lines_of(site, ask([site], "describe", "label != 'blue'"))
    assert lines["images"] == str(farm)
    assert "names of files" in lines["what leaves"]
    assert lines["classes"].endswith(" 17' (12), 'green' (11)")
    assert "\x1b" not in lines["classes"]
    assert "classes" not in lines_of(site, ask([site], "describe", columns=[FILE_COLUMN]))


def test_a_table_of_paths_names_the_folder_that_has_them_all(tmp_path):
    write_farms(tmp_path / "scans", 2, lambda *_: "2026")
    paths = sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*.png"))
    frame = pd.DataFrame({"path": paths, "ill": ["yes", "yes", "no", "no", "no", None]})
    frame.to_csv(tmp_path / "scans.csv", index=False)
    data = snap(tmp_path / "scans.csv", needs=IMAGES).manifest.data
    assert (data.folder, data.classes) == (str(tmp_path / "scans" / "2026"), "'no' (3), 'yes' (2)")


def test_a_folder_for_each_patient_gives_a_list_that_ends(tmp_path):
    (farm,) = write_farms(tmp_path, 1, lambda *_: "farm")
    for number in range(300):
        shutil.copytree(farm / "red", farm / f"patient {number}")
    classes = snap(farm, needs=RowNeeds((LABEL_COLUMN,))).manifest.data.classes
    assert classes.endswith(", and 103 more")
