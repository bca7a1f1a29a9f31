"""A model of images in `aios model`, in local batches, and from Python."""

import csv
import json
import sys
import tracemalloc
from io import StringIO
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from compute.batch.api import choose_model
from compute.batch.calculating import answer_rows
from compute.export.model import load_model
from compute.export.scoring import score_table
from compute.features.encoding import encode_features
from compute.images.decoding import read_image
from compute.images.formats import ReaderVersion
from compute.models.vision.family import embed_pixels
from compute.planning.planner import planner_in_file
from compute.pretrained.bases import open_base
from compute.sdk.batches import open_batch
from compute.sdk.buying.journal import PartEntry, journal_place, open_part_journal
from compute.verify.judge import _read_features
from p2p_aios.errors import Invalid
from tests.compute.images.pictures import (
    COLOURS,
    coloured,
    deep_png,
    heic,
    noise,
    png,
    saved,
    tiff,
    write_model,
    write_photos,
)

TRUE = [colour for colour in COLOURS for _ in range(2)]


@pytest.fixture
def names(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_model(tmp_path / "model", window=(0, 4095))
    return write_photos(Path("photos"))


def spoil():
    Path("photos/blue/cut.png").write_bytes(Path("photos/blue/0.png").read_bytes()[:99])
    Path("photos/red/huge.png").write_bytes(png(20_000, 20_000, 8, 2))
    Path("photos/notes.txt").write_text("leaves")


def rows_of(text):
    return list(csv.DictReader(StringIO(text)))


def test_a_folder_gets_a_row_for_each_image_whatever_is_wrong_with_it(run, names):
    spoil()
    Path("photos/=deep.png").write_bytes(deep_png(np.full((4, 4, 1), 5000)))
    ran = run("--json", "model", "predict", "model", "photos", "-o", "photos/out.csv")
    assert ran.json == {"file": "photos/out.csv", "rows": 9, "unread": 2}
    rows = {row["file"]: row for row in rows_of(Path("photos/out.csv").read_text())}
    assert [rows[name]["prediction"] for name in names] == TRUE
    assert [*rows["blue/cut.png"].values()] == ["blue/cut.png", "", "", "", ""]
    assert [*rows["'=deep.png"]] == ["file", "prediction", *(f"probability_{c}" for c in COLOURS)]
    told = ("blue/cut.png: this PNG file is damaged", "red/huge.png: the image has 20,000 × 20,000")
    for words in (*told, "read: 2 of 9", "'notes.txt'", "as black or white: 1"):
        assert words in ran.err
    assert (
        "output_is_input"
        in run("model", "predict", "model", "photos", "-o", "photos/red/0.png").err
    )


def test_one_image_and_a_table_of_paths(run, names):
    (row,) = rows_of(run("model", "predict", "model", "photos/red/1.png").out)
    assert (row["file"], row["prediction"]) == ("1.png", "red")
    Path("photos/list.csv").write_text(f"id;Photo\n1;{names[0]}\n2;\n3;red\\0.png\n4;gone.jpg\n")
    ran = run("model", "predict", "model", "photos/list.csv", "--keep", "id")
    told = [(row["id"], row["prediction"]) for row in rows_of(ran.out)]
    assert told == [("1", "blue"), ("2", ""), ("3", "red"), ("4", "")]
    assert "row 2: the row names no file" in ran.err
    assert "gone.jpg: there is no such file" in ran.err
    Path("two.csv").write_text("a,b\nx.jpg,y.jpg\n")
    Path("photos/bare.csv").write_text("\n".join(names))
    assert "--no-header" in run("model", "predict", "model", "photos/bare.csv").err
    ran = run("model", "predict", "model", "photos/bare.csv", "--no-header")
    assert [row["prediction"] for row in rows_of(ran.out)] == TRUE
    Path("empty").mkdir()
    assert "column_missing" in run("model", "predict", "model", "two.csv").err
    assert "image_folder_unfit" in run("model", "predict", "model", "empty").err


def test_a_folder_is_scored_as_the_pixels_of_its_images(run, names):
    Path("photos/red/1.png").rename("photos/blue/2.png")
    names, labels = [*names[:-1], "blue/2.png"], [*TRUE[:-1], "blue"]
    pixels = [read_image(Path("photos", name), 16).tobytes() for name in names]
    true = score_table(load_model("model"), {"image": pixels, "colour": labels}).figures
    assert true["score"]["correct"] == 5
    spoil()
    Path("photos/top.png").write_bytes(Path("photos/red/0.png").read_bytes())
    pd.DataFrame({"path": names, "colour": labels, "farm": [*"aaabbb"]}).to_csv("photos/all.csv")
    for source in ("photos", "photos/all.csv"):
        assert run("--json", "model", "score", "model", source).json == true
    ran = run(
        "model", "fairness", "model", "photos/all.csv", "--group", "farm", "--positive", "red"
    )
    assert (ran.code, "farm" in ran.out) == (0, True), ran.err
    assert "a folder for each class" in run("model", "score", "model", "photos/red").err
    Path("photos/red").rename("photos/pink")
    assert "the folder 'pink'" in run("model", "score", "model", "photos").err


def test_python_takes_folders_paths_and_tables(names):
    model, paths = load_model("model"), [Path("photos", name) for name in names]
    pd.DataFrame({"file": names}).to_csv("photos/list.csv", index=False)
    frame = pd.DataFrame({"id": range(6), "where": [*map(str, paths)]})
    for rows in ("photos", Path("photos/list.csv"), paths, frame, frame["where"], iter(paths)):
        assert model.predict(rows).tolist() == TRUE
    assert (model.score(paths, TRUE), model.predict_proba([]).shape) == (1, (0, 3))
    spoil()
    with pytest.raises(Invalid, match=r"image_damaged: blue/cut\.png"):
        model.predict("photos")


def test_memory_does_not_grow_with_the_images(names):
    model, peaks = load_model("model"), []
    for count in (16, 32, 320):
        tracemalloc.start()
        model.predict([f"photos/{names[0]}"] * count)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[2] - peaks[1] < 288 * 16 * 16 * 3 // 2


def test_validators_and_workers_never_take_a_cell_for_a_path(names):
    path = str(Path("photos", names[0]).absolute())
    with pytest.raises(Invalid, match="cell_unfit"):
        load_model("model").decide(pa.table({"image": [path]}))
    for task, name in (("predict", "model"), ("embed", "base")):
        chosen = choose_model(task, name)
        rows = [json.dumps({"image": cell, "pixels": cell}).encode() for cell in (path, 5, None)]
        assert all(result.error for result in answer_rows(chosen.spec, chosen.blobs, rows, None))


@pytest.mark.parametrize("source", ["photos", "photos/list.csv"])
def test_a_batch_gives_the_same_predictions_and_is_verified(run, names, source):
    spoil()
    pd.DataFrame({"path": [*names, "blue/cut.png"]}).to_csv("photos/list.csv", index=False)
    ran = run("job", "run", "predict", source, "--model", "model", "-o", "out.csv", "--local")
    assert ran.code == 0, ran.err
    rows = rows_of(Path("out.csv").read_text())
    errors = {row["file"]: row.pop("error") for row in rows}
    assert rows == rows_of(run("model", "predict", "model", source).out)
    assert errors["blue/cut.png"].startswith("image_damaged: ")
    assert "✓ a local run: 6 of 6" in run("verify", "job", "out.csv").out
    Path("photos/blue/0.png").write_bytes(Path("photos/red/0.png").read_bytes())
    assert run("verify", "job", "out.csv").code == 1


@pytest.mark.parametrize(("version", "read"), [*zip(ReaderVersion, (7, 10, 11), strict=True)])
@pytest.mark.usefixtures("names")
def test_a_batch_is_verified_by_the_rules_that_it_had(run, monkeypatch, version, read):
    red = coloured("red")
    files = {"a.bmp": saved(red, "BMP"), "a.ppm": saved(red, "PPM"), "a.heic": heic(red)}
    files |= {"signed.tif": tiff(noise(8, 8, 1, dtype="i1")), "float.tif": tiff(red.astype("f8"))}
    for name, data in files.items():
        Path("photos/red", name).write_bytes(data)
    monkeypatch.setattr("compute.sdk.buying.versions.installed_version", lambda: version)
    run("job", "run", "predict", "photos", "--model", "model", "-o", "out.csv", "--local")
    if version is ReaderVersion.FIRST:  # Release 0.13.0 wrote no such key.
        record = json.loads(Path("out.csv.job.json").read_text())
        del record["image_reader"]
        Path("out.csv.job.json").write_text(json.dumps(record))
    assert f"✓ a local run: {read} of {read}" in run("verify", "job", "out.csv").out
    monkeypatch.setitem(sys.modules, "pillow_heif", None)
    ran, needs_extra = run("verify", "job", "out.csv"), version is ReaderVersion.WITH_HEIC
    assert (ran.code, "[heic]" in ran.err) == (3 if needs_extra else 0, needs_extra)


@pytest.mark.usefixtures("names")
@pytest.mark.parametrize(
    ("facts", "version"), [({}, 1), ({"reader": b"2"}, 2), ({"written": b"x"}, 3)]
)
def test_an_unfinished_batch_goes_on_by_its_rules(facts, version):
    with open_part_journal(journal_place("out.csv")) as journal:
        journal.begin(b"", [PartEntry(0, 1, 1, fees=1)])
        for fact in facts.items():
            journal.note_fact(*fact)
    with open_batch("predict", "photos", "model", "out.csv") as batch:
        assert batch.task.image_reader == version


def test_a_score_names_a_class_without_a_usable_image(run, names):
    for name in names[:2]:
        Path("photos", name).write_bytes(b"")
    assert "that can be read: 'blue'" in run("model", "score", "model", "photos").err


def test_a_batch_embeds_images(run, names):
    ran = run("job", "run", "embed", "photos", "--model", "base", "-o", "out.parquet", "--local")
    assert ran.code == 0, ran.err
    pixels = np.stack([read_image(Path("photos", name), 32) for name in names])
    table = pq.read_table("out.parquet").to_pydict()
    assert table["file"] == names
    assert (
        table["embedding"] == (embed_pixels(open_base("base"), pixels) / 2**24).astype("f4")
    ).all()
    assert "✓ a local run: 6 of 6" in run("verify", "job", "out.parquet").out


@pytest.mark.usefixtures("names")
def test_no_task_is_planned_or_judged_with_images():
    model = load_model("model")
    with pytest.raises(Invalid, match="takes no images"):
        planner_in_file(model.features, "recipe")
    task, blob = SimpleNamespace(features=model.features.cid), encode_features(model.features)
    with pytest.raises(Invalid, match="takes no images"):
        _read_features(task, {task.features: blob}, 3)
    with pytest.raises(Invalid, match="features_too_new"):
        _read_features(task, {task.features: blob}, 2)


@pytest.mark.usefixtures("names")
@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("model chat model", "pretrained_misfit"),
        ("model recommend model red", "recommender_misfit"),
        ("job run embed photos --model model -o out.csv --local", "cannot embed"),
        ("job run chat photos --model base -o out.jsonl --local", "takes images"),
        ("learn rows t.csv --features model/features.json -o t.bin", "takes no images"),
    ],
)
def test_what_takes_no_images_says_so(run, command, words):
    Path("t.csv").write_text("image,colour\nphotos/red/0.png,red\n")
    ran = run(*command.split())
    assert (ran.code, words in ran.err) == (1, True), ran.err
