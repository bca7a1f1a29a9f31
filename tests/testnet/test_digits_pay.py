"""The settings of the demo's task pay for honest work, and not for hostile updates."""

import pytest

from testnet.demo.stage import DemoOptions
from testnet.folder.digits import TEST_ROWS, TRAINING, slice_rows
from testnet.folder.layout import EXAMINERS
from testnet.lab.strategies.poison import flip_sign
from tests.testnet.incomes import Setting, simulate

pytestmark = pytest.mark.slow

DEMO = DemoOptions()


@pytest.mark.parametrize("participants", [DEMO.workers, 10])
def test_almost_all_honest_updates_of_a_demo_are_paid(participants: int) -> None:
    assert slice_rows(DEMO.rounds) == TEST_ROWS // len(EXAMINERS) // DEMO.rounds
    setting = Setting(
        rounds=DEMO.rounds,
        participants=participants,
        alpha=1000.0,  # nearly equal parts
        slices=DEMO.rounds,
        test_rows=TEST_ROWS,
        test_owners=len(EXAMINERS),
        plan=TRAINING,
    )
    found = simulate(setting, flip_sign)
    honest = [impact > 0 for played in found.rounds for impact in played.impacts[:-1]]
    assert sum(honest) >= 0.9 * len(honest)
    assert found.attacker < 0.05 * min(found.honest)
