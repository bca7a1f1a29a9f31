"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid


def test_only_a_model_that_passed_is_allowed(chain, code):
    standard = chain.publish_standard(parity_gap=100_000)
    gate = chain.deploy(code, standard)
    fair, unfair = (chain.finish_task(chain.submit_task()) for _ in range(2))
    with pytest.raises(Invalid, match="no audit"):
        gate.view("allow_model", fair)
    chain.audit(fair, standard, parity_gap=20_000)
    chain.audit(unfair, standard, parity_gap=170_000)
    assert gate.view("allow_model", fair) is None
    with pytest.raises(Invalid, match="has not passed"):
        gate.view("allow_model", unfair)


def test_a_laxer_standard_does_not_count(chain, code):
    gate = chain.deploy(code, chain.publish_standard(parity_gap=100_000))
    model = chain.finish_task(chain.submit_task())
    chain.audit(model, chain.publish_standard(parity_gap=900_000), parity_gap=170_000)
    with pytest.raises(Invalid, match="no audit"):
        gate.view("allow_model", model)
