"""Actors end when they are idle, so neither a gateway nor a head may remember each of them."""

import subprocess
import sys

import ray

from compute.cluster import judges
from compute.cluster.raylet import Raylet, RayletConfig, raylet_environment

MONITORING = """
import sys, types
from ray._private.log_monitor import LogMonitor

lines = []
head = types.SimpleNamespace(publish_logs=lambda data: lines.extend(data["lines"]))
monitor = LogMonitor("127.0.0.1", sys.argv[1], head, lambda pid: False)
for _ in range(10):
    monitor.update_log_filenames()
    monitor.open_closed_files()
    monitor.check_log_files_and_publish_updates()
print(len(lines), len(monitor.open_file_infos))
"""


def test_all_judging_actors_have_one_class(monkeypatch):
    monkeypatch.setattr(ray.actor.ActorClass, "_remote", lambda kind, *_, **__: kind)
    first, second = (judges._start_actor(ray.NodeID.from_random().hex()) for _ in range(2))
    assert first is second


def test_a_head_remembers_few_ended_processes(tmp_path):
    config = RayletConfig(tmp_path, "127.0.0.1", tmp_path / "token", tmp_path / "log", 1)
    environment = raylet_environment(config)
    for ended in ("destroyed_actor", "dead_worker"):
        assert int(environment[f"RAY_maximum_gcs_{ended}_cached_count"]) <= 100
    for tasks in ("num_task", "dropped_task_attempts_tracked_per_job"):
        assert int(environment[f"RAY_task_events_max_{tasks}_in_gcs"]) <= 1000


def test_the_log_monitor_forwards_all_lines_and_closes_the_files(tmp_path):
    (tmp_path / "old").mkdir()
    for pid in range(1, 4):
        (tmp_path / f"worker-ab-01-{pid}.out").write_text("a line\n" * 5000)
    config = RayletConfig(tmp_path, "127.0.0.1", tmp_path / "token", tmp_path / "log", 1)
    command = sys.executable, "-c", MONITORING, tmp_path
    assert subprocess.check_output(command, env=raylet_environment(config)) == b"15000 0\n"


def test_a_deleted_folder_is_private_again_at_the_next_start(tmp_path):
    config = RayletConfig(tmp_path / "gone", "127.0.0.1", tmp_path / "token", tmp_path / "log", 1)
    raylet = Raylet(config, ["--help"], "raylet")
    try:
        raylet.start()
        assert config.folder.stat().st_mode & 0o777 == 0o700
    finally:
        raylet.stop()
