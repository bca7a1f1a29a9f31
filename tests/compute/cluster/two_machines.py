"""A Ray cluster on two virtual hosts. `test_encryption` runs it in new namespaces."""

import json
import os
import re
import socket
from pathlib import Path

import trio

from p2p_aios.system.children import PYTHON, child_environment, python_command
from testnet.lab.qa.results import TrialOrder
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.users import HostUser

ROWS = b"the rows of a buyer; "
ALL_PROTOCOLS = 3
TASK = f"""
import ray
there = ray.remote(lambda rows: len(rows)).options
print(ray.get(there(label_selector={{"aios.io/role": "owner"}}).remote({ROWS!r} * 50_000)))
"""
PREPARE = "import pathlib, sys; address, ip, token = sys.argv[1:]\n"
JOIN = """
import trio
from compute.cluster.joining import join_cluster
from compute.contributor.machines import ask_head
print(len(trio.run(ask_head, address, pathlib.Path(token))))
join_cluster(address, pathlib.Path(token))
"""
GATEWAY = "from compute.cluster import gateway; gateway._connect([address, ip, token], {})"


async def record(packets, task_status=trio.TASK_STATUS_IGNORED):
    """Keep all that passes the router of these namespaces."""
    kind = socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS)
    with trio.socket.socket(*kind) as wire:
        task_status.started()
        while True:
            packets += await wire.recv(1 << 17)


async def use_cluster(testbed):
    head, extra = (HostUser(testbed, testbed.topology.add_host(name)) for name in ("head", "extra"))
    address, token, folders = f"{head.host.ip}:6379", head.home / "ray.token", os.environ["TMPDIR"]
    attach, seen = f"worker attach {address} --cpus 1 --ray-folder {folders}/b --token-file", {}

    async def run(program, **variables):
        words = head.host.command(
            *PYTHON, "-c", PREPARE + program, address, head.host.ip, str(token)
        )
        environment = child_environment() | variables
        return (await trio.run_process(words, capture_stdout=True, env=environment)).stdout.split()

    running = head.serve(
        f"worker head --address {address} --token-file ray.token --ray-folder {folders}/a"
    )
    await testbed.until_logged(running, "export")
    (extra.home / "other.token").write_text("ab" * 32)
    seen["other token"] = await extra.run(f"--json {attach} other.token", may_fail=True)
    extra.receive(token)
    await testbed.until_logged(extra.serve(f"{attach} ray.token"), "joined")
    exported = dict(re.findall(r"(RAY_\w+)=(\S+)", running.output()))
    printed = await run(JOIN + TASK) + await run(GATEWAY + TASK)
    printed += await run(TASK, RAY_ENABLE_UV_RUN_RUNTIME_ENV="0", **exported)
    # Under another name, the same certificates are the user's own.
    own = Path(exported["RAY_TLS_CA_CERT"]).copy(head.home / "own.pem")
    printed += await run(JOIN + TASK, **exported | {n: str(own) for n in exported if "_TLS_" in n})
    seen["printed"] = [int(word) for word in printed if word.isdigit()]

    start = python_command(
        *("compute.cluster.ray_start", "--head", "--block", "--port=6400", "--no-monitor"),
        *(f"--node-ip-address={head.host.ip}", f"--node-name={head.host.ip}", "--num-cpus=1"),
        *(f"--temp-dir={folders}/c", "--runtime-env-agent-port=6401", "--disable-usage-stats"),
    )
    variables = child_environment() | {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN_PATH": str(token)}
    with open("plain.log", "wb") as log:
        words = head.host.command(*start)
        await trio.lowlevel.open_process(words, env=variables, stdout=log, stderr=log)
    await testbed.until("the plain head is up", trio.Path(folders, "c/ray_current_cluster").exists)
    plain = attach.replace(":6379", ":6400").replace("/b ", "/d ")
    seen["plain head"] = await extra.run(f"--json {plain} ray.token", may_fail=True)
    return seen, token.read_bytes()


async def main(testbed):
    packets = bytearray()
    async with trio.open_nursery() as nursery:
        await nursery.start(record, packets)
        seen, token = await use_cluster(testbed)
        nursery.cancel_scope.cancel()
    return seen | {"bytes": len(packets), "readable": [token in packets, ROWS in packets]}


if __name__ == "__main__":
    assert os.getpid() == 1, "only in namespaces of its own, which end with it"
    here = Path.cwd()
    print(json.dumps(trio.run(main, Testbed(TrialOrder("", 0, str(here)), here, print))))
