"""A machine whose addresses a test changes, with raylets that are no processes.

`tests/live/test_new_address.py` has real addresses and a real Ray.
"""

from compute.cluster import attaching, raylet
from compute.contributor import enrolment
from compute.contributor.standalone import own_head
from p2p_aios.errors import Unavailable

OLD, NEW = "127.0.0.9", "192.0.2.7"
"""The first is real, so it passes the checks of a start."""


class MovingMachine:
    def __init__(self, monkeypatch):
        self.addresses = [OLD]
        """The first one leads to other machines."""
        self.starts = []
        self.is_ray_running = False
        for module in (raylet, own_head):
            monkeypatch.setattr(module, "is_address_gone", self._is_gone)
        for module in (own_head, attaching, enrolment):
            monkeypatch.setattr(module, "address_here", self._find_route)
        monkeypatch.setattr(raylet, "POLL_S", 0.01)
        monkeypatch.setattr(raylet, "GONE_S_MAX", 0.05)
        monkeypatch.setattr(raylet, "ADDRESS_POLL_S", 0.01)
        monkeypatch.setattr(raylet, "PAUSE_S_MAX", 0.01)
        monkeypatch.setattr(raylet.Raylet, "start", lambda ray: self._start(ray))
        monkeypatch.setattr(raylet.Raylet, "stop", lambda ray: ray._started.unlink(missing_ok=True))
        monkeypatch.setattr(raylet.Raylet, "exit_code", lambda _: self._exit_code())

    def _is_gone(self, host):
        return host not in (*self.addresses, own_head.LOOPBACK_HOST)

    def _find_route(self, _head):
        for address in self.addresses:
            return address
        raise Unavailable("head_unreachable", "the network is unreachable")

    def _start(self, ray):
        self.is_ray_running = True
        ray._started.parent.mkdir(exist_ok=True)
        ray._started.write_text("127.0.0.1:9")
        self.starts.append(ray.config.node_ip)

    def _exit_code(self):
        return None if self.is_ray_running else 1
