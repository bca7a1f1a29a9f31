"""Actors end when they are idle, so neither a gateway nor a head may remember each of them."""

import ray

from compute.cluster import judges
from compute.cluster.raylet import RayletConfig, raylet_environment


def test_all_judging_actors_have_one_class(monkeypatch):
    monkeypatch.setattr(ray.actor.ActorClass, "_remote", lambda kind, *_, **__: kind)
    first, second = (judges._start_actor(ray.NodeID.from_random().hex()) for _ in range(2))
    assert first is second


def test_a_head_remembers_few_ended_processes(tmp_path):
    config = RayletConfig(tmp_path, "127.0.0.1", tmp_path / "token", tmp_path / "log", 1)
    environment = raylet_environment(config)
    for ended in ("destroyed_actor", "dead_worker"):
        assert int(environment[f"RAY_maximum_gcs_{ended}_cached_count"]) <= 1000
