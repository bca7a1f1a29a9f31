"""A running node's epochs go to the storage network, and a stranger replays them from there."""

import shutil

import pytest
import trio

from p2p_aios.params import PRESETS

pytestmark = pytest.mark.slow


def test_a_stranger_replays_the_archive_of_a_running_node(testnet, tmp_path):
    trio.run(testnet.reach, PRESETS["fast"].epoch_blocks + 1)
    config = testnet.layout.node("node-0") / "config.toml"
    owner = testnet.aios(tmp_path / "owner", "alice")
    told = owner("db", "archive", "--config", config, "--days", 0.05)
    assert told["cost_per_day"] > 0
    assert told["days_left"] >= 0.04
    kept = {file.name for file in (config.parent / "data" / "archive").iterdir()}
    assert kept == {".lock", "index.json"}

    trio.run(testnet.catch_up)
    stranger = testnet.aios(tmp_path / "stranger", "bob")
    replay = ("--rpc", testnet.plan.nodes[3].url, "db", "replay", "--archive", told["archive"])
    replayed = stranger(*replay, "--config", config)
    assert (replayed["verdict"], replayed["height"] > told["height"]) == ("same", True)

    shutil.rmtree(config.parent / "data" / "archive")
    copy = ("--to", tmp_path / "copy", "--after", told["archive"])
    assert stranger("db", "archive", "--config", config, *copy)["height"] >= told["height"]
