"""A machine finds its layout once, and uses only tiles that give the known results."""

from functools import cache, partial
from unittest.mock import Mock

import numpy as np
import pytest

from compute.exact.quantized.layouts import AVX2, PORTABLE, WIDE_VNNI
from compute.exact.steps import products, tuning
from compute.exact.transformer import known_steps
from compute.exact.transformer.architecture import Architecture, Rope
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.opening import open_model

pytestmark = pytest.mark.xdist_group("steps")
CANDIDATES = tuning.list_layouts(AVX2)
find_in_a_new_process = partial(tuning.find_layout.__wrapped__, AVX2)


@pytest.fixture
def timing(monkeypatch, tmp_path):
    monkeypatch.setattr(tuning, "find_code_folder", lambda _: tmp_path)
    monkeypatch.setattr(tuning, "time_layouts", timing := Mock(return_value=CANDIDATES[5]))
    return timing


def test_the_layout_is_timed_once_and_again_if_its_file_is_damaged(timing, tmp_path):
    assert [find_in_a_new_process(), find_in_a_new_process()] == [CANDIDATES[5]] * 2
    assert timing.call_count == 1
    [path] = tmp_path.iterdir()
    path.write_bytes(path.read_bytes().replace(b"streams=", b"streams=\xff9"))
    assert [find_in_a_new_process(), find_in_a_new_process()] == [CANDIDATES[5]] * 2
    assert timing.call_count == 2


def test_processes_that_time_at_once_agree(timing):
    def be_overtaken(_):
        timing.side_effect = None
        find_in_a_new_process()
        return CANDIDATES[7]

    timing.side_effect = be_overtaken
    assert find_in_a_new_process() == CANDIDATES[5]


def test_without_memory_or_a_folder_the_first_layout_serves(timing, monkeypatch, tmp_path):
    timing.side_effect = MemoryError
    assert find_in_a_new_process() == CANDIDATES[0]
    assert not list(tmp_path.iterdir())
    monkeypatch.setattr(tuning, "find_code_folder", lambda _: None)
    assert find_in_a_new_process() == CANDIDATES[0]
    assert timing.call_count == 1


def test_the_layout_with_the_best_turn_wins(monkeypatch):
    candidates, turns = CANDIDATES[:3], iter([5, 9, 4, 9, 90, 90] + [5, 9, 4, 9, 3, 8] * 2)
    monkeypatch.setattr(tuning, "_SHAPE", (256, 64))
    monkeypatch.setattr(tuning, "_time", lambda *_: next(turns))
    assert tuning.time_layouts(candidates) == candidates[2]


def test_tiles_that_calculate_wrongly_give_way_to_narrower_ones(monkeypatch, caplog):
    sizes = Architecture(50, 64, 1, 32, 32, 2, 1, 16, 1e-5, Rope(1e4), is_gguf=True)

    def ask():
        decoder = open_model(Decoder, sizes, partial(known_steps.seeded_tensor, sizes, "Q4_0"), 3)
        return decoder.next_logits([1, 2], KeyValueCache())

    expected, right = ask(), products.rounding
    # The wide tiles get inputs that were rounded for others.
    monkeypatch.setattr(products, "rounding", lambda kind, _: right(kind, AVX2))
    monkeypatch.setattr(tuning, "list_tiles", lambda: [WIDE_VNNI, AVX2, PORTABLE])
    monkeypatch.setattr(tuning, "find_layout", lambda tiles: tuning.list_layouts(tiles)[0])
    monkeypatch.setattr(known_steps, "_test_steps", cache(known_steps._test_steps.__wrapped__))
    assert np.array_equal(ask(), expected)
    assert known_steps.choose_layout("Q4_0").tiles == AVX2
    assert "Q4_0 with the tiles for AVX-512 VNNI calculate wrongly" in caplog.text
