"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid


def test_a_quorum_of_different_reviewers_allows_a_model(chain, code):
    board = chain.deploy(code, 2, [chain.bob, chain.carol])
    model = chain.finish_task(chain.submit_task())
    with pytest.raises(Invalid, match="no reviewer"):
        board.call("approve", model)
    for _ in range(2):
        board.call("approve", model, key=chain.bob)
    assert board.view("standing", model) == {"approvals": 1, "quorum": 2}
    board.call("approve", model, key=chain.carol)
    assert board.view("allow_model", model) is None
    board.call("withdraw", model, key=chain.bob)
    with pytest.raises(Invalid, match="too few"):
        board.view("allow_model", model)


def test_nobody_counts_twice_or_approves_in_advance(chain, code):
    with pytest.raises(Invalid, match="named twice"):
        chain.deploy(code, 2, [chain.bob, chain.bob])
    with pytest.raises(Invalid, match="no such model"):
        chain.deploy(code, 1, [chain.alice]).call("approve", 1)
