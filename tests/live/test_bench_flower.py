"""The parts of `aios bench flower`, at tiny sizes."""

import pytest

from testnet.lab.bench import FlowerPart
from testnet.lab.bench.flower.parts import SMALL, measure_app
from tests.compute.flower.apps import PYTHON, needs_flower

pytestmark = [pytest.mark.slow, pytest.mark.large, needs_flower]


def run_part(part, scratch):
    (measured,) = measure_app(part, PYTHON, scratch, SMALL, None, print)
    return measured


def test_a_site_moves_the_model_twice_in_a_round(tmp_path):
    figures, peers = run_part(FlowerPart.TRAFFIC, tmp_path)
    # A slow machine makes more blocks in a round, and a site follows them.
    assert 2 <= figures["traffic_at_2_sites_models"] < 3
    assert 2 <= peers["flower_traffic_at_2_sites_models"] < 3


def test_time_and_memory_are_read_from_the_processes_of_both(tmp_path):
    figures, peers = run_part(FlowerPart.TIME, tmp_path)
    assert {f"flower_{name}" for name in figures} == {*peers, "flower_heavy_cpu_ratio"}
    assert min(figures.values()) > 0
    assert min(peers.values()) > 0


def test_a_site_stays_within_its_memory(tmp_path):
    figures, _ = run_part(FlowerPart.MEMORY, tmp_path)
    assert 20 < figures["huge_site_mib"] <= 400


def test_kills_and_errors_change_no_weight(tmp_path):
    figures, _ = run_part(FlowerPart.ENDURANCE, tmp_path)
    assert (figures["finished_rounds"], figures["kills"], figures["app_errors"]) == (12, 2, 2)
    assert figures["unequal_rounds"] == figures["wrong_weights"] == 0
    assert 1 <= figures["node_disk_rounds"] <= 3
    assert 1 <= figures["site_disk_rounds"] <= 3
