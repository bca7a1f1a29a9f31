"""Options of `aios worker` that say which Ray cluster a machine starts or joins."""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from compute.cluster.environment import check_token, parse_host_port, short_folder
from p2p_aios.cli.shell.arguments import (
    checked,
)
from p2p_aios.cli.shell.clusters import RayTokenOption
from p2p_aios.cli.worker.events import tell_head
from p2p_aios.cli.worker.options import (
    ConsentOptions,
)
from p2p_aios.cli.worker.studies import StudyConsentOptions
from p2p_aios.errors import Invalid
from p2p_aios.system.support import is_linux, require_linux

if TYPE_CHECKING:
    from compute.contributor.standalone.own_cluster import OwnCluster
    from compute.contributor.standalone.own_head import OwnHead
    from compute.contributor.worker import WorkerConfig
    from p2p_aios.crypto.keys import KeyPair

CPUS_MAX: Final = 1024

_ray_option = partial(typer.Option, rich_help_panel="If you use Ray")
RayFolder = Annotated[
    Path | None,
    typer.Option(
        "--ray-folder",
        help="Private folder with a short path for Ray's sockets and logs. It is deleted at the "
        "end. Default: one in /tmp.",
    ),
]
DashboardOption = Annotated[
    bool,
    typer.Option(
        "--dashboard",
        help="Start Ray with its dashboard, on loopback. Needs the extra `dashboard`.",
    ),
]
NodeIpOption = Annotated[
    str | None,
    _ray_option(
        metavar="IP", help="Address of this machine in the cluster. Default: found by itself."
    ),
]


@dataclass(frozen=True, slots=True)
class RayOptions:
    """The values of these options."""

    context: typer.Context
    cpus: Annotated[
        int | None,
        _ray_option(
            min=1,
            max=CPUS_MAX,
            help="Start Ray with so many cores. Default: all, with the invitation of a worker, "
            "with --dashboard, or with --address and --allow-batch.",
        ),
    ] = None
    has_dashboard: DashboardOption = False
    ray: Annotated[
        str | None,
        _ray_option(
            metavar="HOST:PORT",
            help="Calculate on this Ray cluster of your own. Its machines get your rows.",
        ),
    ] = None
    ray_token_file: RayTokenOption = None
    address: Annotated[
        str | None,
        _ray_option(
            "--address",
            metavar="HOST:PORT",
            envvar="AIOS_RAY_ADDRESS",
            help="Join the cluster of a node's operator, with this head. The operator can then "
            "run code on this machine.",
        ),
    ] = None
    token_file: Annotated[
        Path | None,
        _ray_option(
            "--token-file",
            envvar="AIOS_RAY_TOKEN_FILE",
            help="Token of the operator's cluster. `aios worker head` creates it.",
        ),
    ] = None
    is_standalone: Annotated[
        bool,
        _ray_option(
            "--standalone", help="Join no operator's cluster, even with $AIOS_RAY_ADDRESS."
        ),
    ] = False
    node_ip: NodeIpOption = None
    ray_folder: RayFolder = None
    log_file: Annotated[
        Path | None, _ray_option(help="File for the output of Ray. Default: FOLDER/ray.log.")
    ] = None

    def operators(
        self, nodes: int, consent: ConsentOptions, studies: StudyConsentOptions
    ) -> "tuple[str, Path] | None":
        """Head and token of the operator's cluster, or None. Raises typer.BadParameter."""
        if self.address is None or not self._joins_operator(studies):
            if consent.is_cluster_trusted:
                raise typer.BadParameter(
                    "--trust-cluster is only for the cluster of an operator: --address"
                )
            return None
        checked(parse_host_port)(self.address)
        if self.token_file is None:
            raise typer.BadParameter("--address needs the token of the cluster: --token-file")
        if nodes > 1:
            raise typer.BadParameter("in the cluster of an operator, name only its node with --rpc")
        return self.address, self.token_file

    def member(
        self, head: str, token: Path, keys: "KeyPair", folder: Path
    ) -> "partial[WorkerConfig]":
        """This machine's place in the operator's cluster. Raises as `address_towards`."""
        from compute.contributor.enrolment import address_towards
        from compute.contributor.worker import WorkerConfig

        place = self.node_ip or address_towards(head, keys.address)
        checked(check_host)(place)
        files = self.ray_folder or short_folder(folder), self.log_file or folder / "ray.log"
        return partial(WorkerConfig, head, place, token, folder, *files, cpus=self.cpus)

    def own(
        self, studies: StudyConsentOptions, *, starts_ray: bool = False
    ) -> "OwnCluster | OwnHead | None":
        """The owner's cluster, the head to start for it, or None.

        starts_ray: start a head even if no option asks for one. --ray and --address go first.
        Raises typer.BadParameter, and as `check_token` and `check_dashboard`.
        """
        from compute.contributor.standalone.own_cluster import OwnCluster

        is_member = self._joins_operator(studies)
        if self.has_dashboard and (is_member or self.ray is not None):
            raise typer.BadParameter("with --ray or --address, give --dashboard to the head")
        if is_member:
            return None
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

    def _joins_operator(self, studies: StudyConsentOptions) -> bool:
        named_by = self.context.get_parameter_source("address")
        is_ignored = studies.allow_study and named_by and named_by.name == "ENVIRONMENT"
        return not (
            self.address is None or is_ignored or self.is_standalone or self.ray is not None
        )

    def _head(self) -> "OwnHead":
        from compute.cluster.head import check_dashboard
        from compute.cluster.ports import check_own_address
        from compute.contributor.standalone.own_head import OwnHead

        require_linux("a Ray cluster", "join without --cpus and --dashboard")
        if self.has_dashboard:
            check_dashboard()
        if self.node_ip:
            checked(check_host)(self.node_ip)
            checked(check_own_address)(self.node_ip)
        tell = partial(tell_head, event="cluster", host_option="--node-ip")
        return OwnHead(
            tell, self.cpus, self.has_dashboard, self.node_ip, self.ray_folder, self.log_file
        )


def check_host(host: str) -> None:
    if host in ("127.0.0.1", "localhost", "0.0.0.0"):
        raise Invalid(
            "address_unjoinable",
            f"Ray replaces {host} by another address; use the address of the machine, or 127.0.0.2 "
            "to 127.0.0.254 if all members are on this machine (Ray still listens on all network "
            "interfaces, so use a firewall)",
        )
