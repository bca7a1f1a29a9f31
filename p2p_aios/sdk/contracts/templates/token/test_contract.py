"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid


def test_tokens_move(chain, code):
    token = chain.deploy(code, 1000)
    (event,) = token.call("transfer", chain.bob, 10).events
    assert event.values == {"from": chain.alice.address, "to": chain.bob.address, "count": 10}
    assert token.view("balance_of", chain.alice) == 990
    assert token.view("balance_of", chain.bob) == 10


def test_nobody_makes_tokens(chain, code):
    token = chain.deploy(code, 1000)
    with pytest.raises(Invalid, match="not enough tokens"):
        token.call("transfer", chain.alice, 1, key=chain.bob)
    token.call("transfer", chain.alice, 600)
    assert token.view("balance_of", chain.alice) == token.view("supply") == 1000


def test_an_allowance_is_used_up(chain, code):
    token = chain.deploy(code, 1000)
    token.call("approve", chain.bob, 30)
    token.call("transfer_from", chain.alice, chain.carol, 20, key=chain.bob)
    with pytest.raises(Invalid, match="has not allowed"):
        token.call("transfer_from", chain.alice, chain.carol, 11, key=chain.bob)
    assert token.view("balance_of", chain.carol) == 20
