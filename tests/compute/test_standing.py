"""Standing work gives the same score everywhere: validators compare it byte for byte."""

from compute.standing import MODEL, ROWS, random_rows, score_standing
from p2p_aios.types.learning import Score
from p2p_aios.units import ZERO_HASH, Hash


def test_the_score_follows_from_the_seed() -> None:
    assert score_standing(ZERO_HASH) == Score(22044969564, 48, ROWS)
    assert score_standing(Hash(b"1" * 32)) != score_standing(ZERO_HASH)


def test_rows_fit_the_model() -> None:
    rows = random_rows(ZERO_HASH)
    assert rows.features.shape == (ROWS, MODEL.layers[0])
    assert 0 <= rows.features.min() < rows.features.max() < 1 << 24
    assert set(rows.labels.tolist()) == set(range(10))
