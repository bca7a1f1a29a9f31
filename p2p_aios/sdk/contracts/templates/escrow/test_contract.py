"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.units import AIOS

PRIZE = 50 * AIOS


def offer(chain, code, task, policies=()):
    return chain.deploy(code, task, "accuracy", 900_000, chain.bob, 20, policies, value=PRIZE)


def test_a_good_model_is_paid_once(chain, code):
    task = chain.submit_task()
    escrow, before = offer(chain, code, task), chain.balance(chain.bob)
    assert escrow.view("show")["metric"] == "accuracy"
    with pytest.raises(Invalid, match="no model yet"):
        escrow.call("claim")
    chain.finish_task(task, accuracy=900_000)
    escrow.call("claim", key=chain.carol)
    assert chain.balance(chain.bob) == before + PRIZE
    with pytest.raises(Invalid, match="paid already"):
        escrow.call("claim")


def test_the_sponsor_gets_it_back_after_the_deadline(chain, code):
    task = chain.submit_task()
    escrow = offer(chain, code, task)
    chain.finish_task(task, accuracy=899_999)
    with pytest.raises(Invalid, match="too low"):
        escrow.call("claim")
    with pytest.raises(Invalid, match="not passed"):
        escrow.call("refund")
    chain.advance(20)
    before = chain.balance(chain.alice)
    escrow.call("refund", key=chain.carol)
    assert chain.balance(chain.alice) == before + PRIZE


@pytest.mark.parametrize(("metric", "least"), [("acuracy", 900_000), ("accuracy", 90_000_000)])
def test_terms_that_no_model_can_meet_are_refused(chain, code, metric, least):
    with pytest.raises(Invalid, match="contract_refused"):
        chain.deploy(code, chain.submit_task(), metric, least, chain.bob, 20, [], value=PRIZE)


def test_its_policies_must_agree(chain, code):
    reviewers = chain.deploy(chain.template("reviewers"), 1, [chain.carol])
    task = chain.submit_task()
    escrow = offer(chain, code, task, [reviewers])
    assert escrow.view("show")["policies"] == [reviewers.address]
    model = chain.finish_task(task, accuracy=950_000)
    with pytest.raises(Invalid, match="too few reviewers"):
        escrow.call("claim")
    reviewers.call("approve", model, key=chain.carol)
    escrow.call("claim")
    assert chain.balance(escrow) == 0
