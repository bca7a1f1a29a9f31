"""All validators of a world check the same signatures. Here, the first one does it for all."""

from collections.abc import Iterator
from functools import lru_cache

import pytest

from p2p_aios.consensus import committee, voting

ANSWERS_MAX = 1024


@pytest.fixture(autouse=True)
def remembered_signatures() -> Iterator[None]:
    digest = lru_cache(ANSWERS_MAX)(committee.ballot_digest)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(committee, "is_signed", lru_cache(ANSWERS_MAX)(committee.is_signed))
        patch.setattr(committee, "ballot_digest", digest)
        patch.setattr(voting, "ballot_digest", digest)
        yield
