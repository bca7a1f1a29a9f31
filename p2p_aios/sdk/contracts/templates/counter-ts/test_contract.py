"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid


def test_it_counts(chain, code):
    counter = chain.deploy(code)
    assert counter.call("add", 2).output == 2
    assert counter.call("add", 3, key=chain.bob).events[0].values == {"count": 5}
    with pytest.raises(Invalid, match="would overflow"):
        counter.call("add", 2**64 - 1)
    assert counter.view("count") == 5
