"""Gives a running worker's host a new address. `test_new_address` runs it in new namespaces."""

import json
import os
import time
from pathlib import Path

import trio

from testnet.folder.layout import DEFAULT_ROOT, layout_at, read_plan, variables
from testnet.lab.qa.results import TrialOrder
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.users import HostUser

PREDICT = "job run predict new.csv --model model --public --yes -o"


async def move_worker(testbed):
    host, box = (HostUser(testbed, testbed.topology.add_host(name)) for name in ("host", "box"))
    old, network = box.host.ip, box.host.ip.rpartition(".")[0]

    async def change(*lines):
        await trio.run_process(
            box.host.command("ip", "-batch", "-"), stdin="\n".join(lines).encode()
        )

    await host.run("testnet samples")
    await host.run("job run train site-a.csv --label income --model linear --local -o model")
    await host.run(f"testnet up --host {host.host.ip} --nodes 1 --no-ray --detach")
    await host.run("testnet invite -o box.invite")
    layout = layout_at(host.home / DEFAULT_ROOT)
    host.variables |= variables(layout, read_plan(layout))
    box.receive(host.home / "box.invite")
    box.variables["AIOS_WARM_UP"] = "0"
    ray = f"--cpus 1 --node-ip auto --ray-folder {os.environ['RAY']}"
    worker = box.serve(f"worker join --invite box.invite {ray}")
    await testbed.until_logged(worker, "waiting for work")
    await host.run(f"{PREDICT} before.csv")

    await change(f"address del {old}/24 dev eth0")
    await testbed.until_logged(worker, "no longer has the address")
    without = await box.ask("worker status")
    await change(f"address add {network}.3/24 dev eth0", f"route add default via {network}.1")
    begun_s = time.monotonic()
    await testbed.until_logged(worker, f"Ray head is up at {network}.3:")
    seconds = {"ray": time.monotonic() - begun_s}
    await host.run(f"{PREDICT} after.csv")
    seconds["job"] = time.monotonic() - begun_s
    return {
        "old": old,
        "new": f"{network}.3",
        "without": without,
        "after": await box.ask("worker status"),
        "seconds": seconds,
    }


if __name__ == "__main__":
    assert os.getpid() == 1, "only in namespaces of its own, which end with it"
    here = Path.cwd()
    print(json.dumps(trio.run(move_worker, Testbed(TrialOrder("", 0, str(here)), here, print))))
