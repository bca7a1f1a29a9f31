"""What updates have told is counted on disk, and the owner's budget holds."""

from pathlib import Path

import pytest

from compute.privacy.budget import PrivacyBudget, epsilon_for, epsilon_of, noise_for
from p2p_aios.errors import Corrupt, Invalid


def test_updates_add_up_over_restarts_until_the_budget_is_spent(tmp_path: Path) -> None:
    path = tmp_path / "privacy.json"
    PrivacyBudget(path, None).spend(passes=4, noise=4)
    budget = PrivacyBudget(path, epsilon_max=9)
    assert budget.epsilon == epsilon_of(2 * 4 / 4**2)
    budget.spend(passes=4, noise=4)
    with pytest.raises(Invalid) as caught:
        budget.spend(passes=4, noise=4)
    assert caught.value.code == "privacy_budget_spent"
    assert PrivacyBudget(path, None).epsilon == epsilon_of(1)


def test_without_noise_no_budget_is_kept(tmp_path: Path) -> None:
    PrivacyBudget(tmp_path / "a.json", None).spend(1, 0)
    with pytest.raises(Invalid, match="privacy_budget_spent"):
        PrivacyBudget(tmp_path / "b.json", 1e9).spend(1, 0)


@pytest.mark.parametrize("text", ["", "{}", '{"rho": -1}', '{"rho": NaN}', '{"rho": "much"}', "3"])
def test_a_damaged_count_is_not_begun_anew(tmp_path: Path, text: str) -> None:
    path = tmp_path / "privacy.json"
    path.write_text(text)
    with pytest.raises(Corrupt) as caught:
        PrivacyBudget(path, 1.0)
    assert caught.value.code == "privacy_budget_corrupt"


@pytest.mark.parametrize(("epsilon", "rounds"), [(0.1, 1), (8, 10), (500, 30)])
def test_the_noise_for_a_budget_just_pays_for_all_rounds(tmp_path, epsilon, rounds):
    noise = noise_for(epsilon, 2 * rounds)
    budget = PrivacyBudget(tmp_path / "privacy.json", epsilon)
    for _ in range(rounds):
        budget.spend(2, noise)
    assert budget.epsilon == pytest.approx(epsilon_for(noise, 2 * rounds))
    assert epsilon_for(noise - 0.001, 2 * rounds) >= epsilon
