"""Folders of images, with all that systems and people leave in them."""

import os

import pytest

from compute.images import folders
from compute.images.classes import check_classes
from compute.images.folders import find_file, is_image_folder, list_images, parse_window, readable
from p2p_aios.errors import Invalid
from tests.compute.images.pictures import noise, saved

JPEG, TIFF = saved(noise(4, 4), "JPEG"), saved(noise(4, 4), "TIFF")


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)


def test_images_are_found_and_strays_are_left_out(tmp_path):
    images = {"a/1.JPG": JPEG, "a/deep/2.Tiff": TIFF, "a/scan": TIFF, "b/3.dat": JPEG}
    images |= {"b/empty.png": b"", "b/phone.HEIC": b"", "top.jpeg": JPEG}
    strays = {"a/Thumbs.db": b"\xd0\xcf", "a/raw.NEF": TIFF, "notes.txt": b"hello"}
    hidden = dict.fromkeys((".DS_Store", "a/._1.JPG", "__MACOSX/a/1.jpg", ".cache/1.jpg"), JPEG)
    write(tmp_path, images | strays | hidden)
    os.mkfifo(tmp_path / "pipe.jpg")
    listing = list_images(tmp_path)
    assert listing.files == tuple(images)
    assert listing.labels == ("a", "a", "a", "b", "b", "b", None)
    assert listing.strays == (*strays, "pipe.jpg")


def test_names_in_any_encoding_are_shown_and_found(tmp_path):
    latin = os.fsdecode(b"caf\xe9/1.jpg")
    write(tmp_path, {"gru\u0308n/1.jpg": JPEG, "grün/2.jpg": JPEG, latin: JPEG})
    listing = list_images(tmp_path)
    assert listing.labels == ("caf\\xe9", "grün", "grün")
    assert [*map(readable, listing.files)] == ["caf\\xe9/1.jpg", "grün/1.jpg", "grün/2.jpg"]
    for cell in (*listing.files, "grün/1.jpg", " grün\\2.jpg"):
        assert find_file(tmp_path, cell).read_bytes() == JPEG


def test_links_are_followed_once_and_never_upwards(tmp_path):
    write(tmp_path, {"site/a/1.jpg": JPEG, "disk/2.jpg": JPEG, "other/3.jpg": JPEG})
    links = {"a/loop": "..", "a/up": "../..", "b": "../disk", "c": "../disk", "self": "self"}
    for name, target in (links | {"a/gone.jpg": "nothing", "../disk/back": "../site"}).items():
        (tmp_path / "site" / name).symlink_to(target)
    assert list_images(tmp_path / "site").files == ("a/1.jpg", "a/gone.jpg", "b/2.jpg")


def test_only_a_folder_with_an_image_is_one(tmp_path, monkeypatch):
    write(tmp_path, {"set/manifest.json": b"{}", "set/0.parquet": b"PAR1", "photos/a/1.jpg": JPEG})
    names = ("photos", "set", "missing", "photos/a/1.jpg")
    assert [is_image_folder(tmp_path / name) for name in names] == [True, False, False, False]
    monkeypatch.setattr(folders, "ENTRIES_MAX", 2)
    for unfit in (tmp_path, tmp_path / "missing"):
        with pytest.raises(Invalid, match="image_folder_unfit"):
            list_images(unfit)


def test_a_window_is_two_rising_whole_numbers():
    assert parse_window(" -1000, 400") == (-1000, 400)
    for text in ("", "4095", "5,5", "9,1", "0,0.5", "0,1,2", "0,9999999999", "٠,٥"):
        with pytest.raises(Invalid, match="image_window_malformed"):
            parse_window(text)


def doubts(root, folders):
    write(root, {f"{folder}/1.jpg": JPEG for folder in folders.split()})
    return " ".join(check_classes(list_images(root)))


@pytest.mark.parametrize(
    "layout",
    [
        "seg_train/seg_train/sea seg_test/seg_test/sea seg_pred/seg_pred",
        "TrainSet/0 TrainSet/1 val2017/0 val2017/1",
        "train/cat train/dog test/cat test/dog samples",
        "train/cat",
    ],
)
def test_splits_are_refused(tmp_path, layout):
    with pytest.raises(Invalid, match="image_folder_unfit"):
        doubts(tmp_path, layout)


@pytest.mark.parametrize(
    ("layout", "words"),
    [
        ("lernen/cat lernen/dog prüfen/Cat prüfen/Dog", "folders in them ('cat', 'dog')"),
        ("fold1/images/cat fold2/images/cat", "top folders ('fold1', 'fold2')"),
        ("download/cat download/dog", "folders in them ('cat', 'dog')"),
        ("train test1", "'test1', 'train' count as classes"),
    ],
)
def test_what_may_be_splits_is_told(tmp_path, layout, words):
    assert words in doubts(tmp_path, layout)


@pytest.mark.parametrize(
    "layout",
    [
        "bus train valley",
        "valid invalid",
        "test_positive/p1 test_negative/p2",
        "cat/images dog/images",
        "cat/train cat/test dog/train dog/test",
        "ill/p1 ill/p2 ill/p3 well/p3 well/p4 well/p5",
    ],
)
def test_sound_classes_draw_no_warning(tmp_path, layout):
    assert not doubts(tmp_path, layout)


def test_a_folder_without_images_is_named(tmp_path):
    write(tmp_path, {"rust/1.NEF": TIFF, "mould/1.pgm": b"", "healthy/ids.txt": b"P1 2 3"})
    assert doubts(tmp_path, "healthy").endswith("no classes: 'rust'")
