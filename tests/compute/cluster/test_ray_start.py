"""The names inside the pinned Ray that `ray_start` replaces are there, and are called."""

import inspect
import shlex
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
import ray
import ray._private.node as node
import ray._private.services as services
from ray.scripts import scripts


def test_what_is_replaced_is_what_the_head_calls() -> None:
    head = inspect.getsource(node.Node.start_head_processes)
    assert "self.start_api_server(" in head
    assert "if self._ray_params.ray_client_server_port:" in head
    assert "self.start_raylet(" in inspect.getsource(node.Node.start_ray_processes)
    start = inspect.getsource(scripts.start.callback)
    assert "get_ray_client_dependency_error() is None" in start


def test_the_commands_that_are_left_out_are_optional_ones() -> None:
    from compute.cluster.ray_start import OTHER_COMMANDS

    source = inspect.getsource(scripts)
    assert all(f"\ntry:\n    from {module} import" in source for module in OTHER_COMMANDS)


def test_a_raylet_starts_idle_commands_in_place_of_its_agents(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    from compute.cluster import ray_start

    source = inspect.getsource(services.start_raylet)
    assert "= start_ray_process(" in source
    options = (ray_start.DASHBOARD_AGENT, ray_start.ENVIRONMENT_AGENT)
    assert all(f'"{option}={{}}"' in source for option in options)
    started = []
    monkeypatch.setattr(ray_start, "start_ray_process", lambda command, _: started.append(command))
    agents = [f"{option}=python agent.py --a=1" for option in options]
    ray_start._start_process(["raylet", *agents, "--head"], "raylet", idle=options)
    idle = [f"{option}={ray_start.IDLE}" for option in options]
    assert started == [["raylet", *idle, "--head"]]


def test_an_idle_command_ends_with_its_raylet() -> None:
    """Ray gives its agents a pipe that closes with the raylet, and sometimes more arguments."""
    from compute.cluster.ray_start import IDLE

    command = [*shlex.split(IDLE), "--disable-metrics-collection"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as idle:
        with pytest.raises(subprocess.TimeoutExpired):
            idle.wait(0.1)
        assert idle.stdin is not None
        idle.stdin.close()
        idle.wait(20)


def test_a_raylet_need_not_wait_for_the_ports_of_its_agents(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    from compute.cluster import ray_start

    started = []
    monkeypatch.setattr(ray_start, "start_raylet", lambda _node, size: started.append(size))
    monkeypatch.setattr(ray_start, "_serves_dashboard", lambda _node: False)
    monkeypatch.setattr(services, "start_ray_process", services.start_ray_process)
    made = SimpleNamespace(get_session_dir_path=lambda: str(tmp_path), _node_id="ab" * 28)
    made._ray_params = ray._private.parameter.RayParams(runtime_env_agent_port=19000)
    ray_start._start_at_once(made, 7)  # type: ignore[arg-type]
    assert started == [7]
    # Ray's own agent writes the same names, if it has no metrics.
    agent = (Path(ray.__file__).parent / "dashboard/agent.py").read_text()
    assert "METRICS_AGENT_PORT_NAME,\n                -1" in agent
    assert {path.read_text() for path in tmp_path.iterdir()} == {"-1", "19000"}
    assert len(list(tmp_path.iterdir())) == 4


def test_all_are_left_out(monkeypatch) -> None:
    for owner, name in (
        (node.Node, "start_api_server"),
        (node.Node, "start_raylet"),
        (services, "start_ray_process"),
        (scripts, "get_ray_client_dependency_error"),
    ):
        monkeypatch.setattr(owner, name, getattr(owner, name))
    from compute.cluster.ray_start import leave_out

    stock = node.Node.start_api_server
    leave_out()
    assert node.Node.start_api_server is not stock
    assert node.Node.start_api_server(None, include_dashboard=False, raise_on_failure=True) is None
    assert isinstance(scripts.get_ray_client_dependency_error(), ImportError)


@pytest.mark.parametrize("folder", ["/ray", "/my files/ray"])
def test_workers_start_through_the_lean_script(monkeypatch, folder) -> None:
    from compute.cluster import lean_ray, ray_start

    assert "default_worker.py" in inspect.getsource(node.Node.__init__)
    monkeypatch.setattr(ray_start, "start_ray_process", lambda command: command)
    monkeypatch.setenv("AIOS_RAY_LEAN", "1")
    words = ["/my files/python", f"{folder}/setup_worker.py", f"{folder}/default_worker.py", "-a"]
    (option,) = ray_start._start_process([f"--command={subprocess.list2cmdline(words)}"])
    script = str(Path(lean_ray.__file__).resolve())
    assert shlex.split(option.partition("=")[2]) == [*words[:2], script, *words[2:]]


def test_a_lean_worker_loads_libraries_only_when_ray_uses_them(tmp_path) -> None:
    from compute.cluster import lean_ray

    (tmp_path / "worker.py").write_text(
        "import sys, ray\n"
        "ray._private.serialization.SerializationContext(ray._private.worker.global_worker)\n"
        "unwanted = {'jsonschema', 'requests', 'pydantic', 'pyarrow', 'compute', 'p2p_aios'}\n"
        "print(sorted(unwanted & set(sys.modules)), sys.argv[1:])\n"
        "print(ray._private.state.requests.get.__name__)\n"
    )
    command = [sys.executable, "-P", lean_ray.__file__, tmp_path / "worker.py", "-a"]
    assert subprocess.check_output(command, text=True) == "[] ['-a']\nget\n"
