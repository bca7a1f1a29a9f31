"""A head on a frozen encoder, from the sites' files to the model, without processes."""

import os
import shutil
import sys
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st
from PIL import Image
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import LeaveOneGroupOut, cross_val_score

from compute.contributor.offering import check_tunable
from compute.contributor.studies.snapshot import check_table
from compute.export.model import load_model
from compute.images.decoding import read_image
from compute.sdk.adapting import adapt_model
from compute.sdk.studies import choose_kind, order_study
from compute.studies.cohort import Cohort, parse_where
from compute.studies.fixed_files import FixedFile
from compute.studies.frozen import embedding
from compute.studies.frozen.copies import find_alike, join_rows, thumbnail_of
from compute.studies.frozen.usable import read_cells
from compute.studies.kinds.score import algorithm as score
from compute.studies.kinds.train_head.algorithm import ALGORITHM
from compute.studies.kinds.train_head.preparing import EmbeddedTable
from compute.studies.registry import KINDS
from compute.studies.rows import RowNeeds
from compute.studies.settings import read_settings
from compute.studies.training.outcome import unpack_outcome
from compute.studies.wording import describe_disclosure, describe_request
from compute.verify.study import verify_study
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.compute import JobKind
from p2p_aios.types.pretrained import AllowedBases
from testnet.trials.checks import run_checks
from tests.compute.pretrained import tiny
from tests.ledger.studies.sites import request
from tests.studies.local import OPEN, begin
from tests.studies.pictures import TINTS, embed, picture, settings_of, site_rows, write_farms
from tests.studies.trained import WILLING, save_training

pytestmark = pytest.mark.xdist_group("heads")


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return str(tiny.write_image_model(tmp_path_factory.mktemp("dino")))


