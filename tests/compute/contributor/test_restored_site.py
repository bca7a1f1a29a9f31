"""A site whose folder comes from a backup never sends a second vector that could differ."""

import shutil
import subprocess
import time
from dataclasses import replace
from functools import partial
from importlib.util import find_spec
from types import SimpleNamespace

import pytest

from compute.contributor.studies import restoring
from compute.contributor.studies.journal import KeptStudyKey, StudyJournal
from compute.contributor.studies.restoring import Repeatability, RestoreGuard, find_repeatability
from compute.sdk.studies import order_study
from compute.studies.registry import KINDS
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StopCause, StudyId, StudyStatus
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor.restores import restore_after_upload, submit_order
from tests.compute.contributor.test_study_site import (  # noqa: F401
    ALL,
    CONSENT,
    RULES,
    hurry,
    sites,
)
from tests.releases.trained.stored import unpacked
from tests.releases.trained.training import MODULE
from tests.studies.test_fedavg import CNN, bars

LOST = (StopCause.FAILED, "study_state_lost")
AVERAGING = replace(ALL, rules=replace(RULES, allows_averaging=True))
MODULE_STEP = 12
"""A step of the rounds."""
TOOLS = {
    "cp -a": ("cp -a site backup", "rm -r site && cp -a backup site"),
    "cp -r": ("cp -r site backup", "rm -r site && cp -r backup site"),
    "mv": ("cp -a site backup", "rm -r site && mv backup site"),
    "links": ("cp -al site backup", "rm -r site && mv backup site"),
    "tar": ("tar cf backup site", "rm -r site && tar xf backup"),
    "rsync": ("rsync -a site/ backup/", "rsync -a --delete backup/ site/"),
    "rsync in place": ("rsync -a site/ backup/", "rsync -ac --inplace --delete backup/ site/"),
}


class SiteFolder:
    """The journal of a study, whose guard is new for each call, as after a crash."""

    def __init__(self, root):
        (root / "site").mkdir()
        self.root = root
        self.journal, self.step = StudyJournal(root / "site", StudyId(ZERO_HASH)), 0
        self.journal.create()
        self.guard.check()
        self.journal.write("start", KeptStudyKey(ZERO_HASH))
        self.answer()
        self.answer()

    @property
    def guard(self):
        return RestoreGuard(self.journal, Repeatability.NEVER)

    def answer(self):
        self.journal.write(f"answer-{self.step}", KeptStudyKey(ZERO_HASH))
        self.guard.note_leaving()
        self.step += 1
        time.sleep(0.03)

    def run(self, command):
        if "rsync" in command and not shutil.which("rsync"):
            pytest.skip("needs rsync")
        subprocess.run(["sh", "-c", command], cwd=self.root, check=True)

    def lose_an_answer(self, tool="cp -a"):
        self.run(TOOLS[tool][0])
        self.guard.check()
        self.answer()
        self.run(TOOLS[tool][1])


@pytest.mark.parametrize("tool", TOOLS)
def test_each_tool_is_noticed_also_after_another_restart(tmp_path, tool):
    site = SiteFolder(tmp_path)
    site.lose_an_answer(tool)
    for act in (site.guard.check, site.guard.note_leaving, site.guard.check):
        with pytest.raises(Invalid, match="study_state_lost"):
            act()


def test_a_begun_study_without_its_witness_counts_as_restored(tmp_path):
    site = SiteFolder(tmp_path)
    (site.journal.place / restoring.NOTE).unlink()
    with pytest.raises(Invalid, match="restored or copied"):
        site.guard.check()


def test_a_rename_and_new_modes_are_no_restore(tmp_path):
    site = SiteFolder(tmp_path)
    site.run("mv site moved && mv moved site")
    site.guard.check()
    if restoring._read_birth_ns(tmp_path) is not None:
        site.run("chmod -R u+rw site")
        site.guard.check()


def test_without_times_of_birth_it_notices_a_restore_too(tmp_path, monkeypatch):
    monkeypatch.setattr(restoring, "_read_birth_ns", lambda _: None)
    site = SiteFolder(tmp_path)
    site.lose_an_answer()
    with pytest.raises(Invalid, match="study_state_lost"):
        site.guard.check()


@pytest.mark.parametrize("call", ["replace_file", "rmtree"])
def test_a_crash_while_the_witness_changes_is_no_restore(tmp_path, monkeypatch, call):
    def crash(*_):
        raise OSError

    site = SiteFolder(tmp_path)
    module = "compute.contributor.studies.journal" if call == "replace_file" else "shutil"
    with monkeypatch.context() as patch:
        patch.setattr(f"{module}.{call}", crash)
        with pytest.raises(OSError):  # noqa: PT011
            site.guard.note_leaving()
    site.guard.check()
    site.answer()
    assert len([*site.journal.place.glob("witness-*")]) == 1


def test_a_site_that_has_the_result_may_still_sign_it(tmp_path):
    site = SiteFolder(tmp_path)
    site.journal.keep_result(b"sealed", b"plain")
    site.lose_an_answer()
    site.guard.check()


def test_which_kinds_can_give_another_vector(tmp_path):
    def repeats(order):
        spec = SimpleNamespace(kind=order.kind, settings=order.settings, rounds=None)
        return find_repeatability(spec, order.attachment)

    order = order_study("fedavg", label="y")
    kinds = {
        kind.name: repeats(replace(order, kind=kind.versions[-1]))
        for kind in KINDS
        if kind.name != "score"
    }
    assert {name for name in kinds if kinds[name] is not Repeatability.ALWAYS} == {
        "fedavg",
        "flower",
    }
    with unpacked("a583132", tmp_path / "stored", "models"):
        for name, expected in (("open", Repeatability.ALWAYS), ("module", Repeatability.NEVER)):
            if name == "module":
                pytest.importorskip("torch")
            order = order_study("score", model=f"models/{name}", allow_modules=[MODULE])
            assert repeats(order) is expected


async def start_averaging(sites, rows, **options):  # noqa: F811
    for site, file in enumerate(sites.files):
        rows(60, site).to_csv(file, index=False)
        await sites.start(site, studies=AVERAGING, **options)
    return partial(sites.start, 0, studies=AVERAGING, **options)


@pytest.mark.skipif(not find_spec("torch"), reason="needs the extra `torch`")
async def test_a_module_survives_a_restart_and_ends_with_a_restore(sites, monkeypatch):  # noqa: F811
    start = await start_averaging(sites, bars, consent=replace(CONSENT, modules=frozenset({CNN})))
    order = order_study("fedavg", label="y", module=CNN, rounds=3, epochs=1)
    await sites.halt(id := await submit_order(sites, order), 2)
    await start()
    sent = await restore_after_upload(sites, id, MODULE_STEP, start, monkeypatch)
    assert (await sites.ending(id))[:2] == LOST
    assert len(sent[MODULE_STEP]) == 1


async def test_a_regression_sends_the_same_bytes_after_a_restore(sites, monkeypatch):  # noqa: F811
    id = await sites.submit()
    sent = await restore_after_upload(sites, id, 2, partial(sites.start, 0), monkeypatch)
    assert await sites.ending(id) is StudyStatus.DONE
    first, second = sent[2]
    assert first == second
