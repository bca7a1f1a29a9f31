"""Starts the workers of testnets up to 0.13.0, whose folders have no file for each of them."""

from compute.contributor.offering import CAPACITY, batch_options
from p2p_aios.crypto.keys import format_address
from testnet.folder.layout import SITE_FILE, Layout, Plan, WorkerPlan, chain_id_of, runtime_folder
from testnet.folder.sites import site_of, submitters_of, write_site


def convert_worker(layout: Layout, plan: Plan, worker: WorkerPlan) -> list[str]:
    """The options of `aios worker join` for such a worker, but for its key.

    A worker of digits gets its file. One with a table has stored options, which only that command
    can read. They are completed as 0.13.0 did it.
    """
    folder = layout.worker(worker.name)
    if not plan.worker_options:
        write_site(layout, site_of(layout, plan, worker))
        return ["--config", str(folder / SITE_FILE)]
    words = [
        *plan.worker_options[plan.workers.index(worker)],
        f"--folder={folder}",
        f"--chain-id={chain_id_of(layout).hex()}",
        f"--rpc={plan.home_of(worker).url}",
        *(f"--allow-submitter={format_address(own)}" for own in submitters_of(layout, plan)),
        *(f"--allow-module={module}" for module in plan.modules),
        *(f"--allow-base={base}" for base in plan.bases),
    ]
    if "--allow-study=all" not in words:  # A site of studies names its data itself.
        words += [f"--data={layout.worker_table(worker.name)}", "--rows-min=1"]
    if plan.batches is not None:
        words += [f"--capacity={CAPACITY}", *batch_options(plan.batches)]
    if plan.ray is not None:
        words += [
            f"--address={plan.ray.address}",
            f"--token-file={layout.ray_token}",
            f"--node-ip={worker.ray_ip}",
            f"--ray-folder={runtime_folder(plan) / worker.name}",
            f"--log-file={layout.log(worker.name)}",
        ]
    return words