@pytest.fixture(scope="module")
def bert(tmp_path_factory):
    return str(tiny.write_pretrained(tmp_path_factory.mktemp("bert"), tiny.BERT))


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("AIOS_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def train(paths, rules=WILLING, accepted=(), **options):
    order = order_study("train-head", **options)
    sites = [site_rows(path, order) for path in paths]
    course = begin(
        ALGORITHM, settings_of(order), len(sites), rules, cohort=Cohort(accepted=accepted)
    )
    steps = list(course.run_locally(sites))
    result = course.result
    return SimpleNamespace(result=result, model=unpack_outcome(result), sites=sites, steps=steps)


def folds_of(trained, site):
    """By the names of the files."""
    memo = trained.sites[site].memo
    (table,) = (key for key in memo if isinstance(key, EmbeddedTable))
    cells = table.scope.open(trained.sites[site]).table[table.features.features[0].name]
    names = [cell.partition(" ")[0].rpartition("/")[2] for cell in cells.to_pylist()]
    return dict(zip(names, memo[table].folds.tolist(), strict=True))


def test_sites_with_one_class_each_get_the_pooled_head(base, tmp_path):
    farms = write_farms(tmp_path / "apart")
    mixed = write_farms(tmp_path / "mixed", site_of=lambda _, number: "aaaaabbc"[number % 8])
    trained, order = train(farms, base=base), order_study("train-head", base=base)
    sharing = train(mixed, base=base, leave_site_out=True)
    assert np.array_equal(trained.model.parameters, sharing.model.parameters)
    assert "The site largely determines the label" in trained.result.warnings[-1]
    assert not sharing.result.facts["site_determines_label"]

    x = np.hstack([embed(farm, order).vectors for farm in farms]).T / 2**24
    pooled = LogisticRegression(C=1 / trained.result.facts["penalty"], tol=1e-8, max_iter=2000)
    pooled.fit(x, np.repeat([*TINTS], 24))
    files = [path for farm in farms for path in sorted(farm.glob("*/*"), key=str)]
    assert np.abs(trained.model.predict_proba(files) - pooled.predict_proba(x)).max() < 0.03
    assert trained.model.classes.tolist() == [*TINTS]
    (accuracy,) = (r for r in trained.result.tables["metrics"].rows if r[0] == "accuracy")
    assert accuracy[1] > 0.6 > accuracy[4]

    sites, y = ["aaaaabbc"[int(path.stem) % 8] for path in files], np.repeat([*TINTS], 24)
    right = cross_val_score(
        pooled, x, y, groups=sites, cv=LeaveOneGroupOut(), scoring="neg_log_loss"
    )
    losses = [row[2] for row in sharing.result.tables["left_out"].rows if row[1] == "log_loss"]
    assert losses == pytest.approx(-right[:2], abs=0.01), "the third site has only nine images"


def test_dinov2_learns_bean_leaves_from_sites_with_one_class(shared, tmp_path, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", tiny.real_cache())
    for kind in (shared / "data/beans/train").iterdir():
        (folder := tmp_path / "farms" / kind.name / kind.name).mkdir(parents=True)
        for path in sorted(kind.iterdir())[:25]:
            (folder / path.name).symlink_to(path)
    model = train(sorted((tmp_path / "farms").iterdir()), base="facebook/dinov2-small").model
    unseen = sorted((shared / "data/beans/test").glob("*/*"))[::3]
    assert np.mean(model.predict(unseen) == [path.parent.name for path in unseen]) > 0.65


def check_score_at_other_sites(folder, farms, base):
    files = [path for farm in farms for path in farm.glob("*/*")]
    hits = load_model(folder).predict(files) == [path.parent.name for path in files]
    (farms[0] / "blue" / "torn.png").write_bytes(b"")
    order = order_study("score", model=folder)
    sites = [site_rows(farm, order, bases=AllowedBases((str(base),))) for farm in farms]
    course = begin(score.ALGORITHM, read_settings(score.ALGORITHM.settings, order.settings), 3)
    list(course.run_locally([replace(rows, attachment=order.attachment) for rows in sites]))
    metrics = {row[0]: row[1] for row in course.result.tables["metrics"].rows}
    assert metrics["accuracy"] == pytest.approx(hits.mean())
    assert [course.result.facts[name] for name in ("rows", "images_left_out")] == [60, 1]


def test_the_folder_verifies_without_the_base_and_refuses_adapting(base, tmp_path):
    own = shutil.copytree(base, tmp_path / "base")
    (own / "config.json").write_text((own / "config.json").read_text() + "\n")  # another id
    order, farms = order_study("train-head", base=own), write_farms(tmp_path / "farms", 12)
    rows = [site_rows(farm, order) for farm in farms]
    saved, key = save_training(tmp_path / "m", rows, kind="train-head", base=own, with_steps=True)
    assert len(load_model(saved.folder).predict(farms[0])) == 12
    assert "pipeline_tag: image-classification" in (saved.folder / "README.md").read_text()
    for page in ((saved.folder / name).read_text() for name in ("README.md", "report.html")):
        assert "The site largely determines the label" in page
        assert "expect a little less" not in page
    check_score_at_other_sites(saved.folder, write_farms(tmp_path / "others", 20), own)
    with pytest.raises(Invalid, match="only trees and linear models"):
        adapt_model(saved.folder, farms[0], tmp_path / "adapted")
    shutil.rmtree(own)
    assert not verify_study(saved.folder, key=key).differences


def test_unusable_files_are_counted_and_named_only_at_their_site(base, tmp_path, caplog):
    farms = write_farms(tmp_path, 12)
    clean, red = train(farms, base=base), farms[2] / "red"
    (red / "patient-4711.jpg").write_bytes((red / "0.png").read_bytes()[:200])
    (red / "gone.png").symlink_to("nowhere")
    Image.new("1", (40_000, 1)).save(red / "long.png")
    picture("red", 1).save(red / "moving.gif")
    for stray in ("notes.txt", ".DS_Store", "._0.png"):
        (red / stray).write_text("no image")
    picture("red", 2).save(farms[2] / "no-class.png")
    trained = train(farms, base=base)
    assert np.array_equal(trained.model.parameters, clean.model.parameters)
    assert trained.result.facts["images_left_out"] == 4
    assert trained.result.facts["rows_incomplete_below"] == 3
    assert "2 damaged or missing, 1 too large, 1 of a kind" in " ".join(trained.result.warnings)
    assert all(name in caplog.text for name in ("patient-4711", "notes.txt", "no-class.png"))
    assert "patient" not in repr((trained.result, [question for question, _ in trained.steps]))


def test_a_site_may_have_no_usable_image(base, tmp_path):
    farms = write_farms(tmp_path, 24)
    for path in farms[0].glob("*/*"):
        path.write_bytes(b"")
    with pytest.raises(Invalid, match="give --accept empty-sites"):
        train(farms, base=base)
    trained = train(farms, accepted=("empty-sites",), base=base)
    assert trained.model.classes.tolist() == ["green", "red"]
    with pytest.raises(Invalid, match="from 3 sites or more"):
        train(farms, replace(WILLING, allows_two_sites=False), base=base)


def test_classes_are_shown_first_and_a_lost_one_is_named(base, tmp_path):
    farms, told = write_farms(tmp_path / "farms", 12), []
    for name, count in (("rust", 10), ("rare", 1)):
        (farms[0] / name).mkdir()
        for number in range(count):
            picture("red", number).save(farms[0] / name / f"{number}.gif")
    files = {farm.name: (farm, TableOptions()) for farm in farms}
    run_checks(order_study("train-head", base=base), files, tmp_path, told.append)
    assert told[0].text == "blue: classes: 'blue' (12), 'rare' (1), 'rust' (10)"
    assert told[2].figures == {"site": "red", "classes": {"red": 12}}
    assert any(event.text.endswith("can be read: 'rare', 'rust'") for event in told)
    warnings = train(farms, replace(WILLING, cell_min=3), base=base).result.warnings
    (lost,) = (warning for warning in warnings if "lacks these classes" in warning)
    assert "rust" in lost
    assert not any(name in lost for name in ("rare", *TINTS))


def test_a_site_with_other_names_for_its_classes_is_named(base, tmp_path):
    farms = write_farms(tmp_path, 18, lambda _, number: f"farm-{number % 3}")
    (farms[1] / "red").rename(farms[1] / "rot")
    with pytest.raises(Invalid, match="At 'site-1', column 'label' seems to have other codes"):
        train(farms, base=base)


def test_the_result_warns_if_each_site_has_offered_one_split(base, tmp_path):
    farms = write_farms(tmp_path, 12)
    (farms[0] / "blue").rename(farms[0] / "seg_train")
    (farms[1] / "green").rename(farms[1] / "seg_test")
    assert "look like splits" in " ".join(train(farms, base=base).result.warnings)


def test_only_an_open_study_keeps_the_embedding_of_a_misread_file(base, tmp_path):
    order, values = order_study("train-head", base=base), np.array(picture("red", 0).convert("L"))
    rows, cells = site_rows(write_farms(tmp_path, 1)[0], order), []
    signed = {339: 2}
    for number, (own, tags) in enumerate([(values, signed), (values, {}), (values ^ 128, {})]):
        Image.fromarray(own).save(path := tmp_path / f"{number}.tif", tiffinfo=tags)
        cells.append(str(FixedFile.of(path)))
    encoder, as_in_0_13 = settings_of(order).encoder, cells[0].rpartition("/")[0]
    (old,) = embedding.embed_cells(encoder, [as_in_0_13], rows).vectors.T.tolist()
    new, wrapped, right = embedding.embed_cells(encoder, cells, rows).vectors.T.tolist()
    assert old == wrapped != new == right


def test_embedding_says_how_much_is_left(base, tmp_path, monkeypatch):
    monkeypatch.setattr(embedding, "time", SimpleNamespace(monotonic=iter([0, 8, 8, 9]).__next__))
    told = []
    embed(write_farms(tmp_path, 20)[0], order_study("train-head", base=base), told.append)
    assert told[:2] == ["images to embed: 20", "embedded 16 of 20 images, about 2 s left"]


def test_folders_of_splits_are_no_classes(base, tmp_path):
    write_farms(tmp_path / "farm", 2, site_of=lambda _, number: ("Train", "test")[number])
    with pytest.raises(Invalid, match="splits such as train and test"):
        check_table(tmp_path / "farm", TableOptions(), RowNeeds(None), parse_where(""))
    assert site_rows(tmp_path / "farm/Train", order_study("train-head", base=base)).count == 3


def test_only_a_worker_that_may_fine_tune_needs_pytorch(base, bert, monkeypatch):
    monkeypatch.setitem(sys.modules, "torch", None)
    check_tunable([], AllowedBases((base, bert)), "cpu")
    check_tunable([JobKind.TRAIN], AllowedBases((base,)), "cpu")
    with pytest.raises(Invalid, match="torch is not installed"):
        check_tunable([JobKind.TRAIN], AllowedBases((base, bert)), "cpu")


def test_a_table_of_paths_and_odd_names_give_the_model_of_the_folders(base, tmp_path):
    farms = write_farms(tmp_path / "farms", 12)
    expected = train(farms, base=base).model.parameters
    (farms[0] / "blue/0.png").rename(farms[0] / "blue/ é 100%41.PNG")
    (farms[1] / "green/0.png").rename(farms[1] / "green" / os.fsdecode(b"caf\xe9.png"))
    paths = [f"farms\\red\\red\\{number}.png" for number in range(12)]
    pd.DataFrame({"Label": "red", "file": paths}).to_csv(tmp_path / "red.csv", index=False)
    trained = train([*farms[:2], tmp_path / "red.csv"], base=base)
    assert np.array_equal(trained.model.parameters, expected)


def test_copies_stay_on_one_side_also_across_sites(base, tmp_path):
    farms = write_farms(tmp_path, 16)
    for number in range(8):
        image = Image.open(farms[0] / f"blue/{number}.png")
        image.save(farms[0] / f"blue/saved-{number}.jpg", quality=80)
        image.resize((96, 80)).save(farms[0] / f"blue/large-{number}.webp")
        Image.open(farms[0] / f"blue/{number + 8}.png").save(farms[1] / f"green/far-{number}.tif")
    trained = train(farms, base=base)
    own, other = folds_of(trained, 0), folds_of(trained, 1)
    for number in range(8):
        assert own[f"{number}.png"] == own[f"saved-{number}.jpg"] == own[f"large-{number}.webp"]
        assert own[f"{number + 8}.png"] == other[f"far-{number}.tif"]
    assert len({*own.values()}) > 3


def test_a_person_and_the_copies_of_their_images_stay_together(base, tmp_path):
    tables = []
    for farm in write_farms(tmp_path, 30):
        shutil.copy(farm / farm.name / "0.png", farm / farm.name / "30.png")
        rows = [(f"{farm.name}/{n}.png", n / 11, f"{farm.name}{n // 2}") for n in range(31)]
        tables.append(farm / "list.csv")
        pd.DataFrame(rows, columns=["path", "size", "who"]).to_csv(tables[-1], index=False)
    trained = train(tables, base=base, image="path", label="size", person="who")
    folds = folds_of(trained, 0)
    assert all(folds[f"{n}.png"] == folds[f"{n + 1}.png"] for n in range(0, 30, 2))
    assert folds["30.png"] == folds["0.png"]
    assert trained.result.facts["goal"] == "regression"
    assert 0 < trained.model.predict([tmp_path / "red/red/0.png"])[0] < 3


def test_different_and_even_images_are_no_copies():
    images = [picture("red", seed) for seed in range(300)] + [Image.new("RGB", (9, 9))] * 2
    pixels = (np.asarray(image.resize((32, 32))) for image in images)
    thumbnails = np.array([np.frombuffer(thumbnail_of(own), np.uint8) for own in pixels])
    assert find_alike(thumbnails).tolist() == [*range(302)]
    many = thumbnails[np.arange(3000) % 300]  # in several blocks
    assert np.array_equal(find_alike(many), np.arange(3000) % 300)


@given(st.lists(st.tuples(st.integers(0, 20), st.integers(0, 99)), min_size=1, max_size=30))
def test_joined_rows_are_the_connected_components(pairs):
    names, links = np.array(pairs).T
    links, expected = links % len(names), names.copy()
    is_near = (names[:, None] == names) | (links[:, None] == np.arange(len(names)))
    for _ in names:
        expected = np.where(is_near | is_near.T, expected, 99).min(axis=1)
    assert np.array_equal(join_rows(names, links), expected)


def test_deep_images_need_a_window_and_clipping_is_told(base, tmp_path):
    farms = write_farms(tmp_path, 12)
    ramp = np.arange(4096, dtype=np.uint16).reshape(64, 64)
    Image.fromarray(ramp).save(farms[0] / "blue/scan-4711.png")
    with pytest.raises(Invalid, match="--window") as refusal:
        train(farms, base=base)
    assert (refusal.value.code, "4711" in refusal.value.message) == ("image_window_missing", False)
    assert "images_clipped" not in train(farms, base=base, window="0,4095").result.facts
    narrow = train(farms, base=base, window=(0, 1000))
    assert narrow.result.facts["images_clipped"] == 1
    assert narrow.model.features.features[0].window == (0, 1000)
    assert "0 becomes 0 and 1000 becomes 255" in narrow.model.traits.use


def test_the_cache_serves_the_same_bytes_and_may_be_damaged(base, tmp_path, home, monkeypatch):
    farm, order, told = write_farms(tmp_path, 20)[0], order_study("train-head", base=base), []
    first, decoded = embed(farm, order), []
    monkeypatch.setattr(embedding, "read_image", lambda *a: decoded.append(a) or read_image(*a))
    picture("blue", 77).save(farm / "blue/zz.png")
    second = embed(farm, order, told.append)
    assert (len(decoded), told) == (
        1,
        ["images to embed: 1", "embedded 21 of 21 images (20 from the cache)"],
    )
    assert np.array_equal(second.vectors[:, :20], first.vectors)
    assert np.array_equal(second.thumbnails[:20], first.thumbnails)
    embed(farm, order_study("train-head", base=base, pixels=16))
    assert len(decoded) == 22
    assert (home / "embeddings").stat().st_mode & 0o077 == 0

    row = second.vectors[:, 3].astype("<i4").tobytes()
    for spoil in (lambda data: data.replace(row, row[::-1]), lambda data: data[100:]):
        for path in (home / "embeddings").iterdir():
            path.write_bytes(spoil(path.read_bytes()))
        decoded.clear()
        assert np.array_equal(embed(farm, order).vectors, second.vectors)
        assert decoded


def test_an_image_that_changes_during_a_study_ends_it(base, tmp_path):
    farm, order = write_farms(tmp_path, 4)[0], order_study("train-head", base=base)
    rows, settings = site_rows(farm, order), settings_of(order)
    picture("red", 5).save(farm / "blue/1.png")
    with pytest.raises(Invalid, match="has changed") as refusal:
        embedding.embed_cells(settings.encoder, read_cells(settings.encoder, rows)[1], rows)
    assert refusal.value.code == "study_rows_lost"


def test_a_site_runs_only_an_allowed_base_and_only_as_it_is(base, tmp_path):
    farms, order = write_farms(tmp_path, 4), order_study("train-head", base=base)
    embed(farms[0], order)
    with pytest.raises(Invalid, match="nobody has allowed"):
        embed(farms[0], order, bases=AllowedBases())
    encoder = settings_of(order).encoder
    with pytest.raises(Invalid, match="does not fit"):
        replace(encoder, recipe=replace(encoder.recipe, width=7)).open(None)
    with pytest.raises(Invalid, match="--allow-wide-models"):
        train(farms, OPEN, base=base)
    spec = replace(request(), kind=order.kind, settings=order.settings)
    assert describe_request(spec)["images"].startswith("column 'file', at 32 pixels, by the base")
    assert "sums of embeddings" in describe_disclosure(spec, WILLING)


def test_texts_get_the_head_that_their_model_applies(bert, tmp_path):
    chance, words = np.random.default_rng(0), {"no": "abcdefgh", "yes": "efghijkl"}
    frames = [
        pd.DataFrame(
            [("".join(chance.choice([*words[name]], 12)), name) for name in [name] * rows],
            columns=["note", "ill"],
        )
        for name, rows in (("no", 90), ("yes", 40), ("yes", 20))
    ]
    paths = [tmp_path / f"{number}.csv" for number in range(3)]
    for frame, path in zip(frames, paths, strict=True):
        frame.to_csv(path, index=False)
    options = {"base": bert, "text": "note", "label": "ill"}
    trained, order = train(paths, **options), order_study("train-head", **options)
    x, rows = np.hstack([embed(path, order).vectors for path in paths]).T / 2**24, pd.concat(frames)
    pooled = LogisticRegression(C=1 / trained.result.facts["penalty"], tol=1e-8, max_iter=2000)
    expected = pooled.fit(x, rows.ill).predict_proba(x)
    assert np.abs(trained.model.predict_proba(rows) - expected).max() < 0.03
    assert trained.model.score(rows, rows.ill) > 0.7


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"pixels": 32, "label": "y"}, "--pixels needs --base"),
        ({}, "give --label"),
        ({"base": "images", "epsilon": 1}, "--epsilon cannot be combined with --base"),
        ({"base": "images", "max_tokens": 9}, "takes no --max-tokens"),
        ({"base": "images", "goal": "poisson"}, "classification or regression"),
        ({"base": "images", "label": "file"}, "may name the label"),
        ({"base": "images", "group": ["file"]}, "--group cannot name"),
        ({"base": "texts", "label": "y"}, "give --text and --label"),
        ({"base": "texts", "text": "x", "label": "y", "window": "0,9"}, "takes no --image"),
        ({"base": "texts", "text": "x", "label": "y", "max_tokens": 1}, "--max-tokens takes"),
    ],
)
def test_wrong_options_are_refused_by_name(base, bert, options, said):
    options = options | {"base": {"images": base, "texts": bert}.get(options.get("base"))}
    with pytest.raises(Invalid, match=said):  # noqa: PT012
        kind, asked = choose_kind("train", options)
        order_study(kind, **asked)


@pytest.mark.parametrize("kind", sorted({kind.name for kind in KINDS} - {"describe"}))
def test_a_missing_option_is_asked_for_in_every_kind_of_study(kind):
    with pytest.raises(Invalid, match="wish_malformed: give --"):
        order_study(kind)
