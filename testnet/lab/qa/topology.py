"""Hosts, the links between them, and the faults of these links.

Each host is a network namespace. The namespace of the trial is the router between them:

    host 1 ── 10.77.1.0/24 ──┐
    host 2 ── 10.77.2.0/24 ──┼── router: delay, loss, partition
    NAT    ── 10.77.3.0/24 ──┘
     └── 192.168.77.0/24, a bridge ── hosts at home

The trial reaches each public host over a second link (10.78.N.0/24), on which there are no faults.
"""

import subprocess
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.errors import Unavailable, invariant
from p2p_aios.system.children import child_environment
from testnet.lab.qa.delay_line import DEVICE, start_delay_line

PUBLIC: Final = "10.77"
CONTROL: Final = "10.78"
HOME: Final = "192.168.77"
QUEUE_PACKETS: Final = 30_000
JUMBO_BYTES: Final = 9_000
FORWARD: Final = "echo 1 > /proc/sys/net/ipv4/ip_forward"
FAULTS: Final = f"""
table ip faults {{
    chain partition {{ type filter hook forward priority 0; }}
    chain loss {{ type filter hook forward priority 1; }}
    chain control {{ type filter hook forward priority 2; ip daddr {CONTROL}.0.0/16 drop; }}
}}"""
NAT: Final = """
table ip router {
    chain out { type nat hook postrouting priority 100; oifname eth0 masquerade; }
    chain through {
        type filter hook forward priority 0; policy drop;
        iifname home accept
        ct state established,related accept
    }
}"""


class NetworkRefused(Unavailable):
    """The kernel lacks something. This is no verdict about the nodes."""

    def __init__(self, message: str) -> None:
        code = "qa_network_refused"
        super().__init__(code, message)


@dataclass(frozen=True, slots=True)
class VirtualHost:
    name: str
    ip: str
    control_ip: str | None
    """Under which the trial reaches it. None behind the NAT."""
    namespace: Path

    def command(self, *words: str) -> tuple[str, ...]:
        """The command line that runs a program on this host."""
        return ("nsenter", f"--net={self.namespace}", *words)


