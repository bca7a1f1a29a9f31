"""Bearer tokens that a header carries, and others."""

import pytest

from p2p_aios.codec.url import bearer_header, check_token
from p2p_aios.errors import Invalid


def test_the_end_of_a_line_is_no_part_of_a_token() -> None:
    assert bearer_header("sixteen letters.\n") == b"Bearer sixteen letters."
    assert bearer_header("пароль") == "Bearer пароль".encode()
    assert check_token(" a ", "it") == "a"


@pytest.mark.parametrize("token", ["", " ", "a\nb", "a\0", "\udcff"])
def test_others_are_refused_and_not_repeated(token: str) -> None:
    with pytest.raises(Invalid, match="token_malformed: it is empty, or has"):
        check_token(token, "it")
