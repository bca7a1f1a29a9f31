"""The door for whoever starts a Ray cluster, or adds a machine to one. It imports no Ray."""

from compute.cluster.admission import check_own_cluster
from compute.cluster.attaching import run_attached
from compute.cluster.head import (
    HeadConfig,
    check_dashboard,
    choose_dashboard_port,
    describe_head,
    serve_head,
)
from compute.cluster.ports import check_own_address
from compute.cluster.raylet import RayletConfig, run_until_signalled
