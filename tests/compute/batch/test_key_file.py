"""The key file of a confidential batch, as people keep it and damage it."""

from pathlib import Path

import pytest

from compute.batch.api import read_key, write_key
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.part_keys import JobKey

KEY = JobKey(bytes(range(32)))
TEXT = f"aios-job-key-1:{KEY.secret.hex()}b9523888\n"


def test_only_the_user_reads_it_even_if_it_replaces_an_open_file(tmp_path):
    (tmp_path / "out.csv.job.key").touch(0o644)
    file = Path(write_key(tmp_path / "out.csv", KEY))
    assert (file.read_text(), file.stat().st_mode & 0o777) == (TEXT, 0o600)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_it_may_be_saved_anew(tmp_path, encoding):
    for text in (TEXT.strip(), TEXT.upper(), f"\r\n  {TEXT[:40]}\r\n{TEXT[40:]}\u00a0\r\n"):
        (tmp_path / "out.job.key").write_bytes(text.encode(encoding))
        assert read_key(tmp_path / "out") == KEY


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "no key of a job"),
        (KEY.secret.hex(), "no key of a job"),
        (TEXT[:-4], "damaged"),
        (TEXT.replace("1f", "2f"), "damaged"),
        (TEXT * 2, "damaged"),
        (TEXT.replace("-1:", "-2:"), "version 2"),
        (TEXT * 99, "cannot be read"),
    ],
    ids=range(7),
)
def test_damage_is_named_without_the_key(tmp_path, text, why):
    (tmp_path / "out.job.key").write_text(text)
    with pytest.raises(Invalid, match=f"job_key_unfit.*{why}") as refusal:
        read_key(tmp_path / "out")
    assert "0203" not in refusal.value.message.replace(str(tmp_path), "")