class Topology:
    """All methods raise NetworkRefused(`qa_network_refused`)."""

    def __init__(self, folder: Path) -> None:
        routes = Path("/proc/net/route").read_text().splitlines()[1:]
        invariant(not routes, "a trial begins in a network namespace without routes")
        self._folder = folder
        self._public: list[VirtualHost] = []
        self._at_home: list[VirtualHost] = []
        self._nat: VirtualHost | None = None
        self._renumbered = Counter[str]()
        folder.mkdir()
        _ip(None, "link set lo up")
        _run(None, "sh", "-c", FORWARD)
        _run(None, "nft", "-f", "-", script=FAULTS)

    def add_host(self, name: str) -> VirtualHost:
        """A host that all others can reach."""
        number = len(self._public) + 1
        public, control = f"{PUBLIC}.{number}", f"{CONTROL}.{number}"
        host = self._new_host(name, f"{public}.2", f"{control}.2")
        for outer, inner, net in (("link", "eth0", public), ("control", "eth1", control)):
            _ip(
                None,
                f"link add name {outer}{number} type veth peer name {inner} netns {_file(host)}",
                f"address add {net}.1/24 dev {outer}{number}",
                f"link set {outer}{number} up",
                folder=self._folder,
            )
            # Without this limit, the router would see, and lose, up to 64 KiB as one packet.
            _ip(host, f"address add {net}.2/24 dev {inner}", f"link set {inner} gso_max_segs 1 up")
        _ip(host, f"route add default via {public}.1")
        self._public.append(host)
        return host

    def add_host_at_home(self, name: str) -> VirtualHost:
        """A host behind the NAT: it can connect to others, and nobody can connect to it."""
        nat = self._nat = self._nat or self._add_nat()
        number = len(self._at_home) + 2
        host = self._new_host(name, f"{HOME}.{number}", None)
        _ip(
            nat,
            f"link add name port{number} type veth peer name eth0 netns {_file(host)}",
            f"link set port{number} master home up",
            folder=self._folder,
        )
        _ip(
            host,
            f"address add {host.ip}/24 dev eth0",
            "link set eth0 up",
            f"route add default via {HOME}.1",
        )
        self._at_home.append(host)
        return host

    def delay(self, one_way_ms: float) -> str:
        """Delay all packets between the hosts that exist. Call it once. Returns by what means."""
        netem = f"root netem delay {one_way_ms}ms limit {QUEUE_PACKETS}"
        rules = [f"qdisc add dev link{n} {netem}" for n in range(1, len(self._public) + 1)]
        try:
            _run(None, "tc", "-batch", "-", script="\n".join(rules))
        except NetworkRefused:
            self._lead_through_delay_line(one_way_ms)
            return "delay line"
        return "netem"

    def use_jumbo_frames(self) -> None:
        """Spare the delay line five packets of six. Call it after `delay`, before any traffic."""
        for host in (None, *self._public, *self._at_home):
            _ip(host, f"link set group default mtu {JUMBO_BYTES}")

    def lose(self, percent: int) -> None:
        """Drop this share of the packets between hosts, each by chance."""
        self._replace("loss", f'iifname "link*" numgen random mod 100 < {percent} drop')

    def cut_off(self, side: Sequence[VirtualHost]) -> None:
        """Drop all packets between these hosts and the others, without telling the sender."""
        inside = f"{{ {', '.join(host.ip for host in side)} }}"
        self._replace(
            "partition",
            f"ip saddr {inside} ip daddr != {inside} drop",
            f"ip saddr != {inside} ip daddr {inside} drop",
        )

    def separate(self, one: VirtualHost, other: VirtualHost) -> None:
        """Drop all packets between these two. Both still reach all others."""
        pair = f"{{ {one.ip}, {other.ip} }}"
        self._replace("partition", f"ip saddr {pair} ip daddr {pair} drop")

    def confine(self, host: VirtualHost, proxy: VirtualHost) -> None:
        """Drop all packets of this host but those to the proxy."""
        self._replace("partition", f"ip saddr {host.ip} ip daddr != {proxy.ip} drop")

    def name_host(self, host: VirtualHost, name: str) -> None:
        """Call it once. Only the trial's mount namespace sees this /etc/hosts."""
        (file := self._folder / "hosts").write_text(f"127.0.0.1 localhost\n{host.ip} {name}\n")
        _run(None, "mount", "--no-mtab", "--bind", str(file), "/etc/hosts")

    def renumber(self, host: VirtualHost) -> None:
        """Give a public host another address, as DHCP may. `host.ip` stays its first one."""
        self._renumbered[host.name] += 1
        network, number = host.ip.rpartition(".")[0], 2 + self._renumbered[host.name] % 250
        _ip(
            host,
            "address flush dev eth0",
            f"address add {network}.{number}/24 dev eth0",
            f"route replace default via {network}.1",
        )

    def heal(self) -> None:
        self._replace("partition")

    def count_bytes(self) -> Counter[str]:
        """Count what each public host has sent to the others, and received from them."""
        lines = (line.split(":") for line in Path("/proc/net/dev").read_text().splitlines()[2:])
        columns = {device.strip(): numbers.split() for device, numbers in lines}
        links = {host.name: columns[f"link{n}"] for n, host in enumerate(self._public, 1)}
        return Counter({name: int(link[0]) + int(link[8]) for name, link in links.items()})

    def _replace(self, chain: str, *rules: str) -> None:
        lines = [f"flush chain ip faults {chain}"]
        lines += [f"add rule ip faults {chain} {rule}" for rule in rules]
        _run(None, "nft", "-f", "-", script="\n".join(lines))

    def _new_host(self, name: str, ip: str, control_ip: str | None) -> VirtualHost:
        host = VirtualHost(name, ip, control_ip, self._folder / name)
        host.namespace.touch()
        _run(None, "unshare", f"--net={host.namespace}", "ip", "link", "set", "lo", "up")
        return host

    def _add_nat(self) -> VirtualHost:
        nat = self.add_host("nat")
        _ip(nat, "link add name home up type bridge", f"address add {HOME}.1/24 dev home")
        _run(nat, "sh", "-c", FORWARD)
        _run(nat, "nft", "-f", "-", script=NAT)
        # So it is the NAT that keeps others out, and not the lack of a route.
        _ip(None, f"route add {HOME}.0/24 via {nat.ip}")
        return nat

    def _lead_through_delay_line(self, one_way_ms: float) -> None:
        _ip(None, f"tuntap add {DEVICE} mode tun", f"link set {DEVICE} qlen {QUEUE_PACKETS} up")
        # Packets return from the delay line with the addresses of other links.
        unfilter = "for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 > $file; done"
        _run(None, "sh", "-c", unfilter)
        start_delay_line(one_way_ms)
        rules = [f"rule add iif link{n} lookup 77" for n in range(1, len(self._public) + 1)]
        _ip(None, f"route add {PUBLIC}.0.0/16 dev {DEVICE} table 77", *rules)


def _file(host: VirtualHost) -> str:
    """Relative, because a batch of `ip` cannot name every path."""
    return f"./{host.namespace.name}"


def _ip(host: VirtualHost | None, *lines: str, folder: Path | None = None) -> None:
    _run(host, "ip", "-batch", "-", script="\n".join(lines), folder=folder)


def _run(
    host: VirtualHost | None, *words: str, script: str = "", folder: Path | None = None
) -> None:
    """host: None is the router."""
    ended = subprocess.run(
        host.command(*words) if host else words,
        input=script + "\n",
        cwd=folder,
        env=child_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    if ended.returncode != 0:
        raise NetworkRefused(
            f"{words[0]} cannot make the network ({' '.join(ended.stderr.split())}); the kernel "
            "needs veth, bridge and nftables with NAT, and netem or a /dev/net/tun open to you",
        )
