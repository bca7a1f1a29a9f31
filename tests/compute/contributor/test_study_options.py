"""What the options of `aios worker join` allow, and what the owner's commands refuse."""

import pytest

from compute.contributor.enrolment import PIN
from compute.studies.rules import DisclosureRules
from p2p_aios.cli.worker import joining
from p2p_aios.crypto.keys import format_address
from p2p_aios.types.compute import JobKind
from tests.compute.contributor.test_worker_commands import KEY, join, options  # noqa: F401
from tests.live.aios_here import AiosHere

PARTNER = f"--partner {format_address(KEY.address)}"


@pytest.fixture
def start(options, monkeypatch):  # noqa: F811
    """Gives the configuration with which a contributor would start, or else the exit status."""
    configs = []
    monkeypatch.setattr(joining, "_run", lambda config, _: configs.append(config))
    del options["--ray-folder"]
    return lambda line: join(options, *line.split()) or configs.pop()


def test_studies_and_training_are_allowed_separately(start):
    usual = start(f"--standalone {PARTNER}")
    assert (usual.choose_kinds(), usual.studies) == (tuple(JobKind)[:4], None)
    site = start(f"--standalone {PARTNER} --allow-study score --min-cell 5 --allow-two-sites")
    assert (site.choose_kinds(), site.studies.offered_names) == ((), ["score"])
    assert site.studies.rules == DisclosureRules(cell_min=5, allows_two_sites=True)
    both = start(f"--standalone {PARTNER} --allow-study describe,regress --kinds train")
    assert (both.choose_kinds(), len(both.studies.offered_names)) == ((JobKind.TRAIN,), 2)
    leaving = start("--standalone --allow-study none")
    assert (leaving.choose_kinds(), leaving.studies.offered) == ((), ())


@pytest.mark.parametrize("name", ["trees", "wide-models", "publishing"])
def test_only_its_own_option_gives_a_permission(start, name):
    rules = start(f"--standalone --require-approval --allow-study all --allow-{name}").studies.rules
    assert rules == DisclosureRules(**{f"allows_{name.replace('-', '_')}": True})


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (f"--allow-study all {PARTNER}", "--standalone"),
        (f"--standalone --allow-study dance {PARTNER}", "kinds_malformed"),
        ("--standalone --allow-study all", "unknown_partner"),
        ("--standalone --allow-study all --any-partner", "unknown_partner"),
        ("--standalone --min-cell 5", "--allow-study"),
        (f"--standalone --allow-study all {PARTNER} --min-cell 0", "--min-cell"),
    ],
)
def test_options_that_cannot_work_are_refused(start, capsys, line, words):
    assert start(line) == 2
    assert words in capsys.readouterr().err


def test_the_owner_is_told_of_a_wrong_folder_or_id(tmp_path):
    def errors_of(*words):
        return AiosHere({}).run(*words, "--folder", tmp_path)[2]

    assert "site_folder_missing" in errors_of("worker", "requests")
    (tmp_path / PIN).touch()
    assert "unknown_site_request" in errors_of("worker", "approve", "ab" * 32)
    assert "study_key_missing" in errors_of("study", "key", "ab" * 32)
    for end in "01":
        (tmp_path / "studies" / "open" / f"{'a' * 63}{end}").mkdir(parents=True)
    assert "2 studies of this site" in errors_of("study", "key", "AAAA")
    assert "no studies of this site" in errors_of("study", "key", "bbbb")
    assert "id_malformed" in errors_of("study", "key", "a*")


def test_a_site_ignores_the_cluster_of_the_environment(start, options, monkeypatch):  # noqa: F811
    monkeypatch.setenv("AIOS_RAY_ADDRESS", options["--address"])
    assert start(f"--allow-study all {PARTNER}") == 2
    del options["--address"]
    assert start(f"--allow-study all {PARTNER}").studies.offered
