"""Options of `aios worker` that say which Ray cluster a machine starts or joins."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from typer import Option

from compute.cluster.environment import AUTO_ADDRESS, check_host, check_token, parse_host_port
from compute.contributor.offering import CPUS_MAX
from p2p_aios.cli.shell.arguments import checked
from p2p_aios.cli.shell.clusters import RayTokenOption
from p2p_aios.system.support import is_linux, require_linux

if TYPE_CHECKING:
    from compute.contributor.api import OperatorCluster, OwnCluster, OwnHead

RayFolder = Annotated[
    Path | None,
    Option(
        "--ray-folder",
        help="Private folder with a short path for Ray's sockets and logs. It is deleted at the "
        "end. Default: one in /tmp.",
    ),
]
DashboardOption = Annotated[
    bool,
    Option(
        "--dashboard",
        help="Start Ray with its dashboard, on loopback. Needs the extra `dashboard`.",
    ),
]
NodeIpOption = Annotated[
    str | None,
    Option(
        metavar="IP",
        help="Address of this machine in the cluster, or `auto`. It opens a worker's own Ray, so "
        "that you can add machines. Default: closed, or the address that leads to the head.",
    ),
]


@dataclass(frozen=True, slots=True)
class RayOptions:
    HEADING = "If you use Ray"

    cpus: Annotated[
        int | None,
        Option(
            min=1,
            max=CPUS_MAX,
            help="Start Ray with so many cores. Default: all, with the invitation of a worker, "
            "with --dashboard, or with --address and --allow-batch.",
        ),
    ] = None
    has_dashboard: DashboardOption = False
    ray: Annotated[
        str | None,
        Option(
            metavar="HOST:PORT",
            help="Calculate on this Ray cluster of your own. Its machines get your rows.",
        ),
    ] = None
    ray_token_file: RayTokenOption = None
    address: Annotated[
        str | None,
        Option(
            "--address",
            metavar="HOST:PORT",
            envvar="AIOS_RAY_ADDRESS",
            help="Join the cluster of a node's operator, with this head. The operator can then "
            "run code on this machine.",
        ),
    ] = None
    token_file: Annotated[
        Path | None,
        Option(
            "--token-file",
            envvar="AIOS_RAY_TOKEN_FILE",
            help="Token of the operator's cluster. `aios worker head` creates it.",
        ),
    ] = None
    is_standalone: Annotated[
        bool,
        Option("--standalone", help="Join no operator's cluster, even with $AIOS_RAY_ADDRESS."),
    ] = False
    node_ip: NodeIpOption = None
    ray_folder: RayFolder = None
    log_file: Annotated[
        Path | None, Option(help="File for the output of Ray. Default: FOLDER/ray.log.")
    ] = None

    def choose(
        self, *, starts_ray: bool, is_trusted: bool
    ) -> "OwnCluster | OwnHead | OperatorCluster | None":
        """The cluster that these options name.

        starts_ray: start a head even if no option asks for one. --ray and --address go first.
        Raises typer.BadParameter, and as `check_token` and `check_dashboard`.
        """
        from compute.contributor.api import OperatorCluster, OwnCluster

        head = None if self.is_standalone or self.ray is not None else self.address
        if self.has_dashboard and (head is not None or self.ray is not None):
            raise typer.BadParameter("with --ray or --address, give --dashboard to the head")
        named_ip = None if self.node_ip == AUTO_ADDRESS else self.node_ip
        if named_ip:
            checked(check_host)(named_ip)
        if head is not None:
            checked(parse_host_port)(head)
            if self.token_file is None:
                raise typer.BadParameter("--address needs the token of the cluster: --token-file")
            machine = self.cpus, named_ip, self.ray_folder, self.log_file
            return OperatorCluster(head, self.token_file, *machine, is_trusted)
        if is_trusted:
            raise typer.BadParameter(
                "--trust-cluster is only for the cluster of an operator: --address"
            )
        if self.ray is None and (self.cpus or self.has_dashboard or (starts_ray and is_linux())):
            return self._head()
        if self.cpus:
            raise typer.BadParameter("with --ray, the machines of the cluster set their own --cpus")
        if self.node_ip or self.ray_folder or self.log_file:
            raise typer.BadParameter(
                "--node-ip, --ray-folder and --log-file are only for a worker that starts Ray: "
                "--cpus or --address"
            )
        if self.ray is None:
            return None
        checked(parse_host_port)(self.ray)
        if self.ray_token_file is not None:
            check_token(self.ray_token_file)
        return OwnCluster(self.ray, self.ray_token_file)

    def _head(self) -> "OwnHead":
        from compute.cluster.api import check_dashboard, check_own_address
        from compute.contributor.api import OwnHead

        require_linux("a Ray cluster", "join without --cpus and --dashboard")
        if self.has_dashboard:
            check_dashboard()
        if self.node_ip and self.node_ip != AUTO_ADDRESS:
            checked(check_own_address)(self.node_ip)
        return OwnHead(self.cpus, self.node_ip, self.ray_folder, self.log_file, self.has_dashboard)
