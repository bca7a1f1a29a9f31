"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.types.privacy import Guarantee

LIMIT = Guarantee(epsilon=10**9, delta=10**12)  # 1 and 10^-6


def test_a_task_needs_a_guarantee_within_the_limits(chain, code):
    gate = chain.deploy(code, 1_000_000, 1_000_000, False)
    for guarantee, why in (
        (None, "no guarantee"),
        (Guarantee(LIMIT.epsilon + 1, LIMIT.delta), "epsilon of the task"),
        (Guarantee(LIMIT.epsilon, LIMIT.delta + 1), "delta of the task"),
    ):
        with pytest.raises(Invalid, match=why):
            chain.submit_task(guarantee=guarantee, policies=[gate])
    private = chain.finish_task(chain.submit_task(guarantee=LIMIT, policies=[gate]))
    assert gate.view("allow_model", private) is None
    with pytest.raises(Invalid, match="no guarantee"):
        gate.view("allow_model", chain.finish_task(chain.submit_task(parent=private)))


def test_parents_count(chain, code):
    gate = chain.deploy(code, 1_000_000, 1_000_000, False)
    half = Guarantee(LIMIT.epsilon // 2, LIMIT.delta // 2)

    def train(parent, guarantee):
        return chain.finish_task(chain.submit_task(parent=parent, guarantee=guarantee))

    with pytest.raises(Invalid, match="no guarantee"):
        gate.view("allow_model", train(train(None, None), half))
    second = train(train(None, half), half)
    assert gate.view("allow_model", second) is None
    with pytest.raises(Invalid, match="epsilon of the task and its parents"):
        chain.submit_task(parent=second, guarantee=half, policies=[gate])


def test_it_can_demand_masks(chain, code):
    gate = chain.deploy(code, 1_000_000, 1_000_000, True)
    with pytest.raises(Invalid, match="no masks"):
        chain.submit_task(guarantee=LIMIT, policies=[gate])
    assert chain.submit_task(guarantee=LIMIT, is_masked=True, policies=[gate])
