"""`aios bench membership`: its comparison, and its refusal of a wrong folder."""

from p2p_aios.cli.main import main
from testnet.lab.bench.network.membership import compare_turns


def turns(*seconds):
    return [{"study_s": value} for value in seconds]


def test_a_machine_that_slows_down_changes_no_ratio() -> None:
    assert compare_turns(turns(1.1, 2.2, 5.5), turns(1, 2, 5)) == (
        {"study_s": 2.2, "study_ratio": 1.1, "study_ratio_error": 0},
        {"open_study_s": 2},
    )


def test_noise_shows_as_an_error_and_favours_neither() -> None:
    figures, _ = compare_turns(turns(1, 2), turns(2, 1))
    assert (figures["study_ratio"], figures["study_ratio_error"]) == (1, 0.693)


def test_a_folder_without_the_tables_is_refused(tmp_path, capsys) -> None:
    assert main(["bench", "membership", "--data", str(tmp_path)]) != 0
    assert "lacks the tables sites/heart" in capsys.readouterr().err
