"""What `allowing` grants ends with its block."""

import pytest

from compute.models.permission import allowing, check_allowed, device, document, is_allowed
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Unavailable


def test_an_inner_permission_replaces_the_outer_one_until_it_ends() -> None:
    with allowing(["nets:Outer"], [b"recipe"], "cuda:1"):
        with allowing(["nets:Inner"]):
            assert (is_allowed("nets:Inner"), is_allowed("nets:Outer")) == (True, False)
        check_allowed("nets:Outer")
        assert (document(cid_of(b"recipe")), device()) == (b"recipe", "cuda:1")
    assert device() == "cpu"
    with pytest.raises(Invalid, match="nobody has allowed nets:Outer"):
        check_allowed("nets:Outer")
    with pytest.raises(Unavailable, match="needs the document"):
        document(cid_of(b"recipe"))
