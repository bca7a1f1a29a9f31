"""Models that were downloaded for the work of others are bounded. No other model is deleted."""

import os
from dataclasses import replace

import pytest

from compute.pretrained import bases, downloads
from compute.pretrained.api import find_base, open_pretrained
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.test_hub import NAME, hub  # noqa: F401

OWNER = AllowedBases(("owner/*",))


@pytest.fixture
def wanted(hub, monkeypatch):  # noqa: F811
    """A model of the hub, and no room for any."""
    monkeypatch.setattr(downloads, "DOWNLOAD_BYTES_MAX", 0)
    return replace(open_pretrained(hub.folder).base, name=f"{NAME}@{hub.commit}")


def is_kept(*, is_used=False):
    """Whether the model outlasts the attempt to download another one."""
    folder = downloads.folder_of(NAME)
    if not is_used and (folder / downloads.NOTE).exists():
        os.utime(folder / downloads.NOTE, (1, 1))
    with (
        pytest.raises(Invalid, match="unknown_pretrained"),
        downloads.downloading_for_others("owner/none"),
    ):
        bases.open_base("owner/none")
    assert not downloads.folder_of("owner/none").exists()
    return folder.exists()


def test_an_unused_download_goes_and_is_fetched_again(wanted, hub):  # noqa: F811
    (hub.folder / "modules.json").write_text("[]")
    with find_base(wanted, OWNER).further_files() as fetch:
        assert fetch("modules.json")
    os.utime(downloads.folder_of(NAME) / downloads.NOTE, (1, 1))
    find_base(wanted, OWNER)
    assert is_kept(is_used=True)
    assert not is_kept()
    assert (find_base(wanted, OWNER).path / "config.json").is_file()
    assert downloads.list_downloads() == [downloads.folder_of(NAME)]


def test_downloads_stay_within_the_bound(wanted, monkeypatch):
    monkeypatch.setattr(downloads, "DOWNLOAD_BYTES_MAX", 10**9)
    find_base(wanted, OWNER)
    assert is_kept()


def test_a_model_that_was_there_before_stays(wanted):
    open_pretrained(NAME)
    find_base(wanted, OWNER)
    assert is_kept()


def test_a_model_that_the_user_has_pulled_since_stays(wanted):
    find_base(wanted, OWNER)
    open_pretrained(NAME, renew=True)
    assert is_kept()


@pytest.mark.parametrize("file", ["blobs/" + "a" * 64, "snapshots/" + "c" * 40 + "/README.md"])
def test_a_model_to_which_another_program_has_added_stays(wanted, file):
    find_base(wanted, OWNER)
    (downloads.folder_of(NAME) / file).touch()
    assert is_kept()
