"""A site whose app or reader meets a full disk waits, and says so. The disks are real and small."""

import gzip
import io
import logging
import os
import shutil
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

import pytest
import safetensors.numpy
import trio

from compute.contributor.studies import rounds
from compute.sdk.contributing import StudyConsent
from compute.sdk.studies import order_study
from compute.sdk.study_folder import save_study
from p2p_aios.types.studies import StudyStatus
from tests.compute.contributor.test_standalone import hurry_errands
from tests.compute.contributor.test_study_site import open_consortium
from tests.compute.flower.apps import MESSAGES, install, needs_flower, write_app
from tests.compute.flower.test_app_output import ask
from tests.compute.flower.test_app_site import AVERAGING, submit
from tests.rpc.world import ALICE

IN_NAMESPACE = ("unshare", "--map-root-user", "--mount")
MOUNT = ("mount", "-t", "tmpfs", "-o", "size=24m", "none")
WIDE = MESSAGES.replace("[[1000, 1e-12]]", "[[1000] * 300_000]")
FILLING = """
import shutil
if config["server-round"] == 2 and not os.path.exists("filled"):
    Path("filled").touch()
    Path({disk!r}, "ballast").write_bytes(bytes(shutil.disk_usage({disk!r}).free - 600_000))
"""
SAVING = "Path({disk!r}, str(config['server-round'])).write_bytes(bytes(1_000_000))"
FAULTS = {
    "weights": ("site-0", ""),
    "own file": ("other", SAVING),
    "no cause": ("site-0", f"try: {SAVING}\nexcept OSError: os._exit(1)"),
}
"""The disk that the app fills in round 2, to less than one model, and what it does then."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "case", [*(pytest.param(it, marks=needs_flower) for it in FAULTS), "table"]
)
def test_a_study_waits_for_room_and_then_gives_its_result(tmp_path, case):
    if not shutil.which("unshare") or subprocess.call([*IN_NAMESPACE, *MOUNT, tmp_path]):
        pytest.skip("this user cannot mount a disk in a namespace")
    variables = {"PYTHONPATH": str(Path(__file__).parents[3]), "AIOS_HOME": str(tmp_path / "home")}
    command = [*IN_NAMESPACE, sys.executable, "-m", "tests.compute.flower.test_full_disk", case]
    subprocess.run(command, cwd=tmp_path, env=os.environ | variables, check=True)


def test_an_app_that_tells_of_a_quota_has_not_failed(tmp_path):
    details = "OSError: [Errno 122] Disk quota exceeded: '/data/last.pt'"
    reply = f'{{"error": "OSError", "doing": "train", "details": "{details}"}}'
    (tmp_path / "told").write_text(f"{reply}\n")
    with pytest.raises(OSError, match=r"last\.pt.*your quota on this disk is used up"):
        ask(tmp_path, 'cp ../told "$4/reply"; exit')


async def free_once_logged(sites, id, log, ballast, words):
    await sites.until(id, lambda study: words in log.getvalue() or not study.status.is_open)
    assert "the disk is full" in log.getvalue()
    ballast.unlink()
    assert await sites.ending(id) is StudyStatus.DONE


async def train(folder, log, disk, fault):
    async with open_consortium(folder) as sites:
        app, sites.files = write_app(folder / "app", WIDE), [None] * 2
        for site in range(2):
            consent = StudyConsent({"flower"}, AVERAGING, app=install(app, site))
            await sites.start(site, studies=consent)
        config = {"fault": (FILLING + fault).format(disk=str(folder / disk))}
        order = partial(order_study, "flower", app=install(app), run_config=config)
        id = await submit(sites, await trio.to_thread.run_sync(order))
        await free_once_logged(sites, id, log, folder / disk / "ballast", "the app cannot write")
        await save_study(sites.client, id, ALICE, folder / "result")
    weights = safetensors.numpy.load_file(folder / "result" / "model.safetensors")["weight"]
    assert [weights.min(), weights.max()] == pytest.approx([1000 + 5 / 3] * 2, abs=1e-3)


async def read_table(folder, log):
    """A packed table is unpacked into the temporary folder."""
    async with open_consortium(folder) as sites:
        (packed := folder / "rows.csv.gz").write_bytes(gzip.compress(sites.files[0].read_bytes()))
        sites.files[0] = packed
        await sites.start(0)
        tempfile.tempdir, ballast = str(folder / "other"), folder / "other" / "ballast"
        ballast.write_bytes(bytes(shutil.disk_usage(ballast.parent).free))
        await free_once_logged(sites, await sites.submit(), log, ballast, "the disk is full")


def main(case):
    """Be the sites, in the namespace. A single failure of the app would end the study."""
    folder, patch = Path.cwd(), pytest.MonkeyPatch()
    for disk in (folder / "site-0", folder / "other"):
        disk.mkdir()
        subprocess.run([*MOUNT, "-o", "mode=700", disk], check=True)
    hurry_errands(patch)
    for name in ("ATTEMPTS_MIN", "RETRYING_S_MAX", "DISK_PAUSE_S"):
        patch.setattr(rounds, name, 0)
    handlers = logging.StreamHandler(log := io.StringIO()), logging.StreamHandler()
    logging.basicConfig(handlers=handlers)
    if case in FAULTS:
        trio.run(train, folder, log, *FAULTS[case])
    else:
        trio.run(read_table, folder, log)


if __name__ == "__main__":
    main(sys.argv[1])
