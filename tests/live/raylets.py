"""A real Ray cluster for tests: two machines on the loopback network."""

import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from compute.cluster.environment import RAY_SUBFOLDER, ensure_token, short_folder
from compute.cluster.raylet import Raylet, RayletConfig, head_arguments, worker_arguments
from testnet.folder.ports import choose_ports

START_S_MAX = 60


@dataclass(frozen=True)
class TwoMachines:
    address: str
    token_file: Path
    folders: tuple[Path, ...]

    def have_all_worked(self) -> bool:
        """Whether each machine has run a task."""
        logs = f"{RAY_SUBFOLDER}/session_2*/logs/worker-*.out"
        return all(any(folder.glob(logs)) for folder in self.folders)


@contextmanager
def two_machines() -> Iterator[TwoMachines]:
    """A head and another raylet, each with one core."""
    with tempfile.TemporaryDirectory(prefix="aios-") as name:
        home = Path(name)
        ensure_token(home / "token")
        (port,) = choose_ports(1)
        configs = [
            RayletConfig(
                short_folder(home / ip), ip, home / "token", home / f"{ip}.log", is_lean=True
            )
            for ip in ("127.0.88.1", "127.0.88.2")
        ]
        address = f"{configs[0].node_ip}:{port}"
        head = Raylet(configs[0], head_arguments(configs[0], port), watched="gcs_server,raylet")
        other = Raylet(configs[1], worker_arguments(configs[1], address, "scanner"), "raylet")
        try:
            for raylet, config in ((head, configs[0]), (other, configs[1])):
                raylet.start()
                wait_for(raylet, config)
            yield TwoMachines(address, home / "token", tuple(each.folder for each in configs))
        finally:
            other.stop()
            head.stop()


def wait_for(raylet: Raylet, config: RayletConfig) -> None:
    gives_up_at = time.monotonic() + START_S_MAX
    while "Ray runtime started" not in config.log_file.read_text():
        assert time.monotonic() < gives_up_at, raylet.why_ended()
        time.sleep(0.1)
